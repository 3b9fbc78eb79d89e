//! Tells a remote session's gate what this node holds for the session, so that the node's crash affects only
//! the sessions that lose something. `session/copies.rs` has the gate's side.
//!
//! Invariant: a report is on the link before the session's lock is released, so the gate receives it before
//! any response or push that follows the change.

use dunlin_cluster_proto::frame::{Altered, Holding};

use super::{Home, Session, State};

/// What this node has reported to the session's gate.
#[derive(Default)]
struct Reports {
    last: Holding,
    /// How many reports the gate has yet to confirm.
    unconfirmed: u32,
    /// Whether this node pushes to the session outside of its calls.
    has_pushed: bool,
    /// Whether one of the unconfirmed reports came with a change of the session's user or shared values.
    has_write: bool,
}

impl State {
    fn reported_holding(&self) -> Holding {
        self.scratch.get::<Reports>().map_or(Holding::Nothing, |reports| reports.last)
    }

    fn holding(&self) -> Holding {
        if self.local_part().is_some() {
            Holding::State
        } else if self.scratch.get::<Reports>().is_some_and(|reports| reports.has_pushed) {
            Holding::Pushes
        } else {
            Holding::Nothing
        }
    }

    /// Returns the next report, which the gate has to confirm.
    fn begin_report(&mut self) -> Holding {
        let holding = self.holding();
        let reports = self.reports();
        reports.last = holding;
        reports.unconfirmed = reports.unconfirmed.saturating_add(1);
        holding
    }

    /// Returns a report to send with this node's change of the session. Until the gate has confirmed it, that
    /// change is state that only this node holds.
    pub(in crate::session) fn begin_write_report(&mut self) -> Holding {
        self.reports().has_write = true;
        self.begin_report()
    }

    fn reports(&mut self) -> &mut Reports {
        self.scratch.get_or_insert_with(Reports::default).expect("a value is stored under its own type")
    }
}

impl Session {
    /// Call this after adding a value, a callback or a group.
    #[inline]
    pub(super) fn note_held(&self, state: &mut State) {
        if self.is_remote() && state.reported_holding() != Holding::State {
            self.review_holding(state);
        }
    }

    /// Call this after any other change to the session's [local parts](Self::local_part).
    pub(super) fn review_holding(&self, state: &mut State) {
        if self.is_remote() && state.holding() != state.reported_holding() {
            self.send_holding(state);
        }
    }

    /// Call this before a push to this session alone.
    #[inline]
    pub(super) fn note_push(&self) {
        if self.is_remote() && !self.is_push_covered() {
            self.expect_pushes();
        }
    }

    /// Whether the client would learn of a push's loss anyway: with its state, its seat or a running call.
    fn is_push_covered(&self) -> bool {
        let has_pushed = self.read_scratch(|reports: &Reports| reports.has_pushed) == Some(true);
        has_pushed
            || self.has_membership(|membership| membership.host().is_none())
            || matches!(&*self.home(), Home::Gate(gate) if gate.is_serving(self.id()))
    }

    /// Records that this node may push to a remote session at any time.
    pub(crate) fn expect_pushes(&self) {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if self.is_remote() && !state.is_over {
            state.reports().has_pushed = true;
            self.review_holding(state);
        }
    }

    /// Reports to the gate that the session has moved to. Until then, that gate assumes the worst.
    pub(crate) fn report_holding(&self) {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if !state.is_over {
            state.reports().unconfirmed = 0;
            self.send_holding(state);
        }
    }

    fn send_holding(&self, state: &mut State) {
        let home = self.home();
        let Home::Gate(gate) = &*home else { return };
        if state.is_over {
            return;
        }

        let holding = Some(state.begin_report().into());
        gate.update(Altered { session: self.id().get(), holding, ..Altered::default() });
    }

    /// Records that the gate has received a report.
    pub(crate) fn confirm_holding(&self) {
        self.with_scratch(Reports::default, |reports| {
            reports.unconfirmed = reports.unconfirmed.saturating_sub(1);
            reports.has_write &= reports.unconfirmed > 0;
        });
    }

    /// Returns what this node holds, if the gate may not know of it.
    pub(crate) fn unconfirmed_holding(&self) -> Option<Holding> {
        self.read_scratch(|reports: &Reports| {
            let holding = if reports.has_write { Holding::State } else { reports.last };
            if reports.unconfirmed > 0 { Some(holding) } else { None }
        })?
    }
}
