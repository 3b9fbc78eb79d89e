//! Every limit of a mounted web app, with its reason. The gate limits heads, and the number of requests.

use std::time::Duration;

/// The default for a request's body, as at Cloudflare. Body parsers have their own, smaller limits.
pub(super) const BODY_LEN_MAX: u64 = 100 << 20;
/// The default time without progress, as in nginx.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// How long an event stream may be silent. Only a write shows that its client has vanished.
pub(super) const SILENT_STREAM_TIME: Duration = Duration::from_mins(15);
/// How often a connection checks its deadlines. One timer per connection costs less than several per request.
pub(super) const TICK: Duration = Duration::from_secs(1);
/// How long a request waits for the next process. Most projects load within a second or two.
pub(super) const RESTART_TIME: Duration = Duration::from_secs(10);
/// How long a replaced process may finish its requests. Meanwhile, it takes memory from its successor.
pub(super) const REPLACED_TIME: Duration = Duration::from_secs(30);
/// The time without progress in a tainted process, where an interruption may have dropped the request's work.
pub(super) const TAINTED_TIME: Duration = Duration::from_secs(5);
/// A stopping server's rooms wait for running requests for this fraction of `stop_timeout`. By default, that
/// leaves them as long again to save before `docker stop` kills the process.
pub(super) const LAST_REQUESTS_DIVISOR: u32 = 4;
/// How often a process is looked for while none can start.
pub(super) const RETRY_TIME: Duration = Duration::from_millis(100);
/// What hyper buffers of a request or a response. It holds the longest head that the gate accepts.
pub(super) const BUFFER_LEN_MAX: usize = 64 << 10;
