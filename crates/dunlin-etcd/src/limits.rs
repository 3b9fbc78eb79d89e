//! Every bound of this crate, each with its reason. Limits of keys and values are in `dunlin-registry`.

use std::time::Duration;

/// Default timeout of a request, the same as that of the registry's own client.
pub const REQUEST_TIMEOUT: Duration = dunlin_registry::limits::REQUEST_TIMEOUT;

/// How long a connection may take: members are usually in the same network, and there are others.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Pause after a round in which no member could serve a request.
pub const PAUSE: Duration = Duration::from_millis(100);

/// Logins for one request. Members accept the token of a new login unless something is wrong with the cluster, and each login costs them the time of a slow
/// hash.
pub const LOGINS_MAX: u32 = 3;

/// Timeout of a login. It continues after its request has timed out, because an overloaded member can take
/// many seconds to hash the password.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a request waits for a login before it tries a second one. Hashing normally takes a tenth of this,
/// and a renewal has over three seconds before the default lease expires.
pub(crate) const LOGIN_HEDGE_DELAY: Duration = Duration::from_secs(1);

/// Interval between health checks of a member that serves watches. Each costs one read.
pub(crate) const HEALTH_INTERVAL: Duration = Duration::from_secs(1);

/// How long a health check waits for its member before it also asks the others.
pub(crate) const HEALTH_HEDGE_DELAY: Duration = Duration::from_millis(500);

/// Timeout of a health check. It outlasts an election with etcd's defaults, during which no member responds.
pub(crate) const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval of probes on an idle connection. etcd closes connections that are probed more often than every 5 seconds.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// How long the answer to a probe may take.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes of a received message: the largest range of the registry, with room for a range that is longer than requested.
pub const MESSAGE_LEN_MAX: usize = 16 * 1024 * 1024;

/// Bytes of a request that servers accept by default (`--max-request-bytes`). The servers check this limit.
pub const REQUEST_LEN_MAX: usize = 1536 * 1024;

/// Largest number of keys in a read. If the response is too long, the next smaller number is tried. With the smallest one, every response fits, since no
/// value is longer than a request.
pub const RANGE_STEPS: [u64; 3] = [dunlin_registry::limits::RANGE_ENTRIES_MAX as u64, 128, 8];
