//! Limits of the admin port.

use std::time::Duration;

/// Maximum number of connections. A page needs three, Prometheus one.
pub(crate) const CONNECTIONS_MAX: usize = 64;

/// Maximum request body length. A body holds only a few short parameters.
pub(crate) const BODY_LEN_MAX: usize = 16 * 1024;

/// Maximum length of a response that a local client reads: enough to list a million rooms.
pub(crate) const RESPONSE_LEN_MAX: usize = 256 * 1024 * 1024;

/// Minimum length of a token in characters.
pub(crate) const TOKEN_LEN_MIN: usize = 16;

/// Maximum number of retained events.
pub(crate) const EVENTS_MAX: usize = 200;

/// Maximum length of an event's text, in bytes.
pub(crate) const EVENT_TEXT_LEN_MAX: usize = 512;

/// Interval at which nodes are observed and pages updated.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout for a shard's reply. A node that exceeds it is not ready.
pub(crate) const ECHO_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for requests to other nodes.
pub(crate) const OTHER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a node without links must miss every poll to be considered dead.
pub(crate) const MISSING_TIME_MIN: Duration = Duration::from_secs(3);

/// Maximum age at which a slow node's last report is still shown.
pub(crate) const REPORT_AGE_MAX: Duration = Duration::from_secs(30);

/// Seconds until a missing link is shown as a fault. A starting node establishes its links faster than this.
pub(crate) const OUTAGE_SECS_MIN: u64 = 5;

/// Maximum length of another node's response.
pub(crate) const OTHER_LEN_MAX: usize = 4 << 20;

/// Maximum number of concurrent requests to other nodes.
pub(crate) const OTHERS_AT_ONCE_MAX: usize = 32;

/// Maximum number of sessions in a result.
pub(crate) const SESSIONS_MAX: usize = 50;

/// Maximum number of channels, or of rooms per service, in a result.
pub(crate) const ROOMS_MAX: usize = 50;

/// Maximum number of channel items in a result.
pub(crate) const ITEMS_MAX: usize = 50;

/// How many of a node's largest groups are shown and measured.
pub(crate) const GROUPS_MAX: usize = 50;

/// Maximum number of keys scanned for leases.
pub(crate) const LEASED_KEYS_MAX: u64 = 500;

/// Maximum number of cached voter node names.
pub(crate) const VOTER_NAMES_MAX: usize = 100;

/// Histogram buckets in seconds, ranging from handlers that return immediately to those that time out.
pub(crate) const SECONDS: [f64; 17] = [
    0.000_01, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];
/// Failing rooms in a node's report. `dunlin rooms --failing` lists all.
pub(crate) const FAILING_ROOMS_MAX: usize = 100;
