//! The response to a probe: `{"OK":true,"Now":"2026-11-20T11:39:15.543386706Z"}` and a line break.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::limits::PROBE_RESPONSE_LEN_MAX;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// A member's response to a probe. See section "Probing".
///
/// ```
/// use std::time::{Duration, SystemTime};
///
/// use dunlin_rafthttp::ProbeResponse;
///
/// let now = SystemTime::UNIX_EPOCH + Duration::from_millis(1_500);
/// let response = ProbeResponse { is_ok: true, now };
/// assert_eq!(response.encode()?, "{\"OK\":true,\"Now\":\"1970-01-01T00:00:01.5Z\"}\n");
/// let in_tokyo = br#"{"OK":true,"Now":"1970-01-01T09:00:01.5+09:00"}"#;
/// assert_eq!(ProbeResponse::decode(in_tokyo)?, response);
/// # Ok::<(), dunlin_rafthttp::ProbeResponseError>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProbeResponse {
    /// Whether the member is healthy.
    pub is_ok: bool,
    /// The member's wall-clock time.
    pub now: SystemTime,
}

/// Why a probe response cannot be decoded or encoded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProbeResponseError {
    /// The response is longer than [`PROBE_RESPONSE_LEN_MAX`], and was not decoded.
    #[error("probe response of {response_len} bytes is over the limit of {PROBE_RESPONSE_LEN_MAX}")]
    TooLong {
        /// Length of the response in bytes.
        response_len: usize,
    },
    /// The response is not the expected JSON.
    #[error("malformed probe response")]
    Json {
        /// The underlying error.
        source: serde_json::Error,
    },
    /// The time is not a valid RFC 3339 timestamp.
    #[error("malformed time in a probe response")]
    Time {
        /// The underlying error.
        source: time::error::Parse,
    },
    /// The time cannot be represented.
    #[error("the clock is outside of the years 0 to 9999")]
    Clock,
}

#[derive(Serialize, Deserialize)]
struct Fields {
    #[serde(rename = "OK", default)]
    ok: bool,
    #[serde(rename = "Now")]
    now: String,
}

impl ProbeResponse {
    /// Encodes the response, with the time in UTC.
    ///
    /// # Errors
    ///
    /// Returns [`ProbeResponseError::Clock`] for a time before the year 0 or after the year 9999.
    pub fn encode(&self) -> Result<String, ProbeResponseError> {
        let nanos = match self.now.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(since) => i128::try_from(since.as_nanos()),
            Err(until) => i128::try_from(until.duration().as_nanos()).map(|nanos| -nanos),
        };
        let nanos = nanos.map_err(|_| ProbeResponseError::Clock)?;
        let now = OffsetDateTime::from_unix_timestamp_nanos(nanos).map_err(|_| ProbeResponseError::Clock)?;
        let now = now.format(&Rfc3339).map_err(|_| ProbeResponseError::Clock)?;
        let fields = Fields { ok: self.is_ok, now };
        let mut response =
            serde_json::to_string(&fields).map_err(|source| ProbeResponseError::Json { source })?;
        response.push('\n');
        Ok(response)
    }

    /// Decodes a response. The timestamp may have any UTC offset and fractional seconds.
    ///
    /// # Errors
    ///
    /// Returns [`ProbeResponseError`] if the response is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProbeResponseError> {
        let response_len = bytes.len();
        if response_len > PROBE_RESPONSE_LEN_MAX {
            return Err(ProbeResponseError::TooLong { response_len });
        }
        let Fields { ok, now } =
            serde_json::from_slice(bytes).map_err(|source| ProbeResponseError::Json { source })?;
        let now =
            OffsetDateTime::parse(&now, &Rfc3339).map_err(|source| ProbeResponseError::Time { source })?;
        Ok(Self { is_ok: ok, now: system_time(now).ok_or(ProbeResponseError::Clock)? })
    }
}

/// Converts a time, if the local clock can represent it.
fn system_time(time: OffsetDateTime) -> Option<SystemTime> {
    let nanos = time.unix_timestamp_nanos();
    let distance = nanos.unsigned_abs();
    let seconds = u64::try_from(distance / NANOS_PER_SECOND).ok()?;
    let distance = Duration::new(seconds, u32::try_from(distance % NANOS_PER_SECOND).ok()?);
    if nanos < 0 {
        SystemTime::UNIX_EPOCH.checked_sub(distance)
    } else {
        SystemTime::UNIX_EPOCH.checked_add(distance)
    }
}
