//! Measures the tools for files on five million transactions and a million znodes, beside Java's.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::load::{self, rate};
use crate::report::{Report, say};
use crate::server::{Home, Kind, status_bytes};
use crate::template::{Numbers, Template};
use crate::{Error, Plan};

const ZNODES: u64 = 1_000_000;
const TRANSACTIONS: u64 = 5_000_000;
const PREFIX: &str = "/f/n";
const WIDTH: usize = 7;
/// There are snapshots at the beginning, in the middle and near the end.
const SNAPSHOTS: &str = "zookeeper.snapCount=2500000";

/// The limit for tools that need no tree.
const STREAMING: u64 = 64 << 20;
/// The limit for those that hold one, in bytes for each znode.
const TREE: u64 = 450;

pub(crate) async fn run(
    plan: &Plan,
    kind: &Kind,
    java: Option<&Kind>,
    data: &Path,
    report: &mut Report,
) -> Result<(), Error> {
    let (znodes, transactions) = match plan.rounds {
        // A quick run.
        1 => (ZNODES / 20, TRANSACTIONS / 20),
        _ => (ZNODES, TRANSACTIONS),
    };
    let home = Home::new(kind, data)?;
    let last = fill(&home, znodes, transactions).await?;
    let files = home.files();
    let directory = files.parent().expect("a folder below the server's");
    let (logs, snapshots) = (names(&files, "log."), names(&files, "snapshot."));
    let bytes = |files: &[PathBuf]| -> u64 {
        let lengths = files.iter().filter_map(|file| file.metadata().ok());
        lengths.map(|file| file.len()).sum()
    };
    say(format!(
        "\n{transactions} transactions in {} logs of {} MiB, {znodes} znodes in {} snapshots of {} MiB",
        logs.len(),
        bytes(&logs) >> 20,
        snapshots.len(),
        bytes(&snapshots) >> 20
    ));
    let restored = directory.with_file_name("restored").display().to_string();
    let directory = directory.display().to_string();
    let middle = format!("{:#x}", last / 2);
    let znode = format!("{PREFIX}{:0WIDTH$}", znodes / 2);
    let tree = znodes * TREE + STREAMING;
    for (arguments, limit) in [
        (&["log", "dump", &directory][..], STREAMING),
        (&["log", "dump", &directory, "--json"], STREAMING),
        (&["history", &directory, &znode], STREAMING),
        (
            &["restore", &directory, "--at", &middle, "--to", &restored],
            tree,
        ),
        (&["doctor", "check", &directory], tree),
    ] {
        let used = measure(kind.tool().args(arguments))?;
        let what = arguments.iter().filter(|word| !word.contains('/'));
        let what: Vec<_> = what.copied().collect();
        let goal = format!("oxkeeper {}: at most {} MiB", what.join(" "), limit >> 20);
        report.check(used.peak <= limit, &goal, used);
    }

    let newest = snapshots
        .last()
        .map(std::slice::from_ref)
        .unwrap_or_default();
    for (name, class, files) in [
        (
            "zkTxnLogToolkit.sh on every log",
            "TxnLogToolkit",
            &logs[..],
        ),
        (
            "zkSnapShotToolkit.sh on the newest snapshot",
            "SnapshotFormatter",
            newest,
        ),
    ] {
        let ours = |file: &Path| {
            let mut tool = kind.tool();
            tool.args(["java-toolkit", class]).arg(file);
            tool
        };
        say(format!("{name}: Oxkeeper {}", each(files, ours)?));
        if let Some(java) = java {
            let theirs = |file: &Path| {
                let mut tool = java.tool();
                tool.arg(format!(
                    "org.apache.zookeeper.server.{}{class}",
                    package(class)
                ));
                tool.arg(file);
                tool
            };
            say(format!("{name}: {} {}", java.name, each(files, theirs)?));
        }
    }
    Ok(())
}

/// Where Java has the class.
fn package(class: &str) -> &'static str {
    match class {
        "TxnLogToolkit" => "persistence.",
        _ => "",
    }
}

/// Creates the znodes and sets them again and again. Returns the last zxid.
async fn fill(home: &Home, znodes: u64, transactions: u64) -> Result<i64, Error> {
    let (server, _) = home.start(&[SNAPSHOTS])?;
    let servers = server.servers();
    load::folder(&servers, "/f").await?;
    load::fill(&servers, Template::create(PREFIX, WIDTH, 100), znodes).await?;
    let mut numbers = Numbers::new(1);
    let mut template = Template::set(PREFIX, WIDTH, 100);
    let mut left = transactions - znodes;
    let next = |xid, out: &mut _| {
        if left == 0 {
            return false;
        }
        left -= 1;
        template.write(xid, || numbers.below(znodes), out);
        true
    };
    load::one(&servers, 512, next, |_| {}).await?;
    let last = server.last_zxid()?;
    server.stop()?;
    Ok(last)
}

/// The files whose names begin like this, in the order of their zxids.
fn names(folder: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let mut found: Vec<_> = entries
        .filter_map(|entry| {
            let path = entry.ok()?.path();
            let zxid = path.file_name()?.to_str()?.strip_prefix(prefix)?;
            Some((i64::from_str_radix(zxid, 16).ok()?, path))
        })
        .collect();
    found.sort();
    found.into_iter().map(|(_, path)| path).collect()
}

/// What a tool has taken of the machine.
#[derive(Clone, Copy, Debug, Default)]
struct Used {
    seconds: f64,
    /// Bytes of memory at the most.
    peak: u64,
}

impl std::fmt::Display for Used {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mebibytes = rate(self.peak, 1024.0 * 1024.0);
        write!(formatter, "{:.1} s, {mebibytes:.0} MiB", self.seconds)
    }
}

/// Runs a tool for each file: the time of all, and the memory of the largest.
fn each(files: &[PathBuf], tool: impl Fn(&Path) -> Command) -> Result<Used, Error> {
    let mut all = Used::default();
    for file in files {
        let used = measure(&mut tool(file))?;
        all.seconds += used.seconds;
        all.peak = all.peak.max(used.peak);
    }
    Ok(all)
}

/// Runs a tool to its end, and looks meanwhile how much memory it has had.
fn measure(tool: &mut Command) -> Result<Used, Error> {
    const LOOK: Duration = Duration::from_millis(5);
    let begun = Instant::now();
    let tool = tool.stdin(Stdio::null()).stdout(Stdio::null());
    let mut child = tool.spawn().map_err(Error::io("starting a tool"))?;
    let mut peak = 0;
    let status = loop {
        peak = status_bytes(child.id(), "VmHWM").unwrap_or(0).max(peak);
        match child.try_wait().map_err(Error::io("waiting for a tool"))? {
            Some(status) => break status,
            None => thread::sleep(LOOK),
        }
    };
    // The doctor rightly warns that clients cannot list a million children.
    let has_warned = status.code() == Some(4) && tool.get_args().any(|word| word == "doctor");
    if !status.success() && !has_warned {
        return Err(Error::Other(format!("{tool:?} has failed: {status}")));
    }
    Ok(Used {
        seconds: begun.elapsed().as_secs_f64(),
        peak,
    })
}
