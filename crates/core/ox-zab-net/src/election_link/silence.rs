//! Detects an election connection that may have died without being closed.
//!
//! The protocol has no heartbeat, and a healthy server does not answer every vote. However, a server
//! resends a LOOKING vote only while its election makes no progress. Invariant: a connection is
//! suspected only after the same LOOKING vote was resent and nothing was received, so idle
//! connections and elections that finish are never affected. Source: decision 0029.

use std::time::{Duration, Instant};

use bytes::Bytes;
use ox_proto::{Notification, PeerState};

/// The minimum number of unanswered resends. One is not enough, because this process may have been
/// paused with the answer waiting in its socket.
const MIN_RESENDS: u32 = 2;

/// The minimum silence. It doubles after each replacement that does not change the vote.
const MIN_SILENCE: Duration = Duration::from_secs(1);
const MAX_SILENCE: Duration = Duration::from_secs(60);

/// The latest LOOKING vote for one server, and how long it has gone unanswered.
#[derive(Debug, Default)]
pub(super) struct SilenceDetector(Option<RepeatedVote>);

#[derive(Debug)]
struct RepeatedVote {
    message: Bytes,
    allowed_silence: Duration,
    /// The time of the first unanswered send, and the number of resends since.
    unanswered: Option<(Instant, u32)>,
}

impl SilenceDetector {
    /// Records a message for an open connection. Returns the duration of the silence if the
    /// connection should be replaced.
    pub(super) fn on_send(&mut self, message: &Bytes, now: Instant) -> Option<Duration> {
        let state = Notification::parse(message).and_then(|vote| vote.state);
        if state != Some(PeerState::Looking) {
            return None;
        }
        self.0.take_if(|vote| vote.message != message);
        let vote = self.0.get_or_insert_with(|| RepeatedVote {
            message: message.clone(),
            allowed_silence: MIN_SILENCE,
            unanswered: None,
        });
        let (since, resends) = match vote.unanswered {
            None => (now, 0),
            Some((since, resends)) => (since, resends.saturating_add(1)),
        };
        let silence = now.saturating_duration_since(since);
        if resends < MIN_RESENDS || silence < vote.allowed_silence {
            vote.unanswered = Some((since, resends));
            return None;
        }
        vote.unanswered = None;
        vote.allowed_silence = (2 * vote.allowed_silence).min(MAX_SILENCE);
        Some(silence)
    }

    /// Records that a message was received or that a new connection was established.
    pub(super) fn on_activity(&mut self) {
        if let Some(vote) = &mut self.0 {
            vote.unanswered = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a vote with the given state code and round.
    fn vote(state: u8, round: u8) -> Bytes {
        let mut bytes = vec![0; 40];
        (bytes[3], bytes[27]) = (state, round);
        bytes.into()
    }

    /// Sends a vote at each time, in milliseconds. Returns the times of the replacements.
    fn replacements(
        times: impl IntoIterator<Item = u64>,
        mut vote_at: impl FnMut(&mut SilenceDetector, u64) -> Bytes,
    ) -> Vec<u64> {
        let (mut detector, start) = (SilenceDetector::default(), Instant::now());
        let replaces = |&ms: &u64| {
            let vote = vote_at(&mut detector, ms);
            let now = start + Duration::from_millis(ms);
            detector.on_send(&vote, now).is_some()
        };
        times.into_iter().filter(replaces).collect()
    }

    const DEFAULT_RESENDS: [u64; 7] = [0, 200, 600, 1400, 3000, 6200, 12_600];

    #[test]
    fn unanswered_resends_replace_the_connection_with_backoff() {
        let looking = |_: &mut SilenceDetector, _| vote(0, 1);
        assert_eq!(replacements(DEFAULT_RESENDS, looking), [1400, 12_600]);
        let frequent = (0..20_000).step_by(100);
        assert_eq!(replacements(frequent, looking), [1000, 3100, 7200, 15_300]);
        // This process was paused.
        assert_eq!(replacements([0, 30_000], looking), []);
    }

    #[test]
    fn answers_new_votes_and_settled_states_keep_the_connection() {
        let answered = |detector: &mut SilenceDetector, _| {
            detector.on_activity();
            vote(0, 1)
        };
        assert_eq!(replacements(DEFAULT_RESENDS, answered), []);
        let round = |ms| u8::try_from(ms / 200).unwrap();
        assert_eq!(
            replacements(DEFAULT_RESENDS, |_, ms| vote(0, round(ms))),
            []
        );
        assert_eq!(replacements(DEFAULT_RESENDS, |_, _| vote(1, 1)), []);
    }
}
