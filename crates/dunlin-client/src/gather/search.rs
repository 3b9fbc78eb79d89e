//! The state of the search for a room's gate: the invitation, the hint and the pace. No I/O and no clock.
//!
//! A round is one series of probes. Each round that does not bring the client to the gate is followed by a
//! pause, which doubles.

use std::mem::take;
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::gather::{Invitation, gate_of_hint};
use tokio::time::Instant;

use crate::limits::{
    SEARCH_PAUSE_MAX, SEARCH_PAUSE_MIN, SEARCH_START_MAX, SEARCH_STREAK_MAX, VETO_PAUSE_MIN,
};

/// The latest invitation.
#[derive(Debug, Clone)]
pub(crate) struct Invited {
    pub(crate) invitation: Invitation,
    /// The raw invitation, including any fields added by newer versions.
    pub(crate) payload: Bytes,
    /// The invitation's hint, or the one with which a probe has reached the gate.
    hint: String,
}

/// The state of the search. Most clients never get an invitation, so that is boxed.
#[derive(Debug, Default)]
pub(crate) struct Search {
    invited: Option<Box<Invited>>,
    /// The client's gate, or `None` if the gate's version is too old to send its ID.
    gate: Option<String>,
    /// Whether the next reconnect attempt sends the hint.
    is_hint_due: bool,
    is_switching: bool,
    /// Misses of this round.
    misses: u32,
    /// The gate of the last misses. Probes without a packet count as `None`.
    streak_gate: Option<String>,
    streak_len: u32,
    pause: Duration,
    paused_until: Option<Instant>,
    /// Whether the pause outlasts invitations and connections, because they don't remove its cause.
    is_pause_kept: bool,
}

impl Search {
    /// Returns whether the invitation is valid, and so replaces the previous one.
    pub(crate) fn handle_invitation(&mut self, payload: &[u8]) -> bool {
        let Ok(invitation) = serde_json::from_slice::<Invitation>(payload) else { return false };
        if gate_of_hint(&invitation.hint) != Some(invitation.gate.as_str()) {
            return false;
        }
        let hint = invitation.hint.clone();
        let payload = Bytes::copy_from_slice(payload);
        self.invited = Some(Box::new(Invited { invitation, payload, hint }));
        self.is_hint_due = true;
        self.refresh();
        true
    }

    /// The session has left a room, or all rooms of the service. Returns whether that ends the invitation.
    pub(crate) fn handle_left(&mut self, service: &str, room: Option<&str>) -> bool {
        let Some(invited) = &self.invited else { return false };
        let invitation = &invited.invitation;
        let has_ended = invitation.service == service && room.is_none_or(|room| invitation.room == room);
        if has_ended {
            self.invited = None;
        }
        has_ended
    }

    pub(crate) fn handle_connected(&mut self, now: Instant, gate: Option<&str>, is_same_session: bool) {
        self.gate = gate.map(str::to_owned);
        self.is_hint_due = true;
        if !is_same_session {
            self.invited = None;
        }
        if take(&mut self.is_switching) {
            self.streak_len = 0;
            // A new session soon gets a new invitation, which must not end that session too.
            self.is_pause_kept = !is_same_session;
            if !is_same_session || self.is_elsewhere() {
                return self.begin_pause(now, SEARCH_PAUSE_MIN);
            }
        }
        self.refresh();
    }

    /// The gate sends the client away, so a hint must not lead back to it.
    pub(crate) fn handle_away(&mut self) {
        self.is_hint_due &= self.is_elsewhere();
    }

    /// Returns whether the round continues. `gate` is the one that the probe has reached.
    pub(crate) fn handle_miss(&mut self, now: Instant, gate: Option<String>, tries: u32) -> bool {
        let len = if gate == self.streak_gate { self.streak_len + 1 } else { 1 };
        let is_sticky = len == SEARCH_STREAK_MAX;
        self.streak_gate = gate;
        self.streak_len = len % SEARCH_STREAK_MAX;
        self.misses = self.misses.saturating_add(1);
        if !is_sticky && self.misses < tries {
            return true;
        }
        self.is_pause_kept |= is_sticky;
        self.begin_pause(now, SEARCH_PAUSE_MIN);
        false
    }

    pub(crate) fn handle_hit(&mut self, hint: String) {
        if let Some(invited) = &mut self.invited {
            invited.hint = hint;
        }
    }

    pub(crate) fn handle_veto(&mut self, now: Instant) {
        self.begin_pause(now, VETO_PAUSE_MIN);
    }

    pub(crate) const fn handle_switch(&mut self) {
        self.is_switching = true;
        self.is_hint_due = false;
    }

    /// Whether there is a gate to find.
    pub(crate) fn is_due(&self) -> bool {
        self.gate.is_some() && self.is_elsewhere()
    }

    /// The start and the invitation of the next round. `random` is uniform between 0 and 1.
    pub(crate) fn plan_round(&mut self, now: Instant, random: f64) -> Option<(Instant, Box<Invited>)> {
        self.misses = 0;
        let start = self.paused_until.map_or(now, |until| until.max(now)) + SEARCH_START_MAX.mul_f64(random);
        Some((start, self.invited.clone()?))
    }

    /// The hint for a reconnect attempt. Only the first has one, because the hinted gate may be gone.
    pub(crate) fn take_hint(&mut self) -> Option<String> {
        let is_due = take(&mut self.is_hint_due);
        let invited = self.invited.as_ref()?;
        if is_due { Some(invited.hint.clone()) } else { None }
    }

    /// Whether the client has an invitation to a gate other than its own.
    fn is_elsewhere(&self) -> bool {
        self.invited.as_ref().is_some_and(|invited| self.gate.as_ref() != Some(&invited.invitation.gate))
    }

    /// Ends the pause after a new invitation or connection.
    const fn refresh(&mut self) {
        if !self.is_pause_kept {
            self.pause = Duration::ZERO;
            self.paused_until = None;
        }
    }

    fn begin_pause(&mut self, now: Instant, min: Duration) {
        self.pause = (2 * self.pause).clamp(min, SEARCH_PAUSE_MAX);
        self.paused_until = Some(now + self.pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INVITATION: &[u8] =
        br#"{"service":"Arena","room":"pond","gate":"B","hint":"B.0000002a","tries":12,"dictionary":""}"#;

    #[test]
    fn sticky_balancer_gets_at_most_50_probes_an_hour_however_often_the_client_is_invited() {
        for interval_s in [1, 7, 60, 600] {
            let (mut search, began, mut probes) = (Search::default(), Instant::now(), 0);
            for second in (0..3600).step_by(interval_s) {
                let now = began + Duration::from_secs(second);
                search.handle_connected(now, Some("A"), true);
                assert!(search.handle_invitation(INVITATION));
                let mut is_probing = search.plan_round(now, 0.0).unwrap().0 == now;
                while is_probing {
                    probes += 1;
                    is_probing = search.handle_miss(now, Some("A".to_owned()), 12);
                }
            }
            assert!((8..=50).contains(&probes), "{probes} probes with an invitation every {interval_s} s");
        }
    }
}
