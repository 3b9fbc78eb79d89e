//! All limits and timeouts for channels, with their reasons.

use std::time::Duration;

/// Maximum size of an item's body, in bytes. Four such bodies fit in a page.
pub const ITEM_LEN_MAX: usize = 64 << 10;
/// Maximum length of an item's event name or ID, in bytes.
pub(crate) const LABEL_LEN_MAX: usize = 128;
/// Maximum length of a channel's key, in bytes. The same limit applies to all rooms.
pub const KEY_LEN_MAX: usize = 128;
/// Maximum number of items or users in one page.
pub const PAGE_COUNT_MAX: usize = 1_000;
/// Maximum size in bytes of a page, and of a channel's cache of stored items: 1/4 of a default send queue.
pub const PAGE_LEN_MAX: usize = 256 << 10;
/// Timeout for a store call, chosen so that callers receive their 503 within 3 s.
pub const STORE_TIMEOUT: Duration = Duration::from_millis(2_500);

/// The limits that a protocol adapter can override: three sizes in bytes, and the users per channel.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sizes {
    pub(crate) event: usize,
    pub(crate) body: usize,
    pub(crate) info: usize,
    pub(crate) users: usize,
}

impl Sizes {
    pub(crate) const DEFAULT: Self =
        Self { event: LABEL_LEN_MAX, body: ITEM_LEN_MAX, info: INFO_LEN_MAX, users: LISTED_USERS_MAX };
}

/// JSON size of a history without a database. Even when escaped, it fits in a serialized room.
pub(crate) const HISTORY_LEN_MAX: usize = 5 << 19;
/// Size of a serialized channel: the limit for all rooms, minus a reserve for the room's own fields.
pub(crate) const PACKED_LEN_MAX: usize = (4 << 20) - (64 << 10);
/// Serialized size of one subscription, excluding its user's info.
pub(crate) const PACKED_MEMBER_LEN: usize = 256;
/// Namespaces are short because they become metric labels.
pub(crate) const NAMESPACE_LEN_MAX: usize = 32;
/// The same limit as for a logged-in user's ID.
pub(crate) const AUTHOR_LEN_MAX: usize = 256;
pub(crate) const PAGE_COUNT_DEFAULT: usize = 100;
/// JSON size of a user's presence info.
pub(crate) const INFO_LEN_MAX: usize = 1_024;
/// Nesting depth of an info: half of what synchronized state allows.
pub(crate) const INFO_DEPTH_MAX: usize = 32;
/// Subscriptions per user whose infos are merged. Each change reads them all.
pub(crate) const OWN_INFOS_MAX: usize = 16;
/// Above this many users, the `members` part is empty, because every client would receive every change.
pub(crate) const LISTED_USERS_MAX: usize = 1_000;
/// The same cutoff for the size of their IDs and infos. A snapshot is limited to 512 KiB, and a number can
/// grow from four bytes to nine in it.
pub(crate) const LISTED_LEN_MAX: usize = 200 << 10;
pub(crate) const PRESENCE_EVERY: Duration = Duration::from_millis(250);
/// How long a disconnected user stays listed: enough for a reload, or a new session after a gate crash.
pub(crate) const LINGER_DEFAULT: Duration = Duration::from_secs(10);
pub(crate) const LINGER_MAX: Duration = Duration::from_secs(60 * 60);
pub(crate) const HISTORY_AGE_DEFAULT: Duration = Duration::from_secs(60 * 60);
pub(crate) const MEMBERS_MAX_DEFAULT: usize = 100_000;
/// Default limit on channels per namespace and node.
pub(crate) const CHANNELS_MAX_DEFAULT: usize = 1_000_000;
/// Default limit on subscriptions per session and namespace.
pub(crate) const SUBSCRIPTIONS_MAX_DEFAULT: usize = 128;
/// How many times per minute a session may replace all its subscriptions with unopened channels.
pub(crate) const OPENS_PER_SUBSCRIPTION: usize = 4;
/// Default memory limit for all histories on a node.
pub(crate) const HISTORIES_LEN_MAX_DEFAULT: usize = 256 << 20;
/// Calls that can queue for one channel. After a gate crashes, its clients all resubscribe at once.
pub(crate) const MAILBOX_LEN: usize = 16_384;
/// Idle timeout of a channel without members, unless it has the only copy of some items.
pub(crate) const IDLE: Duration = Duration::from_secs(30);
/// Save interval for changes that no caller waits for, and the delay after a failed save.
pub(crate) const SAVE_EVERY: Duration = Duration::from_secs(5);
/// Delay after a burst until members are sent the position, which reveals whether the last item was lost.
pub(crate) const POSITION_DELAY: Duration = Duration::from_secs(5);
/// How long running permission checks can see a removal. It exceeds the default call timeout.
pub(crate) const REMOVAL_TIME: Duration = Duration::from_secs(60);
/// Clock skew between a token's issuer and a node. `dunlin-jwt` has the same default.
pub(crate) const LEEWAY_DEFAULT: Duration = Duration::from_secs(10);
/// In this many seconds, a node forgets one second of the lead of a token issuer's clock. So little is lost
/// between two tokens, and a corrected lead of 10 s is gone within three hours.
pub(crate) const ISSUER_LEAD_DECAY: u64 = 1_000;
/// How long a channel skips the store after a failed read, so that its queued calls fail together.
pub(crate) const STORE_PAUSE: Duration = Duration::from_secs(1);
/// How long a channel can't read its store before it counts as stalled. It exceeds [`STORE_TIMEOUT`].
pub(crate) const STALL_TIME: Duration = Duration::from_secs(3);
/// How long a channel stays blocked after a poll has listed it. A poll lists none while another node works
/// on the store's queue.
pub(crate) const BLOCK_TIME: Duration = Duration::from_secs(2);
/// Extra delay before a stall is announced, so that accepted `subscribe` calls can finish first.
pub(crate) const STALL_NOTICE_DELAY: Duration = Duration::from_millis(500);
/// How long a publisher waits for the channel to accept a stored item. After that, the next poll delivers it.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_millis(250);
/// Pages that a channel reads from the store to catch up with a subscriber who is ahead of it.
pub(crate) const CATCH_UP_PAGES_MAX: usize = 8;
/// Pages to read backward for a subscriber's `last` items. Beyond that, the history is reported as cut.
pub(crate) const LAST_PAGES_MAX: usize = 100;
/// Channels per node that catch up concurrently: one for each store connection.
pub(crate) const CATCH_UPS_MAX: usize = 8;
/// Channels per store call for positions, which comes to a few hundred kilobytes of names.
pub(crate) const POSITIONS_MAX: usize = 5_000;
/// Time budget per poll for starting catch-up reads.
pub(crate) const CATCH_UP_TIME: Duration = Duration::from_millis(100);
/// How often a channel checks whether it was superseded, and tries to notify the newer instance.
pub(crate) const DOUBT_CHECK: Duration = Duration::from_millis(500);
/// Attempts to notify it: enough for a returning node to reconnect its links.
pub(crate) const OUTDATE_ATTEMPTS_MAX: usize = 10;
/// Presence changes that a possibly superseded channel buffers. Beyond that, it reports them anyway.
pub(crate) const BUFFERED_CHANGES_MAX: usize = 100_000;
/// How long a removal waits for all nodes. It fails after that, and can be retried.
pub(crate) const CONFIRM_TIME: Duration = Duration::from_secs(6);
/// Timeout for one attempt to reach all nodes.
pub(crate) const CONFIRM_ATTEMPT_TIME: Duration = Duration::from_secs(1);
/// Delay between those attempts.
pub(crate) const CONFIRM_PAUSE: Duration = Duration::from_millis(200);
/// Concurrent permission rechecks per node, so that the application has capacity left for other work.
pub(crate) const RECHECKS_MAX: usize = 16;
/// Timeout for a recheck, which can delay the channel's next items.
pub(crate) const RECHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Size of a client's `data` that is kept for rechecks: enough for a token.
pub(crate) const KEPT_DATA_LEN_MAX: usize = 4 << 10;
/// Channels without items or members that stay open per namespace and node, so that their positions remain
/// valid. A graceful shutdown moves this many in about 4 s.
pub(crate) const QUIET_CHANNELS_MAX: usize = 50_000;
/// Positions per erasure notice, so that the notice stays below the item size limit.
pub(crate) const ERASED_COUNT_MAX: usize = 1_000;
/// Except on a node that returns from an absence, a logged erasure spares the items of its last seconds. They
/// were erased directly, or are later ones from a node whose clock is behind.
pub(crate) const ERASURE_SKEW: Duration = Duration::from_secs(2);
/// Channels that a node erases from concurrently.
pub(crate) const ERASURES_MAX: usize = 4;
/// Channels that one call publishes to or removes from concurrently: one store batch.
pub(crate) const PUBLISHES_MAX: usize = 256;
/// Time budget per tick for fetching queued commands.
pub(crate) const ORDERS_TIME: Duration = Duration::from_secs(2);
/// An open channel whose last item is this old asks the store to keep it. Stores forget after 30 days.
pub(crate) const KEEP_AGE: Duration = Duration::from_secs(20 * 24 * 60 * 60);
/// How long a not yet created channel's start position is valid. No later item can be forgotten that soon.
pub(crate) const START_AGE_MAX: Duration = Duration::from_secs(29 * 24 * 60 * 60);
/// How long a channel stays in the node's failure list.
pub(crate) const FAILURE_TIME: Duration = Duration::from_secs(60);
pub(crate) const FAILURES_MAX: usize = 100;
/// How long presence lists a user whose broken connection left a bookmark. pusher-js reconnects after 1 s.
pub(crate) const RECONNECT_TIME: Duration = Duration::from_secs(3);

/// How long a channel keeps a lost client's trace. The channel stays open for that long.
pub(crate) const TRACE_TIME: Duration = Duration::from_secs(5 * 60);
/// How long before its old subscription ends a client may have reconnected. By default, a gate closes a
/// silent connection after 75 s.
pub(crate) const SUCCESSOR_TIME: Duration = Duration::from_secs(2 * 60);
/// A connection that breaks this soon after a reset counts as a page reload.
pub(crate) const RELOAD_TIME: Duration = Duration::from_secs(10);
/// Marks with their own trace entry. With the shared entries, they fill a quarter of a serialized channel.
pub(crate) const TRACED_MARKS_MAX: usize = 10_000;
/// Entries that all other marks share, so that an overflow causes extra resets instead of silent losses.
pub(crate) const SHARED_TRACES: u64 = 1_024;
/// Serialized size of one mark's traces.
pub(crate) const PACKED_TRACE_LEN: usize = 96;
/// How long a channel keeps a bookmark. pusher-js waits 15 s after a refused connection.
pub(crate) const BOOKMARK_TIME: Duration = Duration::from_secs(30);
