//! This crate's limits, each with its rationale. Key and value limits are in `dunlin-registry`.

use std::time::Duration;

/// Default request timeout. Matches the built-in registry client's.
pub(crate) const REQUEST_TIMEOUT: Duration = dunlin_registry::limits::REQUEST_TIMEOUT;

/// Connection timeout. Short, because members are usually on the same network and there are others to try.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Pause after a round in which no member could serve a request.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// Maximum number of logins per request. Members accept a fresh token unless something is wrong with the
/// cluster, and each login costs them a slow hash.
pub(crate) const LOGINS_MAX: u32 = 3;

/// Login timeout. A login continues after its request times out, because an overloaded member can take many
/// seconds to hash the password.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a request waits for a login before it tries a second one. Hashing normally takes a tenth of this,
/// and a renewal has over three seconds before the default lease expires.
pub(crate) const LOGIN_HEDGE_DELAY: Duration = Duration::from_secs(1);

/// Interval between health checks of a member that serves watches. Each costs one read.
pub(crate) const HEALTH_INTERVAL: Duration = Duration::from_secs(1);

/// How long a health check waits for its member before it also asks the others.
pub(crate) const HEALTH_HEDGE_DELAY: Duration = Duration::from_millis(500);

/// Health check timeout. Outlasts an election with etcd's defaults, during which no member responds.
pub(crate) const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);

/// Keepalive probe interval for idle connections. etcd closes connections that are probed more often than
/// every 5 seconds.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// How long to wait for a probe's response.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a received message, in bytes. Fits the registry's largest range, with headroom for one
/// that is larger than requested.
pub(crate) const MESSAGE_LEN_MAX: usize = 16 * 1024 * 1024;

/// The servers' default request size limit in bytes (`--max-request-bytes`), which they enforce themselves.
pub(crate) const REQUEST_LEN_MAX: usize = 1536 * 1024;

/// Key limits to try for a read, stepping down whenever the response is too large. The smallest always fits,
/// since no value is larger than a request.
pub(crate) const RANGE_STEPS: [u64; 3] = [dunlin_registry::limits::RANGE_ENTRIES_MAX as u64, 128, 8];
