//! Limits and times of synchronized state, with their reasons.

/// Maximum number of lists and objects inside each other in one part. Encoders and decoders are recursive.
pub const DEPTH_MAX: usize = 64;

/// Maximum length of a push that a room sends: half of a default send queue.
pub const PUSH_LEN_MAX: usize = 512 * 1024;

/// Maximum of [`Encoded::byte_len`](super::Encoded::byte_len), for one part and for all parts of a member. It is higher than [`PUSH_LEN_MAX`]
/// because it counts the name of a field each time, while a push spells it once.
pub const ENCODED_LEN_MAX: usize = 8 * PUSH_LEN_MAX;

/// Maximum size of a client's state: 1 for each value, plus the lengths of texts, keys and names of parts. It ends growth by patches. A state
/// within [`ENCODED_LEN_MAX`] is always below it.
pub const STATE_SIZE_MAX: usize = 2 * ENCODED_LEN_MAX;

/// Maximum length of a name that a push repeats by its number. So a short push cannot stand for a large value.
pub const REPEATED_NAME_LEN_MAX: usize = 64;

/// Minimum time between two acknowledgements, unless [`ACK_LEN`] is reached.
pub const ACK_INTERVAL_MS: u64 = 500;

/// Unacknowledged bytes after which a client acknowledges at once: a quarter of what a room sends ahead.
pub const ACK_LEN: usize = 32 * 1024;

/// Minimum time between two calls of `$sync`. A room sends a member at most one snapshot a second.
pub(super) const SYNC_INTERVAL_MS: u64 = 1000;

/// Time without a snapshot after which a client calls `$sync` again. It doubles, because a long snapshot may be on a slow link.
pub(super) const SYNC_RETRY_MS_MIN: u64 = 3000;

/// Maximum of that time.
pub(super) const SYNC_RETRY_MS_MAX: u64 = 30_000;
