//! Every feature that a node can list in its [record](super::NodeRecord::features).
//!
//! A feature is either an [age](Kind::Age), which says that a node is new enough, or a
//! [setting](Kind::Setting), which says how it is configured. Don't infer a node's release from a missing
//! setting. Nodes announce their ages from this list, so a new age needs no other change.
//!
//! Three files in `crates/dunlin/src` contain what nodes without an age need:
//!
//! | file | for nodes without |
//! |---|---|
//! | `cluster/downgrade.rs` | [`VERSIONED_STATE`] or [`READS_FORMAT_2`] |
//! | `cluster/handover/downgrade.rs` | [`VERSIONED_STATE`] |
//! | `serializer/exact/downgrade.rs` | [`READS_FORMAT_2`] |
//!
//! A record also lists the settings that must be equal on all nodes, as `NAME = VALUE`. They are values to
//! compare, not features, and `settings.rs` in `dunlin-cluster` handles them.
//!
//! Invariant: a released name never changes its text or its meaning, because other releases read it.

/// An entry of [`ALL`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Feature {
    /// The text in a node's record. If it ends with `:`, it is a prefix, and an argument follows it.
    pub name: &'static str,
    /// The first release that announces it, as the changelog names it.
    pub since: &'static str,
    /// What its presence says about a node.
    pub kind: Kind,
}

/// What a feature says about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// The node is new enough. Every node that runs this layer announces it, whatever its settings.
    Age(Layer),
    /// The node is configured in a certain way. A node of the newest release may lack it.
    Setting,
}

/// The part of a node that implements an [age](Kind::Age).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layer {
    /// The links of `dunlin-cluster`, which every node runs.
    Links,
    /// An application's sessions and calls.
    App,
    /// An application's rooms. Only nodes with [`ROOMS`] run this layer.
    Rooms,
}

/// Returns the names that every node with this layer announces.
pub fn ages(layer: Layer) -> impl Iterator<Item = &'static str> {
    ALL.iter().filter(move |feature| feature.kind == Kind::Age(layer)).map(|feature| feature.name)
}

/// Defines a constant for each feature together with [`ALL`], so that the list can't miss one.
macro_rules! features {
    ($($(#[$doc:meta])+ $constant:ident = $name:literal, since $since:literal, $kind:expr;)+) => {
        $(
            $(#[$doc])+
            #[doc = ""]
            #[doc = concat!("`", stringify!($kind), "`, since ", $since, ".")]
            pub const $constant: &str = $name;
        )+

        /// All features: first the ages and then the settings, each from the oldest to the newest.
        pub const ALL: &[Feature] = &[$(Feature { name: $constant, since: $since, kind: $kind }),+];
    };
}

features! {
    /// The node can follow a session to another gate.
    MOVE = "move/1", since "0.1.0b", Kind::Age(Layer::App);

    /// The node's pushes stay in order when a session moves to another gate.
    MOVE_IN_ORDER = "move/2", since "0.1.0b", Kind::Age(Layer::App);

    /// The node keeps call keys.
    KEYS = "keys/1", since "0.1.0b", Kind::Age(Layer::App);

    /// The node serves `$groups.has_members`.
    GROUPS = "groups/1", since "0.1.0c", Kind::Age(Layer::App);

    /// The node reports its faults and never proposes an owner that is cut off.
    FITNESS = "fitness/1", since "0.1.1", Kind::Age(Layer::Links);

    /// The node accepts framed links, which don't use gRPC.
    FRAMED = "framed/1", since "0.1.1", Kind::Age(Layer::Links);

    /// The node serves `$balance.load`, and moves a room to the node that its host requests.
    BALANCE = "balance/1", since "0.1.1", Kind::Age(Layer::App);

    /// The node serves `$users.kick`.
    KICKS = "kicks/1", since "0.1.1", Kind::Age(Layer::App);

    /// The node serves the routes for a room's followers.
    FOLLOWERS = "followers/1", since "0.1.1", Kind::Age(Layer::Rooms);

    /// The node relays registry requests for nodes that can't reach a voter.
    RELAY = "relay/1", since "0.1.3", Kind::Age(Layer::Links);

    /// The node merges a session's versioned state, confirms pushes to users, and numbers pushes to all
    /// nodes.
    VERSIONED_STATE = "move/3", since "0.1.4", Kind::Age(Layer::App);

    /// The node serves `$room.samples` to joining nodes.
    SAMPLES = "samples/1", since "0.1.4", Kind::Age(Layer::Rooms);

    /// The node routes and runs the calls that handlers make as their sessions.
    SESSION_CALLS = "session-calls/1", since "0.1.5", Kind::Age(Layer::App);

    /// The node serves `$users.recheck`.
    RECHECKS = "rechecks/1", since "0.1.6", Kind::Age(Layer::App);

    /// The node keeps one session per user.
    DIRECTORY = "directory/1", since "0.1.0b", Kind::Setting;

    /// The node can own logins.
    OWNER = "owner/1", since "0.1.0b", Kind::Setting;

    /// The node has room services, so it can host rooms and decide their placement.
    ROOMS = "rooms/1", since "0.1.0b", Kind::Setting;

    /// The node routes its clients' calls by key.
    BY_KEY = "by-key/1", since "0.1.0b", Kind::Setting;

    /// Members leave a service's rooms at logout. The service's name follows.
    LOGOUT_PREFIX = "logout/1:", since "0.1.1", Kind::Setting;

    /// The node responds to a [`Question`](super::Question), and may be removed before its lease expires if
    /// it doesn't. A node with strict rooms or strict logins lacks it.
    ANSWERS = "answers/1", since "0.1.3", Kind::Setting;

    /// The node resumes sessions, so it accepts offered ones and tracks pushes to all clients across a move.
    OFFERS = "offers/1", since "0.1.3", Kind::Setting;

    /// A service's calls are ordered per room. Its name, a space and the declaration as JSON follow.
    ORDER_PREFIX = "order/1:", since "0.1.3", Kind::Setting;

    /// A service's rooms can continue from a store. The service's name follows.
    STORED_PREFIX = "stored/1:", since "0.1.4", Kind::Setting;

    /// A route has its own serializer. The route or `Service.*`, a space and the serializer's name follow.
    SERIALIZER_PREFIX = "serializer/1:", since "0.1.5", Kind::Setting;

    /// A route names a room, but never enters it. The route follows.
    NO_ENTRY_PREFIX = "no-entry/1:", since "0.1.6", Kind::Setting;

    /// The node takes a Go nano node's calls to the node that knows their session's seats.
    NANO_SEATS = "nano-seats/1", since "0.1.6", Kind::Setting;

    /// A service takes bytes only within JSON. The service's name follows.
    BYTES_PREFIX = "bytes/1:", since "0.1.6", Kind::Setting;

    /// A service runs a session's calls in order. Its name and its concurrent routes follow, with spaces.
    ORDERED_PREFIX = "ordered/1:", since "0.1.6", Kind::Setting;
}

/// The node reads values in format 2. The format has no name of its own in a record, so this is an age from
/// the same release.
pub const READS_FORMAT_2: &str = GROUPS;
