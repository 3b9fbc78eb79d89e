//! All limits of the client, with their reasons.

use std::time::Duration;

use crate::reconnect::Reconnect;

/// Capacity of the connection task's command queue. When it is full, each caller waits until its own
/// deadline.
pub(crate) const COMMAND_QUEUE_DEFAULT: usize = 256;

/// Capacity of a subscription's push queue: a gate's whole send queue, which can arrive at once. A queue only
/// allocates what it uses. Excess pushes are dropped and counted.
pub(crate) const PUSH_QUEUE_DEFAULT: usize = 16_384;

/// Default request timeout.
pub(crate) const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Default timeout for connecting, from the name lookup to the server's handshake.
pub(crate) const CONNECT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Longer timeouts are clamped to this value, which the clock can represent.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Delay before the next address of a server is tried in parallel. RFC 8305 recommends this value.
pub(crate) const ADDRESS_DELAY: Duration = Duration::from_millis(250);

/// A timer that fires later than this indicates that the program was paused.
pub(crate) const LATE: Duration = Duration::from_millis(20);

/// Grace period for reading data that arrived while the process was paused. Long enough for thousands of
/// clients to catch up, and short enough for a server waiting for a heartbeat.
pub(crate) const CATCH_UP: Duration = Duration::from_millis(100);

/// Interval between the heartbeats of a check. A gate may ignore a heartbeat that arrives within a second
/// after its own.
pub(crate) const CHECK_BEAT: Duration = Duration::from_millis(1100);

/// How long a gate has to send anything after a request times out on a silent connection.
pub(crate) const PROBE_TIME: Duration = Duration::from_secs(5);

/// How long a load balancer may keep routing a moving client back to the draining gate.
pub(crate) const MOVE_TIME: Duration = Duration::from_secs(3);

/// How long after an attempt's timeout a stalled gate may still act on its handshake.
pub(crate) const LATE_HANDSHAKE_TIME: Duration = Duration::from_secs(60);

/// Maximum reconnect delay during that period.
pub(crate) const MOVE_DELAY_MAX: Duration = Duration::from_millis(200);

/// Longest random delay before a series of probes for a room's gate. It spreads the members of a moved room.
pub(crate) const SEARCH_START_MAX: Duration = Duration::from_secs(1);

/// Shortest delay between two probes.
pub(crate) const SEARCH_GAP_MIN: Duration = Duration::from_millis(50);

/// Longest delay between two probes. It varies, so that clients do not fall in step with round robin.
pub(crate) const SEARCH_GAP_MAX: Duration = Duration::from_millis(150);

/// Timeout of a probe, for a server that never sends its ID.
pub(crate) const SEARCH_PROBE_TIME: Duration = Duration::from_secs(2);

/// This many probes in a row at one gate indicate a sticky balancer.
pub(crate) const SEARCH_STREAK_MAX: u32 = 8;

/// Initial backoff after a failed search or switch. Doubling keeps a client under 50 probes an hour.
pub(crate) const SEARCH_PAUSE_MIN: Duration = Duration::from_secs(60);

/// Initial backoff after a veto, which costs only a request and is often transient.
pub(crate) const VETO_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The backoff doubles up to this limit.
pub(crate) const SEARCH_PAUSE_MAX: Duration = Duration::from_secs(64 * 60);

/// A switch to a room's gate is reported as a lost connection when it lasts this long.
pub(crate) const SWITCH_QUIET_TIME: Duration = Duration::from_secs(1);

/// Maximum number of concurrent connection checks. Additional checks are queued.
pub(crate) const CHECKS_MAX: usize = 16;

/// Timeout for closing a connection: long enough for a distant server to respond, and short enough for a user
/// waiting for the program to exit.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Backoff for `stay` after transient errors. A cluster needs a few seconds before it can reopen a lost
/// node's room.
pub(crate) const STAY_PAUSES: Reconnect =
    Reconnect::full_jitter(Duration::from_millis(500), Duration::from_secs(10));

/// How long `stay` keeps its backoff short during a failover, so a match resumes as soon as possible.
pub(crate) const FAILOVER_TIME: Duration = Duration::from_secs(4);

/// Maximum backoff during that period.
pub(crate) const FAILOVER_PAUSE_MAX: Duration = Duration::from_millis(400);

/// `stay` reports transient errors once they persist this long, which is longer than a cluster takes to
/// replace a node.
pub(crate) const STAY_REPORT_AFTER: Duration = Duration::from_secs(10);

/// How long other calls wait for `stay` calls in a new session. This only elapses if a `stay` is still
/// waiting for a previous response.
pub(crate) const STAY_FIRST_WAIT: Duration = Duration::from_millis(100);

/// Cap on the retry delay of a rejected login, so a bad value can't lock a client out permanently.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// Minimum interval between rejoins caused by a rejected `$sync`, so a wrong route can't trigger a flood of
/// calls.
pub(crate) const SYNC_ENTER_PAUSE: Duration = Duration::from_secs(10);

/// First wait for a snapshot that has to confirm a live value. It doubles with each retry of `$sync`.
pub(crate) const CONFIRM_WAIT_MIN: Duration = Duration::from_secs(3);

/// Longest such wait.
pub(crate) const CONFIRM_WAIT_MAX: Duration = Duration::from_secs(30);

/// A device is assumed to have slept if its wall clock gains this much on its monotonic clock.
pub(crate) const SLEEP_MIN: Duration = Duration::from_millis(500);

/// A login is renewed at most this long before it expires.
pub(crate) const RENEW_AHEAD: Duration = Duration::from_secs(120);

/// Two reports of one login's expiry differ by less than this, even if a busy gate delays one.
pub(crate) const EXPIRY_SKEW: Duration = Duration::from_secs(5);

/// Minimum pause before an attempt to renew a login.
pub(crate) const RENEW_PAUSE_MIN: Duration = Duration::from_millis(250);

/// Default maximum read size: a few hundred small pushes.
pub(crate) const READ_LEN_DEFAULT: usize = 16 * 1024;

/// Initial size of the read buffer, which grows when reads fill it. Most clients never need more.
pub(crate) const READ_LEN_FIRST: usize = 1024;

/// High-water mark for buffered output. Above it, the client stops sending messages and responding to pings.
pub(crate) const OUTPUT_LEN_HIGH: usize = 64 * 1024;

/// A larger write buffer is freed when it is empty.
pub(crate) const OUTPUT_LEN_KEPT: usize = 64 * 1024;

/// Maximum length of the message taken from an error body that is not JSON, in characters.
pub(crate) const ERROR_TEXT_LEN_MAX: usize = 256;

/// How many of its previous rooms a client recognizes late snapshots from.
pub(crate) const RECENT_ROOMS_MAX: usize = 16;

/// How long a request waits for its room's handle to be live. A cluster replaces a lost node sooner.
pub(crate) const LIVE_WAIT_MAX: Duration = Duration::from_secs(15);

/// The pause between such a request's attempts.
pub(crate) const LIVE_RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a call of `when_live` that nothing polls holds up later ones.
pub(crate) const LIVE_SILENCE_MAX: Duration = Duration::from_millis(500);

/// The wait after a token was rejected as older than a recheck. Tokens count whole seconds.
pub(crate) const STALE_TOKEN_DELAY: Duration = Duration::from_secs(1);

/// How many calls can wait for a handler to log in a new session. Further ones fail.
pub(crate) const HELD_CALLS_MAX: usize = 4096;
