//! Measures ten times the usual size: ten million znodes, a million watches, 100,000 sessions.

use std::path::Path;
use std::time::{Duration, Instant};

use ox_client::{ConnectOptions, Pipeline};
use ox_proto::OpCode;

use crate::load::{self, Shape, quantile, rate};
use crate::million::{end_of_snapshot, is_being_written, newest_snapshot};
use crate::report::{Report, median, say};
use crate::server::{Home, Kind, Server};
use crate::template::{Numbers, Template};
use crate::{Error, joining, sessions};

/// A million znodes stand below each of ten parents.
const PARENTS: u64 = 10;
const CHILDREN: u64 = 1_000_000;
const WIDTH: usize = 7;
const SESSIONS: usize = 100_000;

/// With this no snapshot is taken but the one after a start that has replayed something.
pub(crate) const NO_SNAPSHOTS: &str = "zookeeper.snapCount=2000000000";

fn prefix(parent: u64) -> String {
    format!("/{parent}/n")
}

pub(crate) async fn run(kind: &Kind, data: &Path, report: &mut Report) -> Result<(), Error> {
    say(format!(
        "\n{PARENTS} x {CHILDREN} znodes with 100 bytes each"
    ));
    let home = Home::new(kind, data)?;
    let (server, _) = home.start(&[])?;
    let begun = Instant::now();
    for parent in 0..PARENTS {
        load::folder(&server.servers(), &format!("/{parent}")).await?;
        let template = Template::create(&prefix(parent), WIDTH, 100);
        load::fill(&server.servers(), template, CHILDREN).await?;
    }
    let behind = server.last_zxid()? - newest_snapshot(&home.files());
    say(format!(
        "created in {:.1?}; the newest snapshot lacks {behind} transactions",
        begun.elapsed()
    ));
    drop(server);

    let (server, took) = home.start(&[NO_SNAPSHOTS])?;
    report.at_most("seconds to start after kill -9", 6.0, took.as_secs_f64());
    let during = p99_of_sets(&server).await?;
    if !is_being_written(&home.files()) {
        return Err(Error::Other(
            "no snapshot went on as long as the writes".into(),
        ));
    }
    let begun = Instant::now();
    end_of_snapshot(&home.files()).await?;
    say(format!(
        "the rest of the snapshot, without writes: {:.1?}",
        begun.elapsed()
    ));
    let without = p99_of_sets(&server).await?;
    say(format!(
        "p99 of sets: {without:.0} us, during a snapshot {during:.0} us"
    ));
    report.at_most(
        "p99 of sets during a snapshot, times that without",
        1.2,
        during / without,
    );
    let behind = server.last_zxid()? - newest_snapshot(&home.files());
    server.stop()?;

    let (server, took) = home.start(&[NO_SNAPSHOTS])?;
    let what = format!("seconds to start, with {behind} transactions to replay");
    report.at_most(&what, 4.0, took.as_secs_f64());
    let each = rate(server.memory("RssAnon")?, rate(PARENTS * CHILDREN, 1.0));
    report.at_most("bytes of RssAnon per znode", 200.0, each);
    crowd(&server).await?;
    server.stop()?;
    joining::run(
        [Home::new(kind, data)?, Home::new(kind, data)?, home],
        report,
    )
    .await
}

/// The median of several turns, in microseconds.
async fn p99_of_sets(server: &Server) -> Result<f64, Error> {
    let sets = |seed: u64| {
        let mut template = Template::set(&prefix(seed % PARENTS), WIDTH, 100);
        let mut numbers = Numbers::new(seed);
        move |xid, out: &mut _| {
            template.write(xid, || numbers.below(CHILDREN), out);
            true
        }
    };
    let shape = Shape {
        outstanding: 1,
        ..Shape::BUSY
    };
    let mut turns = Vec::new();
    for _ in 0..7 {
        let outcome =
            load::drive(&server.servers(), shape, Duration::from_millis(400), sets).await?;
        turns.push(quantile(&outcome.latencies, 0.99));
    }
    Ok(median(turns))
}

/// Tells what many watches and sessions take, and a long list of children.
async fn crowd(server: &Server) -> Result<(), Error> {
    let servers = server.servers();
    let tell = |what: &str, count: u64, (begun, before): (Instant, u64)| -> Result<(), Error> {
        let each = server.memory("RssAnon")?.saturating_sub(before) / count;
        say(format!(
            "{count} {what}: {:.2?}, {each} bytes each",
            begun.elapsed()
        ));
        Ok(())
    };
    let before = (Instant::now(), server.memory("RssAnon")?);
    // Their connections are closed: few machines allow so many.
    sessions::open_many(&servers, SESSIONS, sessions::Session::abandon).await?;
    tell("sessions", SESSIONS as u64, before)?;

    let mut client = Pipeline::connect(&servers, &ConnectOptions::default()).await?;
    let before = (Instant::now(), server.memory("RssAnon")?);
    let (mut watch, mut numbers) = (Template::watch(&prefix(0), WIDTH), 0..CHILDREN);
    let next = |xid, out: &mut _| {
        numbers
            .next()
            .map(|number| watch.write(xid, || number, out))
            .is_some()
    };
    client.run(256, next, |_, _| {}).await?;
    tell("watches", CHILDREN, before)?;

    let before = (Instant::now(), server.memory("RssAnon")?);
    load::fill(&servers, Template::read(OpCode::GetChildren, "/1", 0), 1).await?;
    tell("children listed", CHILDREN, before)
}
