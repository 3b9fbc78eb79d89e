//! [`Legacy`]: the old behaviors of channels, resolved from a release's [`Defaults`].
//!
//! Invariant: no other file of this crate compares releases.

use dunlin::Defaults;

/// The old behaviors that a namespace keeps. All are `false` with the newest defaults.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Legacy {
    /// A login value matches a pattern even if it contains a separator. Ended by 0.1.4.
    pub(crate) loose_patterns: bool,
    /// A namespace with patterns starts without `removal_lasts`. Ended by 0.1.4.
    pub(crate) optional_removal_lasts: bool,
    /// A final `*` is no wildcard, in new removals or in records that state no scope. Ended by 0.1.4.
    pub(crate) literal_stars: bool,
    /// An in-memory namespace admits old tokens while the stored removals can't be loaded. Ended by 0.1.4.
    pub(crate) admits_without_stored_removals: bool,
    /// A removal from `org:acme/*` doesn't cover `org:acme`. Ended by 0.1.5.
    pub(crate) wildcards_spare_root: bool,
    /// A token that a removal couldn't deny is only logged, instead of rejected. Ended by 0.1.5.
    pub(crate) admits_irrevocable_tokens: bool,
    /// A removal denies a login without a token even if the application approved it later. Ended by 0.1.6.
    pub(crate) ignores_login_time: bool,
}

impl Legacy {
    pub(crate) fn of(defaults: Option<Defaults>) -> Self {
        let is_before_0_1_4 = defaults < Some(Defaults::V0_1_4);
        let is_before_0_1_5 = defaults < Some(Defaults::V0_1_5);
        Self {
            loose_patterns: is_before_0_1_4,
            optional_removal_lasts: is_before_0_1_4,
            literal_stars: is_before_0_1_4,
            admits_without_stored_removals: is_before_0_1_4,
            wildcards_spare_root: is_before_0_1_5,
            admits_irrevocable_tokens: is_before_0_1_5,
            ignores_login_time: defaults < Some(Defaults::V0_1_6),
        }
    }
}
