//! Counts the instructions that a request takes, under callgrind. Unlike times, counts repeat on a busy
//! machine, so they can be held to budgets in every run of the tests.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::Error;
use crate::load;
use crate::report::Report;
use crate::server::{Home, Kind, Server};
use crate::workload::{Workload, Znodes};

/// For the profile `quick` on x86-64: about a sixth above what was counted, which leaves room for
/// other processors, C libraries and compilers. Lower a budget when its request has become cheaper.
const BUDGETS: [(Workload, u64); 7] = [
    (Workload::Get, 2_850),
    (Workload::Exists, 2_800),
    (Workload::Children, 11_300),
    (Workload::Set, 9_900),
    (Workload::Multi, 52_000),
    (Workload::Create, 15_000),
    (Workload::Delete, 11_600),
];

/// Requests of each workload, and how many of them are sent together. No snapshot falls among so few.
const REQUESTS: u64 = 4096;
const BATCH: usize = 32;

/// Leaves a profile of each workload in `data`, for `callgrind_annotate`.
pub(crate) async fn run(kind: &Kind, data: &Path, report: &mut Report) -> Result<(), Error> {
    let lacking = match Command::new("vgdb").arg("--help").output() {
        _ if !cfg!(target_arch = "x86_64") => Some("the budgets are those of x86-64"),
        Err(_) => Some("no valgrind in PATH"),
        Ok(_) => None,
    };
    if let Some(why) = lacking {
        report.skip("budgets of instructions", why);
        return Ok(());
    }
    let folder = tempfile::tempdir_in(data).map_err(Error::io("a folder for profiles"))?;
    let file = format!("--callgrind-out-file={}/out", folder.path().display());
    let home = Home::new(&kind.under(&["valgrind", "--tool=callgrind", &file]), data)?;
    let (server, _) = home.start(&[])?;
    let servers = server.servers();
    let znodes = Znodes::prepare(&servers).await?;
    for (number, (workload, budget)) in (1..).zip(BUDGETS) {
        let (mut requests, mut left) = (znodes.requests(workload, 1), 0..REQUESTS);
        tell(&server, "zero")?;
        let next = |xid, out: &mut _| left.next().is_some() && requests(xid, out);
        load::one(&servers, BATCH, next, |_| {}).await?;
        tell(&server, "dump")?;
        let profile = data.join(format!("callgrind.{workload:?}").to_lowercase());
        let text = fs::rename(folder.path().join(format!("out.{number}")), &profile)
            .and_then(|()| fs::read_to_string(&profile))
            .map_err(Error::io("a profile"))?;
        let total = text
            .lines()
            .find_map(|line| line.strip_prefix("totals: ")?.parse::<u64>().ok());
        let total =
            total.ok_or_else(|| Error::Other(format!("no totals in {}", profile.display())))?;
        let each = total / REQUESTS;
        let goal = format!("{}: at most {budget} instructions", workload.name());
        report.check((1..=budget).contains(&each), &goal, each);
    }
    server.stop()
}

/// Has callgrind do something, and waits until it is done.
fn tell(server: &Server, command: &str) -> Result<(), Error> {
    let mut vgdb = Command::new("vgdb");
    vgdb.arg(format!("--pid={}", server.pid())).arg(command);
    let told = vgdb.output().map_err(Error::io("vgdb"))?;
    match told.status.success() {
        true => Ok(()),
        false => Err(Error::Other(format!(
            "{vgdb:?}: {}",
            String::from_utf8_lossy(&told.stderr)
        ))),
    }
}
