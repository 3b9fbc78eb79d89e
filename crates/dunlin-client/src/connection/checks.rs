//! Heartbeat-based liveness checks and round-trip measurement.

use std::time::Duration;

use tokio::time::Instant;

use super::Connection;
use crate::client_shared::ClientShared;
use crate::command::Check;
use crate::limits::CHECK_BEAT;
use crate::state::CloseReason;

impl Connection {
    pub(super) fn handle_check(&mut self, check: Check) {
        if self.can_check() {
            self.checks.push(check);
            self.send_check_heartbeat();
        }
    }

    /// When the gate will have been silent for a whole pace, if the client can probe it then.
    pub(super) fn quiet_at(&self) -> Option<Instant> {
        let pace = self.pace?;
        if !self.can_probe() || self.full_queue.is_some() {
            return None;
        }
        Some(self.received_at + pace)
    }

    pub(super) fn probe_if_quiet(&mut self, shared: &ClientShared) {
        self.pace = shared.places.pace();
        if let Some(pace) = self.pace
            && self.quiet_at().is_some_and(|at| at <= Instant::now())
        {
            self.begin_probe(pace);
        }
    }

    fn can_probe(&self) -> bool {
        self.has_successor && self.probe_deadline.is_none() && self.can_check()
    }

    /// Gives a gate that may be gone this much time to send any byte.
    pub(super) fn begin_probe(&mut self, time: Duration) {
        if self.can_probe() {
            self.probe_deadline = Some(Instant::now() + time);
            self.send_check_heartbeat();
        }
    }

    /// Only dunlin gates are known to respond to heartbeats. They send capabilities in their handshake.
    fn can_check(&self) -> bool {
        self.sent_away.is_none() && self.handshake.sys.as_ref().is_some_and(|sys| !sys.caps.is_empty())
    }

    /// The first deadline of the checks and the probe.
    fn first_deadline(&self) -> Option<Instant> {
        self.checks.iter().map(|check| check.deadline).chain(self.probe_deadline).min()
    }

    fn send_check_heartbeat(&mut self) {
        self.protocol.ping(self.now());
        self.check_heartbeat_at = Instant::now() + CHECK_BEAT;
    }

    /// Time of the next heartbeat for a check, or of the first check's deadline.
    pub(super) fn next_check_deadline(&self) -> Option<Instant> {
        self.first_deadline().map(|deadline| deadline.min(self.check_heartbeat_at))
    }

    /// Ends the connection if a check has expired, and sends another heartbeat otherwise.
    pub(super) fn handle_timed_out_checks(&mut self) {
        if self.full_queue.is_some() {
            // The client is not reading, so silence says nothing about the gate.
            self.probe_deadline = None;
        }
        let Some(deadline) = self.first_deadline() else { return };
        if deadline <= Instant::now() {
            let silent = self.heartbeat_sent_at.map_or(Duration::ZERO, |sent_at| sent_at.elapsed());
            self.end_with(CloseReason::Silent { silent });
        } else {
            self.send_check_heartbeat();
        }
    }

    /// Measures a heartbeat's round trip. The response also completes pending checks.
    pub(super) fn follow_heartbeat(&mut self, shared: &ClientShared) {
        match (self.protocol.awaits_heartbeat(), self.heartbeat_sent_at) {
            (true, None) => self.heartbeat_sent_at = Some(Instant::now()),
            (false, Some(sent_at)) => {
                shared.set_round_trip(sent_at.elapsed());
                self.heartbeat_sent_at = None;
                for check in self.checks.drain(..) {
                    // Fails if the caller has canceled the check.
                    check.reply.send(true).ok();
                }
            }
            _ => {}
        }
    }
}
