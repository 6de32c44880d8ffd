//! Measures several kinds of server under the same load, in turns.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::load::{self, Outcome, Shape};
use crate::report::{Report, say};
use crate::sample::{Figure, Sample};
use crate::server::{Kind, Make};
use crate::sessions::{self, FanOut};
use crate::workload::{SMALL, Way, Workload, Znodes};
use crate::{Error, Plan, plot};

/// How many servers of a kind run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setup {
    Alone,
    /// Three voting servers.
    Ensemble,
}

impl Setup {
    fn size(self) -> usize {
        match self {
            Self::Alone => 1,
            Self::Ensemble => 3,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Alone => "one server",
            Self::Ensemble => "three servers",
        }
    }

    /// The ratios of our figures to those of another kind that are aimed at.
    fn goals(self, workload: Workload, other: Make) -> &'static [(Figure, f64)] {
        use Figure::{P50, P99, P999, PerCpuSecond, Throughput};
        use Workload::{
            Children, Create, Exists, FanOut, Get, Mix, Multi, OneGet, OneSet, Sessions, Set,
        };
        match (other, self, workload) {
            (Make::Oxkeeper, ..) => &[(PerCpuSecond, 0.97)],
            (Make::Floor, _, Get | Exists) => &[(PerCpuSecond, 0.8)],
            (Make::Floor, ..) => &[],
            (_, Self::Alone, Get | Exists) => &[(PerCpuSecond, 24.0)],
            (_, Self::Alone, Children) => &[(PerCpuSecond, 15.0)],
            (_, Self::Alone, Set | Create | Mix) => &[(PerCpuSecond, 12.0)],
            (_, Self::Alone, Multi) => &[(PerCpuSecond, 10.0)],
            (_, Self::Alone, OneGet) => &[(P50, 0.25), (P999, 0.3)],
            (_, Self::Alone, OneSet) => &[(P50, 0.6), (P999, 0.3)],
            (_, Self::Alone, Sessions) => &[(PerCpuSecond, 8.0)],
            (_, Self::Alone, FanOut) => &[(P99, 0.2)],
            (_, Self::Ensemble, Get) => &[(PerCpuSecond, 10.0)],
            (_, Self::Ensemble, Set | Create) => &[(PerCpuSecond, 12.0), (Throughput, 6.0)],
            _ => &[],
        }
    }
}

/// The running servers of one kind. They idle while others have their turn, so that a JVM stays warm.
struct Rival<'a> {
    kind: &'a Kind,
    cluster: Cluster,
    znodes: Rc<Znodes>,
}

impl Rival<'_> {
    /// A floor knows neither sessions nor watches.
    fn serves(&self, workload: Workload) -> bool {
        self.kind.make != Make::Floor || matches!(workload.way(), Way::Requests(_))
    }

    async fn turn(&self, workload: Workload, duration: Duration) -> Result<Sample, Error> {
        let servers = self.cluster.servers();
        let drive = |workload, shape| {
            load::drive(&servers, shape, duration, move |seed| {
                self.znodes.requests(workload, seed)
            })
        };
        match workload.way() {
            Way::Requests(shape) => {
                if workload == Workload::Delete {
                    drive(Workload::Create, shape).await?;
                }
                self.measure(drive(workload, shape)).await
            }
            Way::Sessions => {
                self.measure(sessions::come_and_go(&servers, duration))
                    .await
            }
            Way::FanOut(watchers) => {
                let mut fan_out = FanOut::open(&servers, watchers).await?;
                let run = async { fan_out.run(duration).await.map_err(Error::io("a watcher")) };
                let sample = self.measure(run).await?;
                fan_out.close().await?;
                Ok(sample)
            }
        }
    }

    async fn measure(
        &self,
        load: impl Future<Output = Result<Outcome, Error>>,
    ) -> Result<Sample, Error> {
        let before = self.cluster.cpu_seconds()?;
        let outcome = load.await?;
        let cpu_seconds = self.cluster.cpu_seconds()? - before;
        Ok(Sample::new(&outcome, cpu_seconds, self.cluster.rss_mib()?))
    }
}

/// The samples of each kind under one workload; ours come first.
type Row<'a> = Vec<(&'a Kind, Vec<Sample>)>;

/// Compares the first of `kinds` with the others.
pub(crate) async fn run(
    setup: Setup,
    plan: &Plan,
    kinds: &[Kind],
    data: &Path,
    report: &mut Report,
) -> Result<(), Error> {
    let Shape {
        connections,
        outstanding,
    } = Shape::BUSY;
    say(format!(
        "\n{}: {connections} connections x {outstanding} outstanding on {} znodes of {} bytes, fsync on; \
         medians of {} turns of {:?}",
        setup.name(),
        SMALL.znodes,
        SMALL.length,
        plan.rounds,
        plan.measure,
    ));
    let mut rivals = Vec::new();
    for kind in kinds
        .iter()
        .filter(|kind| kind.make != Make::Floor || setup == Setup::Alone)
    {
        let cluster = Cluster::start(kind, setup.size(), data)?;
        say(format!("{:<16} {}", kind.name, kind.describe()));
        if setup == Setup::Ensemble {
            say(format!("{:<16} {}", "", cluster.describe()));
        }
        let znodes = Znodes::prepare(&cluster.servers()).await?;
        rivals.push(Rival {
            kind,
            cluster,
            znodes,
        });
    }
    say("");
    line("workload", "server", |figure| figure.name().into());
    let mut rows = Vec::new();
    for &workload in &plan.workloads {
        let row = measure(plan, workload, &rivals).await?;
        print(workload, &row);
        rows.push((workload, row));
    }
    say("");
    draw(setup, &rows, data)?;
    for (workload, row) in rows {
        judge(setup, workload, &row, report);
    }
    rivals
        .into_iter()
        .try_for_each(|rival| rival.cluster.stop())
}

async fn measure<'a>(
    plan: &Plan,
    workload: Workload,
    rivals: &[Rival<'a>],
) -> Result<Row<'a>, Error> {
    let rivals = || rivals.iter().filter(|rival| rival.serves(workload));
    for rival in rivals() {
        // Only a JVM compiles while it runs.
        let share = if rival.kind.make == Make::Apache {
            1
        } else {
            20
        };
        rival.turn(workload, plan.warm_up / share).await?;
    }
    let mut row: Row<'_> = rivals().map(|rival| (rival.kind, Vec::new())).collect();
    for _ in 0..plan.rounds {
        for (rival, (_, samples)) in rivals().zip(&mut row) {
            // A floor has no snapshots and no collections of garbage that would have to even out.
            let share = if rival.kind.make == Make::Floor { 2 } else { 1 };
            samples.push(rival.turn(workload, plan.measure / share).await?);
        }
    }
    Ok(row)
}

fn line(workload: &str, server: &str, cell: impl Fn(Figure) -> String) {
    let cells = Figure::ALL.map(|figure| format!("{:>10}", cell(figure)));
    say(format!("{workload:<19}{server:<20}{}", cells.concat()));
}

fn print(workload: Workload, row: &Row<'_>) {
    for (place, (kind, samples)) in row.iter().enumerate() {
        line(workload.name(), kind.name, |figure| {
            format!("{:.0}", figure.median(samples))
        });
        if place > 0 && kind.make != Make::Floor {
            let ratio = |figure: Figure| format!("{:.2}", figure.ratio(&row[0].1, samples));
            line(workload.name(), "  ratio", ratio);
        }
    }
}

/// Leaves a plot of the ratios to Apache's figures in `data`, if there are any.
fn draw(setup: Setup, rows: &[(Workload, Row<'_>)], data: &Path) -> Result<(), Error> {
    let bar = |(workload, row): &(Workload, Row<'_>)| {
        let (_, apache) = row.iter().find(|(kind, _)| kind.make == Make::Apache)?;
        let ratio = |samples| Figure::PerCpuSecond.ratio(samples, apache);
        let floors = row.iter().filter(|(kind, _)| kind.make == Make::Floor);
        Some(plot::Bar {
            name: workload.name(),
            ours: ratio(&row[0].1),
            floor: floors.map(|(_, samples)| ratio(samples)).reduce(f64::max),
        })
    };
    let Some(bars) = rows.iter().map(bar).collect::<Option<Vec<_>>>() else {
        return Ok(());
    };
    let path = data.join(setup.name().replace(' ', "-") + ".svg");
    std::fs::write(&path, plot::svg(setup.name(), &bars))
        .map_err(Error::io(path.display().to_string()))
}

fn judge(setup: Setup, workload: Workload, row: &Row<'_>, report: &mut Report) {
    for (other, theirs) in &row[1..] {
        for &(figure, goal) in setup.goals(workload, other.make) {
            let ratio = figure.ratio(&row[0].1, theirs);
            let (is_met, bound) = match figure.more_is_better() {
                true => (goal <= ratio, "least"),
                false => (ratio <= goal, "most"),
            };
            let [setup, workload, figure] = [setup.name(), workload.name(), figure.name()];
            let goal = format!(
                "{setup}, {workload}, {figure}: at {bound} {goal} times {}",
                other.name
            );
            report.check(is_met, &goal, format!("{ratio:.2}"));
        }
    }
}
