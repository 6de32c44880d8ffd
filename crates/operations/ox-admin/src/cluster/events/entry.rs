//! One entry of a timeline.

use std::collections::BTreeSet;

use ox_server::events::Event;
use serde::{Deserialize, Serialize};

/// An event, and the member that recorded it.
#[derive(Debug, Serialize, Deserialize)]
pub struct TimelineEntry {
    pub member: Option<i64>,
    /// The message with its values.
    pub text: String,
    #[serde(flatten)]
    pub event: Event,
    /// The series that this event ends, including the event itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repetitions: Option<Repetitions>,
    /// The sessions of the events in `repetitions`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub sessions: BTreeSet<String>,
    /// Whether the `repetitions` of a later entry include this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_folded: bool,
}

/// The number of events in a series, and the time of the first.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Repetitions {
    pub count: u64,
    pub first_ms: i64,
}

impl Repetitions {
    pub(super) fn single(time_ms: i64) -> Self {
        Self {
            count: 1,
            first_ms: time_ms,
        }
    }
}

impl TimelineEntry {
    pub(super) fn new(member: Option<i64>, event: Event) -> Self {
        Self {
            member,
            text: event.describe(),
            event,
            repetitions: None,
            sessions: BTreeSet::new(),
            is_folded: false,
        }
    }

    /// Returns the events that this entry stands for.
    pub(super) fn covered(&self) -> Repetitions {
        let single = Repetitions::single(self.event.time_ms);
        self.repetitions.unwrap_or(single)
    }
}
