//! What older [`Defaults`] do differently: the only file of this crate that compares releases.
//!
//! Each field has a test on both sides, and a row in `docs/reference/defaults.md`.

use dunlin::Defaults::{self, V0_1_4};

/// The old behaviors that a release's defaults keep. With the newest defaults, all are false.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Legacy {
    /// Unless the service says otherwise, `"uid": null` in a reply can log the user out. Ended by 0.1.4.
    pub(crate) null_uid_logs_out: bool,
    /// Unless the service says otherwise, an empty value in a reply can count as absent. Ended by 0.1.4.
    pub(crate) guesses_empty_values: bool,
}

impl Legacy {
    pub(crate) fn of(defaults: Option<Defaults>) -> Self {
        let predates = |release| defaults < Some(release);
        Self { null_uid_logs_out: predates(V0_1_4), guesses_empty_values: predates(V0_1_4) }
    }
}
