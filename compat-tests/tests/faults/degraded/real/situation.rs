//! The situations in which real clients are compared. Durations are in seconds.

/// A member, by its role before the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Leader,
    Follower,
    OtherFollower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Situation {
    /// Nothing fails, so any loss is noise.
    Healthy,
    /// Ten clients of the members in `through` write at once, while the links of one member are slow.
    Burst {
        megabytes: usize,
        megabits: u32,
        slow: Role,
        through: &'static [Role],
    },
    /// No sync of these members completes.
    DiskStall(&'static [Role], u64),
    /// The leader runs for 20 ms in every 500.
    StarvedLeader,
    LeaderPause(u64),
    /// Every sync takes 0.5 s on all members.
    LeaderPauseWithSlowSyncs(u64),
    /// Two of five members are down, so the quorum needs the paused follower.
    FollowerPauseInBareQuorum(u64),
    /// No packet passes between this member and the others. Its clients still reach it.
    Cut(Role, u64),
    /// The leader stops without closing a connection, and never returns.
    LeaderHostDies,
    /// A follower is killed while no sync of the other one completes.
    CrashDuringDiskStall(u64),
    /// Some holders read a large backlog of watch events slowly.
    EventBacklog,
    /// Some clients of a follower go silent, and its connection to the leader is reset repeatedly.
    DeadClientsOnFlappingLink,
}

const fn burst(megabytes: usize, megabits: u32, slow: Role, through: &'static [Role]) -> Situation {
    Situation::Burst {
        megabytes,
        megabits,
        slow,
        through,
    }
}

pub(super) const SITUATIONS: &[(&str, Situation)] = {
    use Role::{Follower, Leader, OtherFollower};
    use Situation::*;
    &[
        ("healthy", Healthy),
        ("event_backlog", EventBacklog),
        ("crash_during_disk_stall", CrashDuringDiskStall(8)),
        ("dead_clients", DeadClientsOnFlappingLink),
        ("burst_10mb", burst(10, 20, Leader, &[Leader])),
        ("burst_20mb", burst(20, 20, Leader, &[Leader])),
        (
            "burst_80mb",
            burst(80, 100, Leader, &[Leader, Follower, OtherFollower]),
        ),
        ("burst_slow_follower", burst(20, 20, Follower, &[Leader])),
        ("disk_leader_8s", DiskStall(&[Leader], 8)),
        ("disk_leader_20s", DiskStall(&[Leader], 20)),
        ("disk_majority_8s", DiskStall(&[Follower, OtherFollower], 8)),
        ("leader_starved", StarvedLeader),
        ("leader_pause_3s", LeaderPause(3)),
        ("leader_pause_slow_syncs", LeaderPauseWithSlowSyncs(3)),
        ("leader_pause_5s", LeaderPause(5)),
        ("leader_pause_8s", LeaderPause(8)),
        ("leader_cut_3s", Cut(Leader, 3)),
        ("leader_cut_5s", Cut(Leader, 5)),
        ("leader_host_dies", LeaderHostDies),
        ("follower_cut_3s", Cut(Follower, 3)),
        ("follower_cut_5s", Cut(Follower, 5)),
        ("follower_pause_bare_quorum", FollowerPauseInBareQuorum(5)),
    ]
};

impl Situation {
    /// Returns the member that is paused, cut off or killed. A slow one is still in the majority.
    pub(super) fn minority(self) -> Option<Role> {
        match self {
            Self::Healthy
            | Self::Burst { .. }
            | Self::DiskStall(..)
            | Self::StarvedLeader
            | Self::EventBacklog => None,
            Self::LeaderPause(_) | Self::LeaderPauseWithSlowSyncs(_) | Self::LeaderHostDies => {
                Some(Role::Leader)
            }
            Self::FollowerPauseInBareQuorum(_)
            | Self::CrashDuringDiskStall(_)
            | Self::DeadClientsOnFlappingLink => Some(Role::Follower),
            Self::Cut(role, _) => Some(role),
        }
    }

    /// Returns the number of configured voters, of which three run.
    pub(super) fn voters(self) -> u8 {
        match self {
            Self::FollowerPauseInBareQuorum(_) => 5,
            _ => 3,
        }
    }

    pub(super) fn session_timeouts(self) -> &'static [u64] {
        match self {
            // Only the longest session has a lease that outlasts `syncLimit`.
            Self::LeaderHostDies => &[6, 10, 18, 30],
            _ => &[6, 10, 18],
        }
    }
}
