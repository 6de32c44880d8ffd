//! Moves the leadership to a member with `leader.preferred=true`.
//!
//! A marked follower keeps offering itself, and the leader decides. An ensemble without a marked member
//! therefore sends nothing, and a member that is stopping makes no offer.

mod policy;

use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_proto::ServerId;
use ox_replica::ServerMode;
use tokio::time::sleep;

use super::ClusterService;
use super::member::{LeadershipOffer, MemberRequest};
pub(super) use policy::PreferencePolicy;
use policy::{Decision, OFFER_INTERVAL, find_obstacle};

impl ClusterService {
    /// Offers to lead whenever this member is a marked follower, and times its own terms as the leader.
    pub(super) async fn watch_leadership(&self) {
        // The epoch of a leader that runs Apache ZooKeeper or release 0.8.
        let mut unsupported_epoch = None;
        loop {
            let status = self.context.status.lock().clone();
            if status.mode == Some(ServerMode::Leader) {
                self.preference
                    .lock()
                    .on_leading(status.epoch, Instant::now());
            } else if status.serving_mode() == Some(ServerMode::Follower)
                && self.is_preferred()
                && unsupported_epoch != Some(status.epoch)
                && let Some((member, leader)) = self.own_id().zip(status.leader)
            {
                let serving_micros = self.context.clock.elapsed_micros() - status.since;
                let serving_ms = serving_micros.unsigned_abs() / 1000;
                let offer = MemberRequest::OfferLeadership(LeadershipOffer { member, serving_ms });
                let response = self.ask::<()>(Some(leader.0), &offer).await;
                if response.is_err_and(|error| error.is_unsupported()) {
                    unsupported_epoch = Some(status.epoch);
                    tracing::info!(
                        leader = leader.0,
                        "leader.preferred has no effect while the leader runs Apache ZooKeeper or \
                         Oxkeeper 0.8"
                    );
                }
            }
            sleep(OFFER_INTERVAL).await;
        }
    }

    /// Transfers the leadership to the member that offers to lead, if the time has come.
    pub(super) async fn on_leadership_offer(self: &Arc<Self>, offer: LeadershipOffer) {
        let server = self.context.status.lock().clone();
        if server.mode != Some(ServerMode::Leader) || self.is_preferred() {
            return;
        }
        let (status, readiness) = self.collect_transfer_readiness().await;
        let obstacle = find_obstacle(&status, &readiness, offer.member);
        let serving = Duration::from_millis(offer.serving_ms);
        let decision = {
            let mut policy = self.preference.lock();
            policy.on_leading(server.epoch, Instant::now());
            policy.on_offer(offer.member, serving, obstacle, Instant::now())
        };
        let sid = offer.member;
        match decision {
            Decision::Wait => {}
            Decision::Explain(obstacle) => {
                tracing::info!(
                    sid,
                    "not transferring leadership to the preferred member: {obstacle}"
                );
            }
            Decision::Transfer => {
                if let Err(error) = self.core.transfer_to_preferred(ServerId(sid)).await {
                    tracing::warn!(
                        sid,
                        "leadership transfer to the preferred member failed: {error}; the next \
                         attempt is in ten minutes"
                    );
                }
            }
        }
    }

    fn is_preferred(&self) -> bool {
        let config = self.context.current_config();
        config.extensions().is_preferred_leader
    }
}
