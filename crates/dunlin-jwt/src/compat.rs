//! What older [`Defaults`] do differently: the only file of this crate that compares releases.
//!
//! Each field has a test on both sides, and a row in `docs/reference/defaults.md`.

use dunlin::Defaults::{self, V0_1_4};

/// The old behaviors that a release's defaults keep. With the newest defaults, all are false.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Legacy {
    /// Unless the builder says otherwise, a session continues after its token has expired. Ended by 0.1.4.
    pub(crate) sessions_outlive_tokens: bool,
}

impl Legacy {
    pub(crate) fn of(defaults: Option<Defaults>) -> Self {
        let predates = |release| defaults < Some(release);
        Self { sessions_outlive_tokens: predates(V0_1_4) }
    }
}
