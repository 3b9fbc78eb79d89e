//! What older [`Defaults`] do differently: the only file of this crate that compares releases.
//!
//! Each field has a test on both sides, and a row in `docs/reference/defaults.md`.

use dunlin_wire::Defaults::{self, V0_1_4, V0_1_5, V0_1_6};

/// The old behaviors that a release's defaults keep. With the newest defaults, all are false.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Legacy {
    /// The client reconnects only if its builder asks for it. Ended by 0.1.4.
    pub(crate) reconnect_is_opt_in: bool,
    /// The client resumes its session only if its builder asks for it. Ended by 0.1.4.
    pub(crate) resume_is_opt_in: bool,
    /// A user's queued calls are sent even if the next session belongs to another user. Ended by 0.1.5.
    pub(crate) calls_outlive_their_user: bool,
    /// A session that still waits for responses on a draining server delivers its pushes even after the next
    /// session has started, so a broadcast can arrive twice. Ended by 0.1.6.
    pub(crate) pushes_outlive_their_session: bool,
    /// A subscription queues 1,024 pushes, which is less than a server's burst. Ended by 0.1.6.
    pub(crate) push_queue_is_short: bool,
    /// The client doesn't announce `user/2`, so it notices another user only in a new session that a
    /// validator has logged in. Ended by 0.1.6.
    pub(crate) ignores_login_reports: bool,
}

impl Legacy {
    pub(crate) fn of(defaults: Option<Defaults>) -> Self {
        let predates = |release| defaults < Some(release);
        Self {
            reconnect_is_opt_in: predates(V0_1_4),
            resume_is_opt_in: predates(V0_1_4),
            calls_outlive_their_user: predates(V0_1_5),
            pushes_outlive_their_session: predates(V0_1_6),
            push_queue_is_short: predates(V0_1_6),
            ignores_login_reports: predates(V0_1_6),
        }
    }
}
