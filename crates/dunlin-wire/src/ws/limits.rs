//! The WebSocket codec's limits and their rationale.

use crate::limits::{PACKET_BODY_LEN_MAX, PACKET_HEADER_LEN};

/// Maximum payload length of a Ping, Pong or Close frame, set by RFC 6455.
pub(crate) const CONTROL_LEN_MAX: usize = 125;

/// Maximum length of the reason in a Close frame: its payload starts with a status code of two bytes.
pub(crate) const CLOSE_REASON_LEN_MAX: usize = CONTROL_LEN_MAX - 2;

/// Maximum length of a frame header: two bytes, an extended length of eight, and a masking key of four.
pub(crate) const FRAME_HEADER_LEN_MAX: usize = 14;

/// Maximum length of an HTTP head. Browsers send about 1 KiB, and applications on the same host add login
/// cookies of up to 4 KiB each.
pub const HEAD_LEN_MAX: usize = 32 * 1024;

/// Maximum number of headers in an HTTP head. Browsers send about fifteen, and a content delivery network can
/// add dozens. They are parsed into an array on the stack.
pub const HEADER_COUNT_MAX: usize = 100;

/// The limits that a [`WsDecoder`](super::WsDecoder) enforces on its peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WsLimits {
    /// Maximum payload length of a data message across all fragments. Defaults to the largest packet, since a
    /// message contains one packet. Payloads are not buffered, so this guards against endless messages rather
    /// than bounding memory.
    pub message_len_max: u64,
    /// Maximum number of fragments per data message. Defaults to 4,096: the largest message in 4 KiB
    /// fragments. This guards against endless empty fragments.
    pub fragments_max: u32,
    /// Maximum number of Pings and Pongs between the ends of two data messages. Defaults to 256: one per
    /// second for over four minutes, whereas the protocol on top sends a heartbeat at least every minute.
    /// This guards against ping floods, since every ping needs a response.
    pub control_frames_max: u32,
}

impl WsLimits {
    /// The default limits as a constant.
    pub const DEFAULT: Self = Self {
        message_len_max: (PACKET_HEADER_LEN + PACKET_BODY_LEN_MAX) as u64,
        fragments_max: 4096,
        control_frames_max: 256,
    };
}

impl Default for WsLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}
