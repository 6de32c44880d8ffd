//! Runs a script against two clusters and finds the first difference.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::panic::resume_unwind;
use std::time::Instant;

use crate::digest;
use crate::exemptions::ExemptionCounts;
use crate::four_letter_words;
use crate::known_differences::{IntentionalDifference, ReferenceBehavior};
use crate::normalize::{CONNECTION_CLOSED_LINE, TranscriptNormalizer};
use crate::outcome_counts::OpcodeCounts;
use crate::reader::FrameKind;
use crate::script::Script;
use crate::script_runner::{self, ReadOutcome, Transcript};
use crate::target::{RawZnode, TargetCluster, WAIT_TIMEOUT};

/// The reference cluster and the cluster under test.
#[derive(Debug)]
pub struct ClusterPair {
    /// The Apache ZooKeeper reference cluster. The `APACHE` environment variable selects its
    /// version.
    pub reference: TargetCluster,
    /// The Oxkeeper cluster under test.
    pub candidate: TargetCluster,
    /// The outcomes of Oxkeeper's requests in the last script.
    pub counts: OpcodeCounts,
    /// The exemptions that the last script used.
    pub exemptions: ExemptionCounts,
}

/// A difference between the two clusters.
#[derive(Clone, Debug)]
pub struct ClusterDifference {
    /// The script step in which the difference appears, or `None` if it was found after the last
    /// step.
    pub step: Option<usize>,
    /// Where the difference was observed, usually a connection.
    pub place: String,
    /// The output of the reference cluster, as a description and as raw bytes.
    pub reference: (String, String),
    /// The output of the cluster under test, as a description and as raw bytes.
    pub candidate: (String, String),
}

impl ClusterPair {
    /// Runs a script on both clusters concurrently, then resets them. Returns the first difference,
    /// if any.
    pub fn run(&mut self, script: &Script) -> io::Result<Option<ClusterDifference>> {
        let (reference, candidate) =
            self.run_on_both_clusters(|target| run_and_collect(script, target))?;
        self.counts = candidate.transcript.counts.clone();
        self.exemptions = ExemptionCounts {
            late_closes: count_late_closes(&reference.transcript, &candidate.transcript),
            unknown_digests: candidate
                .digests
                .iter()
                .filter(|(computed, _)| computed.is_none())
                .count(),
            ..ExemptionCounts::default()
        };
        let difference = match self.compare_run_results(&reference, &candidate) {
            Some(difference) => Some(difference),
            None => self.compare_four_letter_words(&reference.transcript, &candidate.transcript)?,
        };
        let (one, other) = (
            opened_session_ids(&reference.transcript),
            opened_session_ids(&candidate.transcript),
        );
        self.run_on_both_clusters(|target| {
            if target.is_reference {
                target.reset_state(&one)
            } else {
                target.reset_state(&other)
            }
        })?;
        Ok(difference)
    }

    /// Runs a closure on both clusters concurrently.
    fn run_on_both_clusters<T: Send>(
        &mut self,
        run: impl Fn(&mut TargetCluster) -> io::Result<T> + Sync,
    ) -> io::Result<(T, T)> {
        let (reference, candidate) = std::thread::scope(|scope| {
            let reference = scope.spawn(|| run(&mut self.reference));
            let candidate = run(&mut self.candidate);
            let reference = reference.join();
            (
                reference.unwrap_or_else(|panic| resume_unwind(panic)),
                candidate,
            )
        });
        Ok((
            add_cluster_name_to_error("the reference", reference)?,
            add_cluster_name_to_error("Oxkeeper", candidate)?,
        ))
    }

    /// Compares the four-letter word output of the two clusters, and returns the first difference.
    /// Retries until a timeout, because one cluster may take longer than the other to notice a
    /// closed connection and remove its watches.
    fn compare_four_letter_words(
        &mut self,
        reference: &Transcript,
        candidate: &Transcript,
    ) -> io::Result<Option<ClusterDifference>> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let servers = self.reference.members.iter().zip(&self.candidate.members);
        for (server, (one, other)) in servers.enumerate() {
            loop {
                let one = four_letter_words::query_four_letter_words(
                    one.address,
                    &reference.assigned.sessions,
                )?;
                let other = four_letter_words::query_four_letter_words(
                    other.address,
                    &candidate.assigned.sessions,
                )?;
                match four_letter_words::find_output_difference(&one, &other) {
                    None => {
                        self.exemptions.truncated_mntr +=
                            usize::from(four_letter_words::is_mntr_truncated(&one));
                        self.exemptions.stale_connections +=
                            four_letter_words::count_stale_connections(&one);
                        break;
                    }
                    Some(_) if Instant::now() < deadline => {}
                    Some((word, one, other)) => {
                        return Ok(Some(ClusterDifference {
                            step: None,
                            place: format!("{word} on server {server}"),
                            reference: (one, String::new()),
                            candidate: (other, String::new()),
                        }));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Runs the test case for an intentional difference from Apache ZooKeeper on both clusters.
    /// Returns a summary of the reference cluster's behaviour, or a description of how a cluster
    /// deviates from the expected responses. The data trees are not compared, because they diverge
    /// after requests that are not sent to the reference cluster.
    pub fn run_intentional_difference(
        &mut self,
        difference: &IntentionalDifference,
        servers: usize,
    ) -> Result<&'static str, String> {
        let script = difference.build_script();
        let candidate = run_on_cluster(&script, &mut self.candidate)
            .map_err(|error| format!("Oxkeeper: {error}"))?;
        difference.check_oxkeeper_responses(&candidate.transcript)?;
        let reference = difference.reference_behavior(servers);
        if reference == ReferenceBehavior::NotSent {
            return Ok("not sent to Apache");
        }
        let asked = script_runner::run(&script, &mut self.reference).and_then(|transcript| {
            self.reference
                .reset_state(&opened_session_ids(&transcript))?;
            Ok(transcript)
        });
        let transcript = match (reference, asked) {
            (ReferenceBehavior::Last, Err(_)) => return Ok("Apache stopped responding"),
            (ReferenceBehavior::Last, Ok(_)) => return Err("Apache still responds".to_owned()),
            (_, Err(error)) => return Err(format!("Java: {error}")),
            (_, Ok(transcript)) => transcript,
        };
        difference.check_reference(reference, &transcript)?;
        let differs = self
            .first_mismatch(&transcript, &candidate.transcript)
            .is_some();
        match (differs, reference) {
            (true, _) => Ok("Apache differs"),
            (false, ReferenceBehavior::Nondeterministic) => {
                Ok("Apache happened to behave the same")
            }
            (false, _) => Err("Apache behaves the same".to_owned()),
        }
    }

    fn compare_run_results(
        &self,
        reference: &RunResult,
        candidate: &RunResult,
    ) -> Option<ClusterDifference> {
        let mut one = TranscriptNormalizer::new(&self.reference, &reference.transcript);
        let mut other = TranscriptNormalizer::new(&self.candidate, &candidate.transcript);
        let found = find_first_differing_item(
            &mut one,
            &reference.transcript,
            &mut other,
            &candidate.transcript,
        );
        found
            .or_else(|| compare_trees(&mut one, reference, &mut other, candidate))
            .or_else(|| compare_digests(reference, candidate))
    }

    /// Compares the output that the two clusters sent on the script's connections, and returns the
    /// first difference.
    fn first_mismatch(
        &self,
        reference: &Transcript,
        candidate: &Transcript,
    ) -> Option<ClusterDifference> {
        let mut one = TranscriptNormalizer::new(&self.reference, reference);
        let mut other = TranscriptNormalizer::new(&self.candidate, candidate);
        find_first_differing_item(&mut one, reference, &mut other, candidate)
    }
}

fn find_first_differing_item(
    reference_normalizer: &mut TranscriptNormalizer<'_>,
    reference: &Transcript,
    candidate_normalizer: &mut TranscriptNormalizer<'_>,
    candidate: &Transcript,
) -> Option<ClusterDifference> {
    let (by_connection, others) = (
        reference_normalizer.normalize_connections(),
        candidate_normalizer.normalize_connections(),
    );
    let labels: BTreeSet<_> = by_connection.keys().chain(others.keys()).copied().collect();
    let mut found: Option<ClusterDifference> = None;
    let empty = Vec::new();
    for label in labels {
        let normalized_items = by_connection.get(&label).unwrap_or(&empty);
        let others = others.get(&label).unwrap_or(&empty);
        let same = normalized_items
            .iter()
            .zip(others)
            .take_while(|(a, b)| is_same_line(a, b));
        let index = same.count();
        if index == normalized_items.len().max(others.len()) {
            continue;
        }
        let at = |normalized_items: &[(usize, String)]| normalized_items.get(index).cloned();
        let (a, b) = (at(normalized_items), at(others));
        let step = a.as_ref().or(b.as_ref()).map(|(step, _)| *step);
        let step = step.min(b.as_ref().or(a.as_ref()).map(|(step, _)| *step));
        if found.as_ref().is_none_or(|found| step < found.step) {
            let bytes = |transcript| frames_as_hex(transcript, label, step);
            let text = |line: Option<(usize, String)>| {
                line.map_or_else(|| "nothing".to_owned(), |(_, line)| line)
            };
            found = Some(ClusterDifference {
                step,
                place: format!("connection {label}"),
                reference: (text(a), bytes(reference)),
                candidate: (text(b), bytes(candidate)),
            });
        }
    }
    found
}

/// Returns whether two normalized output lines are equal and occurred in the same script step. As
/// an exception, a connection close may be observed in a later step.
fn is_same_line(left: &(usize, String), right: &(usize, String)) -> bool {
    left.1 == right.1 && (left.0 == right.0 || left.1 == CONNECTION_CLOSED_LINE)
}

fn count_late_closes(reference: &Transcript, candidate: &Transcript) -> usize {
    let closes = |transcript: &Transcript| {
        let items = transcript
            .seen
            .iter()
            .flat_map(|(&label, items)| items.iter().map(move |item| (label, item)));
        let closes = items.filter(|(_, item)| item.what == ReadOutcome::Closed);
        BTreeSet::from_iter(closes.map(|(label, item)| (label, item.step)))
    };
    closes(reference).difference(&closes(candidate)).count()
}

/// The results of a script on one cluster.
struct RunResult {
    transcript: Transcript,
    /// The znodes of each server by path, with the bodies of their getData and getACL responses.
    trees: Vec<BTreeMap<Vec<u8>, RawZnode>>,
    /// For each server, the digest computed from its znodes, if known, and the digest that it
    /// reports.
    digests: Vec<(Option<i64>, Option<i64>)>,
}

fn run_and_collect(script: &Script, target: &mut TargetCluster) -> io::Result<RunResult> {
    let transcript = script_runner::run(script, target)?;
    target.wait_until_synced()?;
    let servers = 0..target.members.len();
    let trees = servers
        .map(|server| target.read_tree(server))
        .collect::<Result<Vec<_>, _>>()?;
    let computed = trees
        .iter()
        .map(|tree| digest::tree_digest(tree, &transcript));
    let digests = computed.zip(target.collect_digests()?).collect();
    Ok(RunResult {
        transcript,
        trees,
        digests,
    })
}

/// Runs a script on one cluster, then resets the cluster.
fn run_on_cluster(script: &Script, target: &mut TargetCluster) -> io::Result<RunResult> {
    let ran = run_and_collect(script, target)?;
    target.reset_state(&opened_session_ids(&ran.transcript))?;
    Ok(ran)
}

/// Returns the IDs of all sessions that the test script opened.
fn opened_session_ids(transcript: &Transcript) -> Vec<i64> {
    let sessions = transcript.assigned.sessions.values();
    Vec::from_iter(sessions.copied().collect::<BTreeSet<i64>>())
}

fn add_cluster_name_to_error<T>(name: &str, result: io::Result<T>) -> io::Result<T> {
    result.map_err(|error| io::Error::other(format!("{name}: {error}")))
}

fn compare_trees(
    reference_normalizer: &mut TranscriptNormalizer<'_>,
    reference: &RunResult,
    candidate_normalizer: &mut TranscriptNormalizer<'_>,
    candidate: &RunResult,
) -> Option<ClusterDifference> {
    for (server, (a, b)) in reference.trees.iter().zip(&candidate.trees).enumerate() {
        let paths: BTreeSet<&Vec<u8>> = a.keys().chain(b.keys()).collect();
        for path in paths {
            let line = |normal: &mut TranscriptNormalizer<'_>, node: Option<&RawZnode>| {
                node.map_or_else(
                    || "no such znode".to_owned(),
                    |node| {
                        let body = |body: &[u8]| [&[0; 16], body].concat();
                        let data = normal.format_item(&ReadOutcome::Frame(
                            FrameKind::Reply(4),
                            body(&node.data),
                        ));
                        let acl = normal
                            .format_item(&ReadOutcome::Frame(FrameKind::Reply(6), body(&node.acl)));
                        format!("{data} {acl}")
                    },
                )
            };
            let bytes = |node: Option<&RawZnode>| {
                node.map(|node| format!("{} {}", hex::encode(&node.data), hex::encode(&node.acl)))
                    .unwrap_or_default()
            };
            let (ours, theirs) = (
                line(reference_normalizer, a.get(path)),
                line(candidate_normalizer, b.get(path)),
            );
            if ours != theirs {
                return Some(ClusterDifference {
                    step: None,
                    place: format!("{} on server {server}", path.escape_ascii()),
                    reference: (ours, bytes(a.get(path))),
                    candidate: (theirs, bytes(b.get(path))),
                });
            }
        }
    }
    None
}

/// Finds a server whose digest does not match its znodes.
fn compare_digests(reference: &RunResult, candidate: &RunResult) -> Option<ClusterDifference> {
    let mut servers = reference.digests.iter().zip(&candidate.digests).enumerate();
    servers.find_map(|(server, (one, other))| {
        let wrong = |(computed, shown): &(Option<i64>, Option<i64>)| {
            computed.is_some() && computed != shown
        };
        let text = |(computed, shown): &(Option<i64>, Option<i64>)| {
            (
                format!("reported {shown:?}, computed {computed:?}"),
                String::new(),
            )
        };
        (wrong(one) || wrong(other)).then(|| ClusterDifference {
            step: None,
            place: format!("the digest of server {server}"),
            reference: text(one),
            candidate: text(other),
        })
    })
}

/// Returns everything that a connection received in one script step, as one line of hexadecimal per
/// frame.
fn frames_as_hex(transcript: &Transcript, label: usize, step: Option<usize>) -> String {
    let seen = transcript.seen.get(&label).into_iter().flatten();
    let lines = seen
        .filter(|seen| Some(seen.step) == step)
        .map(|seen| match &seen.what {
            ReadOutcome::Frame(_, frame) => hex::encode(frame),
            other => format!("{other:?}"),
        });
    Vec::from_iter(lines).join("\n        ")
}

impl fmt::Display for ClusterDifference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.step {
            Some(step) => writeln!(formatter, "{}, step {step}:", self.place)?,
            None => writeln!(formatter, "{}, at the end:", self.place)?,
        }
        for (name, (text, bytes)) in [("Apache", &self.reference), ("ours", &self.candidate)] {
            writeln!(formatter, "   {name:6} {text}\n        {bytes}")?;
        }
        Ok(())
    }
}
