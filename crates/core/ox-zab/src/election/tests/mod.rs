//! Scripted tests of a single election. Each step is an input, followed by the expected outputs on
//! lines starting with `>`.
//!
//! A vote is written as `leader epoch:counter rROUND eEPOCH`. `-` stands for `i64::MIN`, and `none`
//! for the zxid of a server without a database. A trailing `v0` selects the old notification
//! format.

mod configurations;
mod established_leader;
mod finalize_wait;
mod rounds;
mod voters;

use ox_proto::EnsembleMember;
use ox_proto::time::MonotonicMs;

use super::*;

fn parse_server_id(text: &str) -> ServerId {
    match text {
        "-" => Vote::NO_CANDIDATE,
        number => ServerId(number.parse().unwrap()),
    }
}

fn parse_number(text: &str) -> i64 {
    match text {
        "-" => i64::MIN,
        number => number.parse().unwrap(),
    }
}

fn parse_zxid(text: &str) -> Zxid {
    match text {
        "-" => Zxid(i64::MIN),
        "none" => Vote::NO_DATABASE_ZXID,
        text => {
            let (epoch, counter) = text.split_once(':').unwrap();
            Zxid::new(epoch.parse().unwrap(), counter.parse().unwrap())
        }
    }
}

fn parse_peer_state(text: &str) -> PeerState {
    (0..4)
        .filter_map(PeerState::from_code)
        .find(|state| format!("{state:?}").to_uppercase() == text)
        .unwrap()
}

fn parse_notification(text: &str) -> Notification {
    let words: Vec<_> = text.split_whitespace().collect();
    Notification {
        state: (words[0] != "?").then(|| parse_peer_state(words[0])),
        leader: parse_server_id(words[1]),
        zxid: parse_zxid(words[2]),
        election_epoch: parse_number(words[3].strip_prefix('r').unwrap()),
        peer_epoch: parse_number(words[4].strip_prefix('e').unwrap()),
        version: words
            .get(5)
            .map_or(2, |word| parse_number(&word[1..]).try_into().unwrap()),
        config: None,
        data: None,
    }
}

fn format_notification(notification: &Notification) -> String {
    let or_dash = |number: i64| match number {
        i64::MIN => "-".to_owned(),
        number => number.to_string(),
    };
    let zxid = match notification.zxid {
        Zxid(i64::MIN) => "-".to_owned(),
        Vote::NO_DATABASE_ZXID => "none".to_owned(),
        zxid => format!("{}:{}", zxid.epoch(), zxid.counter()),
    };
    format!(
        "{} {} {zxid} r{} e{}",
        format!("{:?}", notification.state.unwrap()).to_uppercase(),
        or_dash(notification.leader.0),
        notification.election_epoch,
        or_dash(notification.peer_epoch),
    )
}

/// Runs a test script against an `Election`, using a simulated clock.
struct ScriptRunner {
    election: Election,
    now_ms: MonotonicMs,
}

impl ScriptRunner {
    fn run_step(&mut self, line: &str, transcript: &mut String) {
        let words: Vec<_> = line.split_whitespace().collect();
        match words[..] {
            ["look", last, epoch] => {
                self.election
                    .start_round(self.now_ms, parse_zxid(last), parse_number(epoch))
            }
            ["after", ms] => self.now_ms += parse_number(ms),
            ["timeout", ref delivered @ ..] => {
                let at = self.election.poll_timeout().unwrap();
                self.now_ms = self.now_ms.max(at);
                self.election
                    .on_timeout(self.now_ms, delivered != ["undelivered"]);
                let rest = if delivered.is_empty() {
                    ""
                } else {
                    " undelivered"
                };
                transcript.push_str(&format!("timeout{rest} # at {}\n", at.0));
                return self.record_outputs(transcript);
            }
            ["closed", server] => self
                .election
                .on_closed(self.now_ms, parse_server_id(server)),
            ["established", epoch] => self.election.on_epoch_established(parse_number(epoch)),
            ["designate", leader, last] => self
                .election
                .designate_leader(parse_server_id(leader), parse_zxid(last)),
            ["state", name] => self.election.set_state(parse_peer_state(name)),
            _ => {
                let (from, rest) = line.split_once(": ").unwrap();
                let (notification, config) = rest.split_once(" | ").unwrap_or((rest, ""));
                let mut notification = parse_notification(notification);
                if !config.is_empty() {
                    notification.config = Some(Bytes::from(config.replace(' ', "\n")));
                }
                self.election
                    .on_notification(self.now_ms, parse_server_id(from), &notification);
            }
        }
        transcript.push_str(&format!("{line}\n"));
        self.record_outputs(transcript);
    }

    /// Appends the outputs to the transcript. Identical notifications to several servers share a
    /// line.
    fn record_outputs(&mut self, transcript: &mut String) {
        let mut sends: Vec<(Vec<String>, Notification)> = Vec::new();
        let mut others = Vec::new();
        while let Some(output) = self.election.poll_output() {
            match output {
                ElectionOutput::Send { to, notification } => match sends.last_mut() {
                    Some((all, last)) if *last == notification => all.push(to.0.to_string()),
                    _ => sends.push((vec![to.0.to_string()], notification)),
                },
                ElectionOutput::DialAll => others.push("dial all".to_owned()),
                ElectionOutput::Elected {
                    leader,
                    state,
                    vote,
                } => {
                    assert_eq!(
                        (leader, Some(vote)),
                        (vote.leader, self.election.current_vote())
                    );
                    let state = format!("{state:?}").to_uppercase();
                    others.push(format!("{state} under {}", leader.0));
                }
                ElectionOutput::Excluded { leader, .. } => {
                    panic!("excluded by {leader:?}")
                }
                ElectionOutput::AdoptConfig(config) => {
                    others.push(format!("adopt {}", config.to_string().replace('\n', " ")));
                }
            }
        }
        for (to, notification) in sends {
            let text = self.election.electorate.text.clone();
            assert_eq!(
                (notification.version, &notification.config),
                (2, &Some(text))
            );
            let (to, notification) = (to.join(" "), format_notification(&notification));
            transcript.push_str(&format!("> {to}: {notification}\n"));
        }
        for other in others {
            transcript.push_str(&format!("> {other}\n"));
        }
    }
}

fn parse_config(text: &str) -> EnsembleConfig {
    EnsembleConfig::parse(&text.replace(' ', "\n")).unwrap()
}

/// Returns a configuration with the given voters.
fn config_with_voters(servers: impl IntoIterator<Item = i64>) -> EnsembleConfig {
    let mut config = EnsembleConfig::default();
    for server in servers {
        let server = ServerId(server);
        let member = EnsembleMember::parse(server, "h:1:2").unwrap();
        config.members.insert(server, member);
    }
    config
}

fn election_settings(server: i64, config: EnsembleConfig) -> ElectionSettings {
    let server = ServerId(server);
    let role = config.members.get(&server).map(|member| member.role);
    let config = Arc::new(config);
    ElectionSettings {
        server,
        role: role.unwrap_or_default(),
        committed: Arc::clone(&config),
        last_seen: config,
        reconfig_enabled: false,
        timing: ElectionTiming::default(),
    }
}

#[track_caller]
fn check_script_with_settings(settings: ElectionSettings, script: &str) {
    let mut server = ScriptRunner {
        election: Election::new(settings),
        now_ms: MonotonicMs(0),
    };
    let (mut transcript, mut expected) = (String::new(), String::new());
    for line in script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        expected.push_str(line);
        expected.push('\n');
        if !line.starts_with('>') {
            let line = line.split('#').next().unwrap().trim();
            server.run_step(line, &mut transcript);
        }
    }
    assert!(
        transcript == expected,
        "got\n{transcript}\nexpected\n{expected}"
    );
}

/// Runs the election test `script` on the server with ID `server`. `voter_count` is the number of
/// voters.
#[track_caller]
fn check_script(server: i64, voter_count: i64, script: &str) {
    check_script_with_settings(
        election_settings(server, config_with_voters(1..=voter_count)),
        script,
    );
}
