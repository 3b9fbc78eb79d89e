//! Logs panics with their message and location. The standard library would write them as plain text, on the
//! thread that panicked.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::panic::{PanicHookInfo, set_hook, take_hook};
use std::time::Duration;

use serde_json::Value;

use super::line::{Content, escaped};
use super::{Direct, SharedRateLimits};

/// The log target for panics, in place of a module name.
const TARGET: &str = "panic";

/// Timeout for flushing a panic's line, since the process may abort right afterward. A healthy consumer takes
/// microseconds.
const WRITE_TIME_MAX: Duration = Duration::from_millis(20);

/// Installs a hook that logs panics regardless of the log level. Any hook that the program installed is still
/// called.
pub(super) fn log(log: Direct) {
    let current = take_hook();
    let standard = take_hook();
    let own = if is_same(&*current, &*standard) { None } else { Some(current) };
    let limits = SharedRateLimits::new();
    set_hook(Box::new(move |panic| {
        if let Some(own) = &own {
            own(panic);
        }
        write(&log, &limits, panic);
    }));
}

type Hook = dyn Fn(&PanicHookInfo<'_>) + Send + Sync;

/// Whether two non-capturing hooks are the same function. On a false negative, the default hook prints its
/// message too.
fn is_same(one: &Hook, other: &Hook) -> bool {
    std::ptr::eq(one, other)
}

fn write(log: &Direct, limits: &SharedRateLimits<u64>, panic: &PanicHookInfo<'_>) {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(panic.location());
    let (suppressed, is_admitted) = limits.check(hash);
    for suppressed in suppressed {
        log.error(TARGET, Content::suppressed(suppressed.lines, None));
    }
    if !is_admitted {
        return;
    }
    log.error(TARGET, content(panic));
    // Captured only if `RUST_BACKTRACE` is set.
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        log.whole_error(TARGET, format!("panic backtrace\n{backtrace}"));
    }
    log.queue.flush(WRITE_TIME_MAX);
}

fn content(panic: &PanicHookInfo<'_>) -> Content {
    let thread = std::thread::current();
    let mut fields: Vec<(&str, Value)> = vec![("thread", thread.name().unwrap_or("unnamed").into())];
    fields.extend(panic.location().map(|location| ("location", location.to_string().into())));
    let payload = panic.payload();
    let message = payload.downcast_ref::<&str>().copied();
    let message = message.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    Content { message: escaped(format_args!("{}", message.unwrap_or("a panic without a message"))), fields }
}
