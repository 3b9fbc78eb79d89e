//! Ending a session whose user has logged in elsewhere. Its running calls finish first and no other call
//! starts, so the new session can load what the old one has saved.

use super::{Agent, AgentContext};
use crate::session::CloseReason;

impl Agent {
    /// Ends the session after its last running call. `false`: the session does not end because of another
    /// login.
    #[cold]
    pub(super) fn yield_to_new_login(&mut self, ctx: &mut AgentContext<'_>) -> bool {
        let Some(session) = self.session.clone() else { return false };
        if !self.is_replaced {
            if session.close_reason() != Some(CloseReason::Replaced) {
                return false;
            }
            self.is_replaced = true;
            self.drop_backlog();
        }
        if self.unanswered > 0 {
            // Checked again when the next call has finished.
            session.clear_dirty();
            return true;
        }
        // Earlier pushes are sent with the last answers.
        session.raise_dirty();
        self.take_output(usize::MAX, ctx);
        self.close(&CloseReason::Replaced, ctx);
        true
    }
}
