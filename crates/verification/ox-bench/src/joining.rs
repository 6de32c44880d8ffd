//! Measures an ensemble with a large tree: an empty member that joins, and the death of the leader.

use std::time::{Duration, Instant};

use crate::cluster::ensemble_lines;
use crate::report::{Report, say};
use crate::server::{Home, free_ports};
use crate::tenfold::NO_SNAPSHOTS;
use crate::{Error, load, sessions};

/// How long an ensemble may be without a leader before the benchmark gives up.
const PATIENCE: Duration = Duration::from_secs(60);

/// The last home has the data, and the others are empty.
pub(crate) async fn run(homes: [Home; 3], report: &mut Report) -> Result<(), Error> {
    let ports = free_ports(9)?;
    let lines = ensemble_lines(&ports[3..]);
    let launch = |place: usize| {
        homes[place].become_member(place + 1)?;
        homes[place].launch(ports[place], &lines, &[NO_SNAPSHOTS])
    };
    let (mut leader, mut second) = (launch(2)?, launch(1)?);
    second.wait_until_serving()?;
    load::folder(&second.servers(), "/two").await?;

    let begun = Instant::now();
    let mut third = launch(0)?;
    third.wait_until_serving()?;
    say(format!(
        "an empty member serves after {:.1?}",
        begun.elapsed()
    ));
    let transfers = homes[0].log()?.matches("Getting a snapshot").count();
    report.check(transfers == 1, "it is sent the tree once", transfers);
    let peak = load::rate(
        third.memory("VmHWM")?,
        load::rate(leader.memory("VmRSS")?, 1.0),
    );
    report.at_most("its peak of memory, times the leader's memory", 1.2, peak);

    load::folder(&third.servers(), "/three").await?;
    if leader.wait_until_serving()? != "leader" {
        return Err(Error::Other(
            "the server that had the data does not lead".into(),
        ));
    }
    let killed = Instant::now();
    leader.kill()?;
    // To open a session is a write.
    while sessions::Session::open(&third.servers(), 0).await.is_err() {
        if PATIENCE < killed.elapsed() {
            return Err(Error::Other(
                "no write succeeds after the leader's death".into(),
            ));
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    report.at_most(
        "seconds from kill -9 of the leader to the next write",
        0.3,
        killed.elapsed().as_secs_f64(),
    );
    second.stop()?;
    third.stop()
}
