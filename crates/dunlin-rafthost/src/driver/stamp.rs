//! Adds the leader's time to a command.
//!
//! Protobuf lets a field be appended to an encoded message, so the command needn't be decoded.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;

/// The key of field 14 as a `fixed64`.
const TIME_KEY: u8 = (14 << 3) | 1;

/// Appends the time, if there is one. An empty entry stays empty, because it is no command.
pub(super) fn stamped(command: Bytes, time: Option<SystemTime>) -> Bytes {
    let Some(time) = time.filter(|_| !command.is_empty()) else { return command };
    let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    let micros = u64::try_from(micros).unwrap_or(u64::MAX);
    [&command[..], &[TIME_KEY], &micros.to_le_bytes()].concat().into()
}
