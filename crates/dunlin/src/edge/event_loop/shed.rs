//! Sends clients to other gates: some if this one has more than its share, and all if it is isolated.

use dunlin_wire::Millis;
use tokio::sync::oneshot;

use super::super::agent::ResumeClaim;
use super::super::net::Net;
use super::EventLoop;
use crate::session::CloseReason;

/// Connections examined per turn. This bounds the delay on a shard where few sessions can move.
const EXAMINED_MAX: usize = 10_000;

impl<N: Net> EventLoop<N> {
    /// Asks up to `count` random clients to leave, and reports how many it asked.
    pub(super) fn shed(&mut self, count: usize, asked: oneshot::Sender<usize>, now: Millis) {
        // The request is outdated if this shard was blocked.
        if asked.is_closed() || self.drain.is_some() {
            return;
        }

        let mut keys = fastrand::choose_multiple(self.table.keys(), EXAMINED_MAX);
        // The sample is random, but its order isn't.
        fastrand::shuffle(&mut keys);
        let Some(is_gathered) = self.shard.app.cluster.get().map(|cluster| cluster.gathered()) else {
            return;
        };
        let can_leave = |key: &_| {
            self.table.get_mut(*key).is_some_and(|slot| {
                slot.unsent.is_none()
                    && slot.agent.can_move_unnoticed()
                    && !slot.agent.session().is_some_and(&is_gathered)
            })
        };
        let keys: Vec<_> = keys.into_iter().filter(can_leave).take(count).collect();

        for key in &keys {
            self.run_agent(*key, now, |agent, ctx| agent.ask_to_move(ctx));
        }
        asked.send(keys.len()).ok();
    }

    /// Disconnects all clients. Resumable sessions stay, in case the gate is back before its clients find
    /// another.
    pub(super) fn disconnect_all(&mut self, now: Millis) {
        // The request is outdated if this shard was blocked.
        if !self.shard.app.rejects_clients() {
            return;
        }
        for key in self.table.keys() {
            self.run_agent(key, now, |agent, ctx| {
                if !agent.is_detached() && !agent.awaits_request() {
                    agent.close(&CloseReason::GateLost, ctx);
                }
            });
        }
    }

    /// Whether a client that was asked to leave made its first attempt at this gate's own URL. Once rejected,
    /// it uses the load balancer's address.
    pub(super) fn is_back_by_own_url(&mut self, claim: &ResumeClaim) -> bool {
        let owner = self.table.owner_of(&claim.token);
        self.shard.app.gate.resume_url.is_some()
            && owner.is_some_and(|owner| {
                owner.agent.opens_with(&claim.token.secret) && owner.agent.take_move_request()
            })
    }
}
