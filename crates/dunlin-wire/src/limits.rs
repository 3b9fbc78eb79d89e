//! This crate's limits and their rationale.

/// Length of a packet header: one byte of kind, three of body length.
pub const PACKET_HEADER_LEN: usize = 4;

/// Maximum length of a packet body, because the length is a 24-bit number.
pub const PACKET_BODY_LEN_MAX: usize = (1 << 24) - 1;

/// A server's default limit for incoming packet bodies, as in nano. pomelo and pitaya servers accept up to
/// [`PACKET_BODY_LEN_MAX`], so clients written for them may send more.
pub const PACKET_BODY_LEN_IN_DEFAULT: usize = 64 * 1024;

/// The initial buffer size for a body that spans several reads. The buffer grows as bytes arrive.
pub(crate) const PARTIAL_BODY_LEN_START: usize = 64;

/// Maximum length of a route name, because the length is one byte.
pub const ROUTE_LEN_MAX: usize = 255;

/// A server's default limit for decompressed payloads: four times the packet limit, which game and chat JSON
/// rarely exceeds.
pub const INFLATED_LEN_MAX_DEFAULT: usize = 4 * PACKET_BODY_LEN_IN_DEFAULT;

/// Shorter payloads are not compressed: the overhead of a zlib stream is more than it saves.
pub(crate) const DEFLATE_LEN_MIN: usize = 64;

/// Maximum length of a kick reason in bytes, both sent and received. It is a sentence for a player; longer
/// ones are truncated.
pub const KICK_REASON_LEN_MAX: usize = 1024;

/// Largest request ID that the client uses. Clients and servers in JavaScript use signed 32-bit numbers.
pub(crate) const REQUEST_ID_MAX: u64 = (1 << 31) - 1;

/// Default limit for in-flight requests, so that a stalled server cannot exhaust the client's memory.
pub(crate) const IN_FLIGHT_MAX_DEFAULT: usize = 1024;

/// Default limit for bytes that a client has encoded but not yet passed to its socket.
pub(crate) const UNSENT_LEN_MAX_DEFAULT: usize = 4 * 1024 * 1024;

/// A client's default timeout for the handshake and for each request.
pub(crate) const CLIENT_TIMEOUT_MS_DEFAULT: u64 = 10_000;
