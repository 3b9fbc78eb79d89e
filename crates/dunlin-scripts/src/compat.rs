//! What older [`Defaults`] do differently: the only file of this crate that compares releases.
//!
//! Each field has a test on both sides, and a row in `docs/reference/defaults.md`.

use dunlin::Defaults::{self, V0_1_5, V0_1_6};
use serde::Serialize;

/// The old behaviors that a release's defaults keep. With the newest defaults, all are false.
/// The Node process receives them too.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Legacy {
    /// Only `false` from `onAuth` rejects a client, not `null` or another falsy result. Ended by 0.1.5.
    pub(crate) falsy_auth_admits: bool,
    /// If the options of `find` have no field `filter`, all of them are the filter. Ended by 0.1.5.
    pub(crate) find_options_are_the_filter: bool,
    /// A `broadcast` in `onJoin` doesn't reach the client that is joining. Ended by 0.1.5.
    pub(crate) broadcast_skips_joining_client: bool,
    /// An exported `abstract class` is a service. Ended by 0.1.5.
    pub(crate) serves_abstract_classes: bool,
    /// A `namespace` with values, or a hook of another framework, is a warning instead of an error. Ended by
    /// 0.1.5.
    pub(crate) mistakes_are_warnings: bool,
    /// On QuickJS, a handler in a room without ticks gets as little CPU time as one in a room with them.
    /// Ended by 0.1.5.
    pub(crate) tickless_handlers_get_tick_budget: bool,
    /// On QuickJS, a room plays on after two interrupted handlers. Ended by 0.1.6.
    pub(crate) interrupted_rooms_play_on: bool,
    /// On Node, a class's new field needs a new `version`, and `migrate` has to set it. Ended by 0.1.6.
    pub(crate) new_fields_need_migration: bool,
    /// The Node process runs until its memory is full, and then aborts all rooms. Ended by 0.1.6.
    pub(crate) full_memory_ends_process: bool,
    /// A subprocess that is started as `detached` outlives the server. Ended by 0.1.6.
    pub(crate) detached_processes_survive: bool,
    /// On Node, `process.stdin` never emits `end`. Ended by 0.1.6.
    pub(crate) stdin_never_ends: bool,
    /// Payloads are plain JSON: they have no bytes, and silently lose what JSON or JavaScript can't hold.
    /// Ended by 0.1.6.
    pub(crate) payloads_are_lossy: bool,
    /// An unknown option of a method, or a member or rare hook of another framework, is a warning instead of
    /// an error. Ended by 0.1.6.
    pub(crate) foreign_names_are_warnings: bool,
}

impl Legacy {
    pub(crate) fn of(defaults: Option<Defaults>) -> Self {
        let predates = |release| defaults < Some(release);
        Self {
            falsy_auth_admits: predates(V0_1_5),
            find_options_are_the_filter: predates(V0_1_5),
            broadcast_skips_joining_client: predates(V0_1_5),
            serves_abstract_classes: predates(V0_1_5),
            mistakes_are_warnings: predates(V0_1_5),
            tickless_handlers_get_tick_budget: predates(V0_1_5),
            interrupted_rooms_play_on: predates(V0_1_6),
            new_fields_need_migration: predates(V0_1_6),
            full_memory_ends_process: predates(V0_1_6),
            detached_processes_survive: predates(V0_1_6),
            stdin_never_ends: predates(V0_1_6),
            payloads_are_lossy: predates(V0_1_6),
            foreign_names_are_warnings: predates(V0_1_6),
        }
    }
}
