//! What older [`Defaults`] do differently: the only file of this crate that compares releases.
//!
//! An old behavior is either a setting's value ([`recommend_settings`]), or a field of [`Legacy`], which the
//! main path reads as an exception. To add one, test both sides in `tests/it/releases`, and describe it in
//! `docs/reference/defaults.md`. Never change what a published release resolves to.
//!
//! Older *nodes* in the same cluster are another matter: see the list of node features in `dunlin-registry`.

/// The old behaviors that a node keeps. With the newest defaults, all are false.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Legacy {
    /// Nodes rebalance only if the application asks for it. Ended by 0.1.4.
    #[cfg(feature = "cluster")]
    pub(crate) balancing_is_opt_in: bool,
    /// A shutdown runs `#[left]` for the members of a room with `rejoin`, unless a turn deadline is running.
    /// Ended by 0.1.4.
    pub(crate) stop_gives_up_seats: bool,
    /// Members don't learn their room's `rejoin` time, so they retry at their usual pace. Ended by 0.1.4.
    pub(crate) hides_rejoin_time: bool,
    /// Clients see a room's state as live even while its tick keeps failing. Ended by 0.1.4.
    pub(crate) hides_failing_ticks: bool,

    /// The server's own calls pass the application's layers, and their placeholder sessions can log in and
    /// join groups. Ended by 0.1.5.
    pub(crate) server_calls_act_as_clients: bool,
    /// The shards' runtimes end with a shutdown, and so do the tasks and sockets that handlers have created.
    /// Ended by 0.1.5.
    pub(crate) stop_cancels_handler_tasks: bool,
    /// A standalone server starts without waiting for its room store. Ended by 0.1.5.
    pub(crate) starts_before_store_works: bool,
    /// `rooms_per_minute_max` limits only sessions, not users, addresses or lookups. Ended by 0.1.5.
    pub(crate) limits_openings_by_session_only: bool,
    /// A turn deadline keeps running when all players disconnect together. Ended by 0.1.5.
    pub(crate) turns_ignore_attendance: bool,
    /// Without a policy of the application's, pages load resources only from their own host. Ended by 0.1.5.
    pub(crate) pages_have_same_host_policy: bool,
    /// A connection closes after one page. Ended by 0.1.5.
    pub(crate) pages_lack_keep_alive: bool,
    /// A download fills the kernel's send buffer, and may stall for just one write timeout. Ended by 0.1.5.
    pub(crate) downloads_are_unpaced: bool,

    /// nano, pomelo and pitaya clients receive dunlin's notices, and stay connected when they lose a seat or
    /// a group. Ended by 0.1.6.
    pub(crate) plain_clients_receive_notices: bool,
    /// A client isn't notified if it loses its new seat because the entering call has timed out. Ended by
    /// 0.1.6.
    pub(crate) undoes_entries_silently: bool,
    /// A client resumes with its token alone, validators see the previous user, a failed check leaves the
    /// session open, and a handler's login has no user tag. Ended by 0.1.6.
    pub(crate) trusts_resume_tokens: bool,

    /// A room that keeps failing is never parked, and a panicking tick never aborts it. Ended by 0.1.6.
    pub(crate) retries_failing_rooms: bool,
    /// A value that this release can't load replaces the room's last save. Ended by 0.1.6.
    pub(crate) saves_unloadable_values: bool,
    /// A joining node halts only at a room that all hosts can read, or at an open external room that none
    /// can. Ended by 0.1.6.
    #[cfg(feature = "cluster")]
    pub(crate) halts_need_all_hosts: bool,

    /// Pushes that wait for an entering call's response are limited by count, not by size. Ended by 0.1.6.
    pub(crate) push_buffers_ignore_bytes: bool,
    /// The test client queues 1,024 pushes, however many a send queue holds. Ended by 0.1.6.
    pub(crate) test_client_has_fixed_queue: bool,
    /// A timeout or panic drops the layers together with the handler. Ended by 0.1.6.
    pub(crate) layers_miss_aborts: bool,
    /// Each node runs the calls from Go nodes itself, with a session of its own. A Go gate's clients
    /// receive notices, don't follow their rooms, and stay connected without them. Ended by 0.1.6.
    #[cfg(feature = "cluster")]
    pub(crate) go_sessions_are_per_node: bool,

    /// An idle node admits all rooms that arrive before its utilization shows them. Ended by 0.1.6.
    pub(crate) admits_bursts_unmeasured: bool,
    /// A node keeps no capacity for an overloaded node's rooms, which leave in tenths. Ended by 0.1.6.
    #[cfg(feature = "cluster")]
    pub(crate) relief_is_unplanned: bool,
    /// The utilization leaves out link threads, workers and the application's own threads. Ended by 0.1.6.
    pub(crate) measures_only_pools: bool,
    /// A turn notices connections that hang only when their heartbeats time out. Ended by 0.1.6.
    pub(crate) turns_rely_on_heartbeats: bool,

    /// Timers accept payloads of any size, even if their room can't be saved or moved then. Ended by 0.1.6.
    pub(crate) timers_have_any_size: bool,
}
