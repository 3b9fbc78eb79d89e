//! Every feature that a node can list in its [record](super::NodeRecord::features). A feature tells other
//! nodes how the node is configured.
//!
//! A record also lists the settings that must be equal on all nodes, as `NAME = VALUE`. They are values to
//! compare, not features, and `settings.rs` in `dunlin-links` handles them.
//!
//! Invariant: a name keeps its text and its meaning as long as the protocol number stays the same.

/// Defines a constant for each feature together with [`ALL`], so that the list can't miss one.
macro_rules! features {
    ($($(#[$doc:meta])+ $constant:ident = $name:literal;)+) => {
        $(
            $(#[$doc])+
            pub const $constant: &str = $name;
        )+

        /// All features. One that ends with `:` is a prefix, and an argument follows it.
        pub const ALL: &[&str] = &[$($constant),+];
    };
}

features! {
    /// The node keeps one session per user.
    DIRECTORY = "directory/1";

    /// The node can own logins.
    OWNER = "owner/1";

    /// The node has room services, so it can host rooms and decide their placement.
    ROOMS = "rooms/1";

    /// The node routes its clients' calls by key.
    BY_KEY = "by-key/1";

    /// Members stay in a service's rooms after a logout. The service's name follows.
    LOGOUT_PREFIX = "outlasts-logout/1:";

    /// The node responds to a [`Question`](super::Question), and may be removed before its lease expires if
    /// it doesn't. A node with strict rooms or strict logins lacks it.
    RESPONDS = "answers/1";

    /// The node resumes sessions, so it accepts offered ones.
    OFFERS = "offers/1";

    /// A service's calls are ordered per room. Its name, a space and the declaration as JSON follow.
    ORDER_PREFIX = "order/1:";

    /// A service's rooms can continue from a store. The service's name follows.
    STORED_PREFIX = "stored/1:";

    /// A route has its own serializer. The route or `Service.*`, a space and the serializer's name follow.
    SERIALIZER_PREFIX = "serializer/1:";

    /// A route names a room, but never enters it. The route follows.
    NO_ENTRY_PREFIX = "no-entry/1:";

    /// A service takes bytes only within JSON. The service's name follows.
    BYTES_PREFIX = "bytes/1:";

    /// A route doesn't wait for its session's other calls, nor they for it. The route follows.
    CONCURRENT_PREFIX = "concurrent/1:";

    /// A service's rooms may post their members' notifications to another process. Its name follows.
    POSTS_PREFIX = "posts/1:";
}
