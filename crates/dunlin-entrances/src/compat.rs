//! What older [`Defaults`] do differently: the only file of this crate that compares releases.
//!
//! Each field has a test on both sides, and a row in `docs/reference/defaults.md`.

use dunlin::Defaults::{self, V0_1_4};

/// The old behaviors that a release's defaults keep. With the newest defaults, all are false.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Legacy {
    /// `Pusher::terminate_presence_users` is off unless it is set. Ended by 0.1.4.
    pub(crate) bans_spare_presence_users: bool,
    /// `Pusher::resets_after_restart` is off unless it is set. Ended by 0.1.4.
    pub(crate) restarts_send_no_reset: bool,
    /// `Pusher::webhook_defers_failures` is off unless it is set. Ended by 0.1.4.
    pub(crate) failed_webhooks_block_others: bool,
    /// `Pusher::webhook_delay` is zero unless it is set. Ended by 0.1.4.
    pub(crate) webhooks_are_undelayed: bool,
    /// Two Pusher apps with one secret cause a warning instead of an error. Ended by 0.1.4.
    pub(crate) apps_may_share_secrets: bool,
}

impl Legacy {
    pub(crate) fn of(defaults: Option<Defaults>) -> Self {
        let predates = |release| defaults < Some(release);
        Self {
            bans_spare_presence_users: predates(V0_1_4),
            restarts_send_no_reset: predates(V0_1_4),
            failed_webhooks_block_others: predates(V0_1_4),
            webhooks_are_undelayed: predates(V0_1_4),
            apps_may_share_secrets: predates(V0_1_4),
        }
    }
}
