//! How the pods of a StatefulSet change the number of members.
//!
//! Invariant: servers that can form a quorum differ by at most one member, so any two quorums share
//! a server. Only pod 0 begins a stage, and only when the members serve by the one before. Every
//! pod takes the latest stage that it hears of.

use std::fmt;

/// The members are the pods below `size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stage {
    /// Counts the changes, so that an old volume does not bring its size back.
    pub(super) number: u32,
    pub(super) size: u8,
}

/// What a pod tells of itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) stage: Option<Stage>,
    pub(super) serves: bool,
    /// Pods learn of a new number at different times. Once they have, they follow a step at once.
    pub(super) wanted: u8,
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stage {} size {}", self.number, self.size)
    }
}

impl Stage {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (number, size) = text.trim().strip_prefix("stage ")?.split_once(" size ")?;
        Some(Self {
            number: number.parse().ok()?,
            size: size.parse().ok().filter(|&size| size > 0)?,
        })
    }
}

/// The stage by which a pod goes on. `reports` has a place for each pod, this one too.
pub(super) fn next(
    ordinal: u8,
    own: Option<Stage>,
    has_data: bool,
    wanted: u8,
    reports: &[Option<Report>],
) -> Option<Stage> {
    // Among equals the last one counts: its own, else that of the lowest pod.
    let heard = reports
        .iter()
        .rev()
        .flatten()
        .filter_map(|report| report.stage);
    let Some(latest) = heard.chain(own).max_by_key(|stage| stage.number) else {
        // A new ensemble, or one that another chart has run.
        return (ordinal == 0 || has_data).then_some(Stage {
            number: 0,
            size: wanted,
        });
    };
    let begun = (ordinal == 0).then(|| following(latest, wanted, reports));
    begun.flatten().or(Some(latest))
}

fn following(stage: Stage, wanted: u8, reports: &[Option<Report>]) -> Option<Stage> {
    let report = |ordinal: u8| reports.get(usize::from(ordinal)).copied().flatten();
    let serving = Some(Report {
        stage: Some(stage),
        serves: true,
        wanted,
    });
    let size = if wanted > stage.size {
        // The next stage may have no quorum without the new pod.
        report(stage.size)?;
        stage.size + 1
    } else if wanted < stage.size && stays_a_majority(stage, wanted) {
        stage.size - 1
    } else {
        return None;
    };
    let is_ready = (0..stage.size.min(wanted)).all(|ordinal| report(ordinal) == serving);
    is_ready.then_some(Stage {
        number: stage.number.checked_add(1)?,
        size,
    })
}

/// Kubernetes deletes the other pods at once, and only a majority is sure to have every write.
fn stays_a_majority(stage: Stage, wanted: u8) -> bool {
    wanted > stage.size / 2
}

/// Whether a pod may start its server. One that was alone first hears another pod, if there should
/// be one: its volume may be a copy from before the ensemble grew.
pub(super) fn may_start(ordinal: u8, stage: Stage, wanted: u8, reports: &[Option<Report>]) -> bool {
    let hears_others = reports.iter().flatten().count() > 1;
    ordinal < stage.size && (stage.size > 1 || wanted == 1 || hears_others)
}

/// A line for the log.
pub(super) fn describe(ordinal: u8, stage: Option<Stage>, wanted: u8) -> String {
    let Some(stage @ Stage { size, .. }) = stage else {
        return "this pod has no data, and waits until another pod of this chart tells it the members".to_owned();
    };
    let more = if !stays_a_majority(stage, wanted) {
        format!(
            "; so few may lack writes of the others: set replicaCount to {} or more",
            size / 2 + 1
        )
    } else if ordinal >= wanted {
        "; this pod is not among them: scale by replicaCount, not by kubectl".to_owned()
    } else if size != wanted {
        "; the next step comes when all members serve, and the next pod runs".to_owned()
    } else {
        String::new()
    };
    format!("members: {size}, wanted: {wanted}{more}")
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn serving(number: u32, size: u8) -> Option<Report> {
        Some(Report {
            stage: Some(Stage { number, size }),
            serves: true,
            wanted: 5,
        })
    }

    fn size(ordinal: u8, wanted: u8, reports: &[Option<Report>]) -> Option<u8> {
        let own = reports[usize::from(ordinal)].and_then(|report| report.stage);
        next(ordinal, own, false, wanted, reports).map(|stage| stage.size)
    }

    #[test]
    fn empty_pods_do_not_begin_an_ensemble_without_pod_0() {
        let new = Some(Report::default());
        assert_eq!(size(1, 3, &[None, new, new]), None);
        assert_eq!(size(0, 3, &[new, None, None]), Some(3));
    }

    #[test]
    fn a_step_waits_for_all_members_and_for_the_new_pod() {
        let (old, new) = (serving(0, 2), Some(Report::default()));
        let electing = old.map(|report| Report {
            serves: false,
            ..report
        });
        assert_eq!(size(0, 5, &[old, old, new]), Some(3));
        assert_eq!(size(1, 5, &[old, old, new]), Some(2));
        assert_eq!(size(0, 5, &[old, old, None]), Some(2));
        assert_eq!(size(0, 5, &[old, electing, new]), Some(2));
    }

    #[test]
    fn an_old_or_empty_volume_takes_the_size_of_the_others() {
        assert_eq!(size(0, 3, &[serving(0, 1), None, serving(2, 3)]), Some(3));
        assert_eq!(size(0, 5, &[None, None, serving(2, 3)]), Some(3));
    }

    #[test]
    fn a_pod_that_should_not_be_alone_does_not_start_alone_unheard() {
        let (alone, own) = (Stage { number: 0, size: 1 }, serving(0, 1));
        assert!(may_start(0, alone, 1, &[own]));
        assert!(!may_start(0, alone, 3, &[own, None, None]));
        assert!(may_start(
            0,
            alone,
            3,
            &[own, None, Some(Report::default())]
        ));
    }

    #[test]
    fn two_quorums_always_share_a_pod_whoever_is_late_or_unheard() {
        let mut random = StdRng::seed_from_u64(1);
        let mut pods = [Report::default(); 7];
        let mut wanted = 1;
        for _ in 0..30_000 {
            if random.random_ratio(1, 100) {
                wanted = random.random_range(1..=7);
            }
            let ordinal = random.random_range(0..7);
            let reports = pods.map(|report| random.random_ratio(4, 5).then_some(report));
            let pod = &mut pods[usize::from(ordinal)];
            let stage = next(ordinal, pod.stage, false, wanted, &reports);
            *pod = Report {
                stage,
                serves: stage == pod.stage,
                wanted,
            };
            let sizes = pods.map(|pod| pod.stage.map_or(0, |stage| usize::from(stage.size)));
            let has_quorum = |size: &usize| {
                sizes[..*size].iter().filter(|&found| found == size).count() > size / 2
            };
            assert!((1..=7).filter(has_quorum).count() <= 1, "{sizes:?}");
        }
        assert!(pods[0].stage.unwrap().number > 100);
    }
}
