//! Ends a session whose user has logged in elsewhere. Running calls finish first and no new call starts, so
//! the new session can load whatever the old one saved.

use super::{Agent, AgentContext};
use crate::session::CloseReason;

impl Agent {
    /// Ends a replaced session after its last running call. Returns `false` if no other login has replaced
    /// it.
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

        if self.outstanding > 0 {
            // Checked again when the next call has finished.
            session.clear_dirty();
            return true;
        }

        // Flush queued pushes together with the last responses.
        session.raise_dirty();
        self.take_output(usize::MAX, ctx);
        self.close(&CloseReason::Replaced, ctx);
        true
    }
}
