//! Judges an undo by the server's transaction log, with a model that shares no code with the product.
//!
//! Every state that a client can see is the state after some transaction, so the log shows all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use compat_tests::output::CommandOutput;
use compat_tests::tree::ZnodeState;
use ox_check::{NodeKind, Txn, TxnChange};
use serde_json::Value;

use crate::disks::restore::model::StateModel;

/// What one run of the command has printed with `--json`.
#[derive(Debug, Default)]
pub(super) struct Printed {
    /// Pairs of a verb and a path.
    changes: BTreeSet<(String, String)>,
    kept: BTreeMap<String, String>,
    warned: BTreeSet<String>,
    is_interrupted: bool,
}

impl Printed {
    pub(super) fn parse(output: &CommandOutput) -> Self {
        let mut printed = Self::default();
        for line in output.stdout.lines() {
            let line: Value = serde_json::from_str(line).expect("a JSON line");
            let text = |field: &str| line[field].as_str().map(str::to_owned);
            if let Some(change) = text("change") {
                let mut words = change.split_whitespace().map(str::to_owned);
                printed.changes.extend(words.next().zip(words.next()));
            }
            if let Some((path, _)) = line["note"]
                .as_str()
                .and_then(|note| note.split_once(" is a container"))
            {
                printed.changes.insert(("create".into(), path.into()));
            }
            if let Some((path, _)) = line["note"]
                .as_str()
                .and_then(|note| note.split_once(" is an empty container"))
            {
                printed.changes.insert(("raise".into(), path.into()));
            }
            printed.kept.extend(text("kept").zip(text("reason")));
            // This warning does not mean that anything is missing.
            if text("warning").is_some_and(|warning| !warning.starts_with("the undo overwrites")) {
                printed.warned.extend(text("path"));
            }
        }
        let errors = &output.stderr;
        printed.is_interrupted = errors.contains("the undo was interrupted");
        let expected = if printed.is_interrupted {
            1
        } else if printed.kept.is_empty() && printed.warned.is_empty() {
            0
        } else {
            3
        };
        assert_eq!(output.status.code(), Some(expected), "{errors}");
        printed
    }

    fn has(&self, verb: &str, path: &str) -> bool {
        self.changes.contains(&(verb.to_owned(), path.to_owned()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    Selected,
    Other,
    Server,
    Undo,
}

/// The effect of a transaction on one znode.
#[derive(Clone)]
struct Event {
    zxid: i64,
    author: Author,
    /// Whether the znode was last created as a container.
    is_container: bool,
    before: Option<ZnodeState>,
    after: Option<ZnodeState>,
}

impl Event {
    fn differs<T: PartialEq>(&self, key: impl Fn(&ZnodeState) -> T) -> bool {
        self.before.as_ref().map(&key) != self.after.as_ref().map(&key)
    }

    fn writes_value(&self) -> bool {
        self.differs(|znode| znode.stat.mzxid)
    }

    fn writes_acl(&self) -> bool {
        self.differs(|znode| (znode.stat.czxid, znode.stat.aversion))
    }

    fn is_removal(&self) -> bool {
        self.before.is_some() && self.differs(|znode| znode.stat.czxid)
    }

    fn has_ephemeral(&self) -> bool {
        self.before
            .iter()
            .chain(&self.after)
            .any(|znode| znode.stat.ephemeral_owner != 0)
    }
}

fn counter(znode: &ZnodeState) -> i32 {
    (znode.stat.cversion + znode.stat.num_children) / 2
}

fn data(znode: &Option<ZnodeState>) -> Option<&Option<Vec<u8>>> {
    znode.as_ref().map(|znode| &znode.data)
}

/// Returns the last unbroken run of selected events, ignoring those of the undo.
fn last_run(events: &[Event], affects: fn(&Event) -> bool) -> Vec<&Event> {
    let events = events
        .iter()
        .rev()
        .filter(|event| affects(event) && event.author != Author::Undo);
    let mut run: Vec<_> = events
        .take_while(|event| event.author == Author::Selected)
        .collect();
    run.reverse();
    run
}

pub(super) struct Experiment {
    pub(super) root: String,
    pub(super) range: RangeInclusive<i64>,
    pub(super) selected: BTreeSet<i64>,
    /// All sessions but those of the command.
    pub(super) writers: BTreeSet<i64>,
    pub(super) started_at: i64,
    pub(super) preview: Printed,
    pub(super) runs: Vec<Printed>,
}

type History = BTreeMap<String, Vec<Event>>;

impl Experiment {
    pub(super) fn check<'a>(
        &self,
        txns: impl Iterator<Item = &'a Txn>,
        totals: &mut BTreeMap<&'static str, usize>,
    ) {
        let (history, model) = self.replay(txns);
        let mut count = |what, count: usize| {
            if count > 0 {
                *totals.entry(what).or_default() += count;
            }
        };
        let last = self.runs.last().expect("the command has run");
        assert!(!last.is_interrupted);
        for (path, events) in &history {
            let fail = |why: &str| -> ! { self.fail(path, &history, why) };
            for (index, event) in events.iter().enumerate() {
                if event.author == Author::Undo {
                    let verdict = self.check_change(path, &history, &events[..index], event);
                    count(verdict.unwrap_or_else(|why| fail(why)), 1);
                }
            }
            self.check_outcome(path, &history, model.node(path))
                .unwrap_or_else(|why| fail(why));
        }
        count("kept", last.kept.len());
        count("warnings", self.preview.warned.len());
        count(
            "interruptions",
            self.runs.iter().filter(|run| run.is_interrupted).count(),
        );
    }

    fn replay<'a>(&self, txns: impl Iterator<Item = &'a Txn>) -> (History, StateModel) {
        let mut model = StateModel::new();
        let mut history = History::new();
        let mut containers = BTreeSet::new();
        for txn in txns {
            let parts = match &txn.change {
                TxnChange::Multi(parts) => &parts[..],
                change => std::slice::from_ref(change),
            };
            let mut paths = BTreeSet::new();
            for part in parts {
                if let TxnChange::Create { path, kind, .. } = part {
                    containers.remove(&**path);
                    containers.extend(matches!(kind, NodeKind::Container).then_some(&**path));
                }
                match part {
                    TxnChange::Create { path, .. } | TxnChange::Delete { path } => {
                        paths.extend([&**path, path.rsplit_once('/').expect("a path").0]);
                    }
                    TxnChange::SetData { path, .. } | TxnChange::SetAcl { path, .. } => {
                        paths.insert(&**path);
                    }
                    _ => {}
                }
            }
            paths.retain(|path| is_within(path, &self.root));
            if paths.is_empty() {
                continue;
            }
            let before = Vec::from_iter(paths.iter().map(|path| model.node(path).cloned()));
            model.apply_txn(txn);
            for (path, before) in paths.into_iter().zip(before) {
                let mut event = Event {
                    zxid: txn.zxid,
                    author: self.author_of(txn),
                    is_container: containers.contains(path),
                    before,
                    after: model.node(path).cloned(),
                };
                if event.author == Author::Selected && event.has_ephemeral() {
                    event.author = Author::Other;
                }
                let is_raised = event.author == Author::Undo
                    && parts.iter().any(|part| {
                        matches!(part, TxnChange::Create { path: child, .. }
                            if child.strip_suffix("/oxkeeper-sequence") == Some(path))
                    })
                    && event.differs(counter);
                if event.writes_value() || event.writes_acl() || is_raised {
                    history.entry(path.to_owned()).or_default().push(event);
                }
            }
        }
        (history, model)
    }

    fn author_of(&self, txn: &Txn) -> Author {
        if txn.session == 0 {
            Author::Server
        } else if !self.writers.contains(&txn.session) {
            Author::Undo
        } else if self.range.contains(&txn.zxid) && self.selected.contains(&txn.session) {
            Author::Selected
        } else {
            Author::Other
        }
    }

    /// Returns whether a concurrent writer has made a change before `event` that the protocol cannot
    /// detect: it has recreated the znode, or changed the ACL of one that is deleted.
    fn has_undetectable_race(&self, earlier: &[Event], event: &Event) -> bool {
        earlier.iter().any(|other| {
            other.zxid > self.started_at
                && other.author == Author::Other
                && (other.is_removal() || (event.after.is_none() && other.writes_acl()))
        })
    }

    /// Returns the run of selected changes to the value, which ends early if the znode was created
    /// in it and then used by others.
    fn value_run<'a>(&self, path: &str, history: &History, events: &'a [Event]) -> Vec<&'a Event> {
        let mut run = last_run(events, Event::writes_value);
        let related = history.iter().filter(|(other, _)| is_within(other, path));
        let uses = related.flat_map(|(_, events)| events);
        let uses = uses.filter(|event| event.author == Author::Other && event.after.is_some());
        for zxid in BTreeSet::from_iter(uses.map(|event| event.zxid)) {
            let is_split = run
                .first()
                .is_some_and(|first| first.before.is_none() && first.zxid < zxid)
                && run.last().is_some_and(|last| zxid < last.zxid);
            if is_split {
                run.retain(|event| event.zxid > zxid);
            }
        }
        run
    }

    /// Checks one change that the undo has made, and names its kind.
    fn check_change(
        &self,
        path: &str,
        history: &History,
        earlier: &[Event],
        event: &Event,
    ) -> Result<&'static str, &'static str> {
        let require = |holds: bool, why| if holds { Ok(()) } else { Err(why) };
        require(event.zxid > self.started_at, "the preview has written")?;
        let (verb, kind) = match (&event.before, &event.after) {
            (None, _) => ("create", "created"),
            (_, None) => ("delete", "deleted"),
            _ if event.writes_acl() => ("setAcl", "ACLs"),
            _ if event.differs(|znode| znode.data.clone()) => ("set", "reverted"),
            _ => ("raise", "raised"),
        };
        let covers = |other| verb == "raise" && self.preview.has(other, path);
        let is_previewed = self.preview.has(verb, path) || covers("create") || covers("set");
        require(is_previewed, "the change was not previewed")?;
        if verb != "raise" && self.has_undetectable_race(earlier, event) {
            return Ok("undetectable races");
        }
        require(!event.has_ephemeral(), "an ephemeral znode was changed")?;
        if verb == "raise" {
            return Ok(kind);
        }
        if verb == "setAcl" {
            let run = last_run(earlier, Event::writes_acl);
            let first = run.iter().find_map(|event| event.before.as_ref());
            let (first, after) = first
                .zip(event.after.as_ref())
                .ok_or("an unselected ACL was lost")?;
            return require(first.acl == after.acl, "the ACL is wrong").map(|()| kind);
        }
        let run = self.value_run(path, history, earlier);
        let previous = earlier
            .iter()
            .rfind(|event| event.writes_value())
            .ok_or("no history")?;
        let is_needed = history.iter().any(|(other, events)| {
            other != path
                && is_within(other, path)
                && events.iter().any(|event| event.author == Author::Selected)
        });
        let is_ancestor = verb == "create"
            && is_needed
            && (previous.author == Author::Server
                || run.first().is_some_and(|first| first.before.is_none()));
        let (target, run) = if is_ancestor {
            (&previous.before, vec![previous])
        } else {
            require(
                previous.author == Author::Selected,
                "an unselected change was lost",
            )?;
            (&run[0].before, run)
        };
        require(data(target) == data(&event.after), "the value is wrong")?;
        let Some((target, after)) = target.as_ref().zip(event.after.as_ref()) else {
            let is_other =
                |later: &Event| later.zxid > run[0].zxid && later.author == Author::Other;
            return require(!earlier.iter().any(is_other), "an unselected ACL was lost")
                .map(|()| kind);
        };
        if verb == "create" && !is_ancestor {
            let acls = last_run(earlier, Event::writes_acl);
            let first = acls.iter().find_map(|event| event.before.as_ref());
            require(
                first.is_some_and(|first| first.acl == after.acl),
                "the ACL is wrong",
            )?;
        }
        if self.runs.iter().any(|run| run.warned.contains(path)) {
            return Ok(kind);
        }
        if let [only] = run[..]
            && only.after.is_none()
        {
            require(
                after.stat.version == target.stat.version,
                "the version is not exact",
            )?;
        }
        let seen = run.iter().filter_map(|event| event.before.as_ref());
        for seen in seen {
            let least = seen.stat.version + i32::from(seen.data != after.data);
            require(after.stat.version >= least, "a lower version is visible")?;
        }
        // The counter of an empty container is not raised.
        let removed = run.iter().filter(|event| event.is_removal());
        let least = removed
            .filter_map(|event| event.before.as_ref())
            .map(counter)
            .max();
        let is_exempt = after.stat.num_children == 0 && event.is_container;
        require(
            is_exempt || Some(counter(after)) >= least,
            "a lower counter is visible",
        )?;
        Ok(kind)
    }

    /// Checks that the znode is at its target, or is named for a reason.
    fn check_outcome(
        &self,
        path: &str,
        history: &History,
        now: Option<&ZnodeState>,
    ) -> Result<(), &'static str> {
        let events = &history[path];
        let last = self.runs.last().expect("the command has run");
        let Some(changed) = events
            .iter()
            .rfind(|event| event.author == Author::Selected)
        else {
            return Ok(());
        };
        let is_later = |event: &Event, since| {
            event.zxid > since && matches!(event.author, Author::Other | Author::Server)
        };
        if let Some(reason) = last.kept.get(path) {
            let related = history
                .iter()
                .filter(|(other, _)| is_within(other, path) || is_within(path, other));
            let mut related = related.flat_map(|(_, events)| events);
            let is_refused =
                |reason: &String| reason.contains("denied") || reason.contains("quota");
            let has_refusal = last.kept.iter().any(|(other, reason)| {
                (is_within(other, path) || is_within(path, other)) && is_refused(reason)
            });
            let is_justified =
                has_refusal || related.any(|event| is_later(event, *self.range.start() - 1));
            let is_false = reason.contains("changed since")
                && !events
                    .iter()
                    .any(|event| is_later(event, *self.range.start() - 1));
            return if is_justified && !is_false {
                Ok(())
            } else {
                Err("it is kept without a reason")
            };
        }
        if events.iter().any(|event| is_later(event, self.started_at)) {
            return Ok(());
        }
        let selected = events
            .iter()
            .rposition(|event| event.author == Author::Selected && event.writes_value());
        if let Some(end) = selected {
            let run = self.value_run(path, history, &events[..=end]);
            let target = &run[0].before;
            let is_needed = target.is_none() && changed.after.is_none();
            if data(target) != now.map(|now| &now.data) && !is_needed {
                return Err("the value is not restored, and the znode is not named");
            }
            let is_own = !events.iter().any(|event| is_later(event, run[0].zxid));
            if let Some((target, now)) = target.as_ref().zip(now)
                && is_own
                && now.stat.version < target.stat.version
                && !last.warned.contains(path)
            {
                return Err("the version is not restored");
            }
        }
        let acls = last_run(events, Event::writes_acl);
        let is_only_acl = selected.is_none();
        match (acls.first().and_then(|first| first.before.as_ref()), now) {
            (Some(first), Some(now)) if is_only_acl && first.acl != now.acl => {
                Err("the ACL is not restored")
            }
            _ => Ok(()),
        }
    }

    fn fail(&self, path: &str, history: &History, why: &str) -> ! {
        let mut text = format!(
            "{why}: {path}\nrange {:#x?}, undo after {:#x}\n",
            self.range, self.started_at
        );
        let describe = |znode: &Option<ZnodeState>| {
            znode.as_ref().map(|znode| {
                let data = znode.data.as_deref().unwrap_or_default();
                let value = data[..data.len().min(30)].escape_ascii();
                format!(
                    "{value} v{} c{} {:?}",
                    znode.stat.version,
                    counter(znode),
                    znode.acl
                )
            })
        };
        for (other, events) in history {
            for event in events
                .iter()
                .filter(|_| is_within(other, path) || is_within(path, other))
            {
                let (zxid, author) = (event.zxid, event.author);
                text += &format!(
                    "{other} {zxid:#x} {author:?} {:?}\n",
                    describe(&event.after)
                );
            }
        }
        text += &format!("{:?}\n{:?}", self.preview, self.runs);
        panic!("{}", text.replace(&"c".repeat(8000), "C"));
    }
}

fn is_within(path: &str, root: &str) -> bool {
    path.strip_prefix(root)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
