//! Process logging to stderr, as text or JSON, with line length and rate limits and a reloadable level.
//!
//! - Pure: `line.rs` formats lines, `rate.rs` limits their rate, `level.rs` parses levels, `backlog.rs` is
//!   the queue of lines.
//! - `writer.rs` has the thread that writes them, `panics.rs` logs panics, `traces.rs` sends traces to a
//!   collector, and `observer.rs` sends errors to the playground.
//!
//! Invariants: logging never blocks on the log's consumer. Every audit line is either written or counted in a
//! report. In JSON format, every line is an object, including panics and fatal errors.

mod backlog;
mod level;
mod line;
#[cfg(all(feature = "dev", feature = "scripts"))]
mod observer;
mod panics;
mod rate;
#[cfg(feature = "otel")]
mod traces;
mod writer;

use std::fmt::{self, Write as _};
use std::hash::{Hash, Hasher};
use std::io::{self, IsTerminal, stderr};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use dunlin_net::PatientWriter;
use parking_lot::Mutex;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::{SubscriberInitExt as _, TryInitError};
use tracing_subscriber::{EnvFilter, Layer as _, Registry, reload};

pub(crate) use self::level::{LevelError, check_level, from_environment, of_node};
use self::level::{filter, level_of};
pub(crate) use self::line::Format;
pub use self::line::escaped;
use self::line::{Content, Line, Style};
#[cfg(all(feature = "dev", feature = "scripts"))]
pub(crate) use self::observer::observe_errors;
use self::rate::{RateLimits, Suppressed};
use self::writer::{EventQueue, PAUSE, Queue};

/// The target of lines about the process and its log.
const TARGET: &str = env!("CARGO_CRATE_NAME");

/// The target of the audit log, which has no rate limit and is written at every level.
const AUDIT: &str = "dunlin::audit";

/// The target of a script's `console`. As under plain Node, it has no rate limit.
const CONSOLE: &str = "dunlin_scripts::console";

/// The target whose errors name lost rooms. They have no rate limit, because operators need every key.
const ROOM_REPORTS: &str = "dunlin::room::actor::reports";

/// Timeout for flushing queued lines at exit.
const LAST_LINES_TIME_MAX: Duration = Duration::from_secs(1);

/// An error initializing or reconfiguring logging.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogError {
    /// The level is invalid.
    #[error(transparent)]
    Level(#[from] LevelError),
    /// Logging is already initialized.
    #[error("logging is already initialized in this process")]
    AlreadyStarted(#[from] TryInitError),
    /// The writer thread can't be spawned.
    #[error("cannot start the log writer thread")]
    Thread(#[source] io::Error),
    /// Traces cannot be sent.
    #[cfg(feature = "otel")]
    #[error("cannot send traces to {collector}")]
    Traces {
        /// URL of the collector.
        collector: String,
        /// The cause.
        source: opentelemetry_otlp::ExporterBuildError,
    },
    /// The collector's CA certificate file is unusable.
    #[cfg(feature = "otel")]
    #[error("cannot load the trace collector's CA certificate")]
    Authority(#[from] dunlin_files::FileError),
    /// Logging has shut down.
    #[error("logging has shut down")]
    Ended(#[from] reload::Error),
}

/// Controls the log while the process runs.
#[derive(Debug, Clone)]
pub(crate) struct LogHandle {
    filter: reload::Handle<EnvFilter, Registry>,
    direct: Direct,
    #[cfg(feature = "otel")]
    traces: Option<traces::Traces>,
}

impl LogHandle {
    /// Sets the log level, in `RUST_LOG` syntax.
    ///
    /// # Errors
    ///
    /// Returns [`LogError`] and keeps the current level if the new one is invalid.
    pub(crate) fn set_level(&self, level: &str) -> Result<(), LogError> {
        Ok(self.filter.reload(filter(level)?)?)
    }

    /// The current log level, in `RUST_LOG` syntax.
    pub(crate) fn level(&self) -> String {
        self.filter.with_current(level_of).unwrap_or_default()
    }

    /// Flushes pending traces. Call this before exiting.
    pub(crate) fn flush_traces(&self) {
        #[cfg(feature = "otel")]
        if let Some(traces) = &self.traces {
            traces.flush_traces();
        }
    }

    /// Logs a fatal error, regardless of the log level.
    pub(crate) fn fail(&self, error: &anyhow::Error) {
        self.direct.queue.send(last_line(self.direct.style.format, error).as_bytes());
    }

    /// Flushes queued lines. Call this before exiting. A stalled consumer delays it by at most a second.
    pub(crate) fn finish(&self) {
        self.direct.queue.flush(LAST_LINES_TIME_MAX);
    }
}

/// Formats a fatal or startup error.
pub(crate) fn last_line(format: Format, error: &impl fmt::Display) -> String {
    match format {
        Format::Human => format!("error: {error:#}\n"),
        Format::Json => Direct::whole_text(Style { format, is_styled: false }, TARGET, format!("{error:#}")),
    }
}

/// Whether to use color on this stream. `NO_COLOR` disables it; see no-color.org.
#[must_use]
pub fn is_styled(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Validates the trace configuration without connecting to the collector.
///
/// # Errors
///
/// [`LogError::Traces`].
#[cfg(feature = "otel")]
pub(crate) fn check_traces(collector: &str) -> Result<(), LogError> {
    // The exporter needs a runtime, and settings are checked before the node has one.
    let runtime = match tokio::runtime::Handle::try_current() {
        Ok(_) => None,
        Err(_) => tokio::runtime::Builder::new_current_thread().enable_all().build().ok(),
    };
    let _within = runtime.as_ref().map(tokio::runtime::Runtime::enter);
    traces::exporter(collector).map(drop)
}

/// Initializes logging to stderr. `traces` is the collector's URL and the node's name.
///
/// # Errors
///
/// [`LogError`].
pub(crate) fn init(format: Format, level: &str, traces: Option<(&str, &str)>) -> Result<LogHandle, LogError> {
    let style = Style { format, is_styled: is_styled(&stderr()) };
    let report = move |dropped| Direct::text(style, TARGET, Content::dropped(dropped));
    let queue = Arc::new(Queue::start(PatientWriter(stderr()), PAUSE, report).map_err(LogError::Thread)?);
    let direct = Direct { queue: queue.clone(), style };
    let (subscriber, filter) = subscriber(style, level, EventQueue(queue))?;

    #[cfg(feature = "otel")]
    let handle = {
        let traces = traces.map(|(collector, node)| traces::Traces::new(collector, node)).transpose()?;
        subscriber.with(traces.as_ref().map(traces::Traces::layer)).try_init()?;
        LogHandle { filter, direct, traces }
    };
    #[cfg(not(feature = "otel"))]
    let handle = {
        // Without the `otel` feature, validation has already rejected `log.traces`.
        let _ = traces;
        subscriber.try_init()?;
        LogHandle { filter, direct }
    };

    panics::log(handle.direct.clone());
    Ok(handle)
}

/// Writes lines regardless of the log level.
#[derive(Debug, Clone)]
struct Direct {
    queue: Arc<Queue>,
    style: Style,
}

impl Direct {
    /// Logs an error.
    fn error(&self, target: &str, content: Content) {
        self.queue.send(Self::text(self.style, target, content).as_bytes());
    }

    /// Logs an error without truncating it. It must not contain client input.
    fn whole_error(&self, target: &str, message: String) {
        self.queue.send(Self::whole_text(self.style, target, message).as_bytes());
    }

    fn text(style: Style, target: &str, content: Content) -> String {
        Line { time: &now(), level: Level::ERROR, target, spans: "", content }.text(style)
    }

    fn whole_text(style: Style, target: &str, message: String) -> String {
        let content = Content { message, ..Content::default() };
        Line { time: &now(), level: Level::ERROR, target, spans: "", content }.whole_text(style)
    }
}

/// The current time, formatted for log lines.
fn now() -> String {
    let mut time = String::with_capacity("2026-01-02T03:04:05.678901Z".len());
    // The format can't represent times before 1970, and fails after the year 9999.
    write!(time, "{}", humantime::format_rfc3339_micros(SystemTime::now().max(UNIX_EPOCH))).ok();
    time
}

fn subscriber<W>(
    style: Style,
    level: &str,
    writer: W,
) -> Result<
    (impl Subscriber + for<'a> LookupSpan<'a> + Send + Sync, reload::Handle<EnvFilter, Registry>),
    LogError,
>
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let (filter, handle) = reload::Layer::new(filter(level)?);
    let lines = tracing_subscriber::fmt::layer()
        // `Lines` adds the colors.
        .with_ansi(false)
        .with_writer(writer)
        .fmt_fields(debug_fn(|writer, field, value| match field.name().starts_with("otel.") {
            // These fields are only for traces.
            true => Ok(()),
            false => write!(writer, " {field}={}", escaped(format_args!("{value:?}"))),
        }))
        .event_format(Lines { style, limits: SharedRateLimits::new() })
        .with_filter(filter);

    Ok((tracing_subscriber::registry().with(lines), handle))
}

/// Formats events as lines, within the rate limits.
struct Lines {
    style: Style,
    limits: SharedRateLimits<Place>,
}

/// A logging call site.
#[derive(Debug, Clone, Copy)]
struct Place(&'static Metadata<'static>);

impl PartialEq for Place {
    fn eq(&self, other: &Self) -> bool {
        self.0.callsite() == other.0.callsite()
    }
}

impl Eq for Place {}

impl Hash for Place {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.callsite().hash(state);
    }
}

/// Thread-safe rate limits and their clock.
struct SharedRateLimits<P> {
    started: Instant,
    limits: Mutex<RateLimits<P>>,
}

impl<P: Copy + Eq + Hash> SharedRateLimits<P> {
    fn new() -> Self {
        Self { started: Instant::now(), limits: Mutex::new(RateLimits::new()) }
    }

    /// Counts a line. Returns any due suppression reports, and whether this line may be written.
    fn check(&self, place: P) -> (Vec<Suppressed<P>>, bool) {
        let now = self.started.elapsed();
        let mut limits = self.limits.lock();
        let suppressed = std::iter::from_fn(|| limits.take_suppressed(now)).collect();
        (suppressed, limits.admit(now, place))
    }
}

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let (suppressed, is_admitted) = match event.metadata().target() {
            AUDIT | CONSOLE => (Vec::new(), true),
            ROOM_REPORTS if *event.metadata().level() == Level::ERROR => (Vec::new(), true),
            _ => self.limits.check(Place(event.metadata())),
        };

        let time = now();
        for Suppressed { place: Place(place), lines } in suppressed {
            let from = format!("{}:{}", place.file().unwrap_or_default(), place.line().unwrap_or_default());
            let content = Content::suppressed(lines, Some(from));
            let level = *place.level();
            let line = Line { time: &time, level, target: place.target(), spans: "", content };
            writer.write_str(&line.text(self.style))?;
        }
        if !is_admitted {
            return Ok(());
        }

        let fields = Vec::with_capacity(event.metadata().fields().len());
        let mut content = Content { message: String::new(), fields };
        event.record(&mut content);
        #[cfg(all(feature = "dev", feature = "scripts"))]
        observer::notify(event.metadata(), &content);
        let spans = spans(context, event);
        let level = *event.metadata().level();
        let target = event.metadata().target();
        writer.write_str(&Line { time: &time, level, target, spans: &spans, content }.text(self.style))
    }
}

/// Formats an event's enclosing spans and their fields, outermost first.
fn spans<S, N>(context: &FmtContext<'_, S, N>, event: &Event<'_>) -> String
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    if !event.is_contextual() {
        return String::new();
    }
    let Some(scope) = context.lookup_current().map(|span| span.scope()) else { return String::new() };

    let named = scope.from_root().map(|span| {
        let extensions = span.extensions();
        let fields = extensions.get::<FormattedFields<N>>().map(|fields| fields.fields.trim_start());
        match fields {
            Some(fields) if !fields.is_empty() => format!("{}{{{fields}}}", span.name()),
            _ => span.name().to_owned(),
        }
    });
    named.collect::<Vec<_>>().join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Captured log output.
    #[derive(Debug, Clone, Default)]
    struct Buffer(Arc<Mutex<Vec<u8>>>);

    impl Buffer {
        fn take(&self) -> String {
            String::from_utf8(std::mem::take(&mut *self.0.lock())).unwrap()
        }
    }

    impl io::Write for Buffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn logged(format: Format, level: &str, work: impl FnOnce(&LogHandle, &Buffer)) -> String {
        let buffer = Buffer::default();
        let (writer, written) = (buffer.clone(), buffer.clone());
        let style = Style { format, is_styled: false };
        let (subscriber, handle) = subscriber(style, level, move || writer.clone()).unwrap();
        let queue = Arc::new(Queue::start(io::sink(), PAUSE, |_| String::new()).unwrap());
        let handle = LogHandle {
            filter: handle,
            direct: Direct { queue, style },
            #[cfg(feature = "otel")]
            traces: None,
        };
        tracing::subscriber::with_default(subscriber, || work(&handle, &buffer));
        written.take()
    }

    #[test]
    fn many_bad_requests_cause_ten_lines_per_second_and_other_places_still_log() {
        for format in [Format::Human, Format::Json] {
            let log = logged(format, "info", |_, _| {
                for n in 0..100_000 {
                    tracing::warn!(n, "a bad request");
                }
                tracing::info!("something else");
            });
            // This takes several seconds on a slow machine, and the limit is per second.
            let lines = log.lines().filter(|line| line.contains("a bad request")).count();
            assert!((10..200).contains(&lines), "{lines}");
            assert!(log.len() < 40_000 && log.contains("something else"), "{} bytes", log.len());
        }
    }

    #[test]
    fn the_audit_log_has_no_rate_limit_and_is_written_at_each_level_that_does_not_name_it() {
        let levels = [
            ("info", 500),
            ("warn", 500),
            ("dunlin=error", 500),
            ("off", 500),
            ("dunlin::audit=off,info", 0),
        ];
        for (level, expected) in levels {
            let log = logged(Format::Json, level, |handle, _| {
                (0..500).for_each(|number| tracing::info!(target: AUDIT, number, "a push"));
                assert_eq!(handle.level(), level);
            });
            assert_eq!(log.lines().count(), expected, "{level}");
        }
    }

    #[test]
    fn the_log_names_every_lost_room() {
        let log = logged(Format::Json, "info", |_, _| {
            (0..500).for_each(|key| tracing::error!(target: ROOM_REPORTS, key, "lost a room"));
        });
        assert_eq!(log.lines().count(), 500);
    }

    #[test]
    fn the_level_can_change_and_an_invalid_one_is_rejected() {
        let log = logged(Format::Human, "warn", |handle, _| {
            tracing::info!("too quiet");
            assert_eq!(handle.level(), "warn");
            handle.set_level("info").unwrap();
            assert_eq!(handle.level(), "info");
            tracing::info!("loud enough");
            let error = handle.set_level("dunlin=loud").unwrap_err();
            assert!(error.to_string().contains("invalid log level `dunlin=loud`"), "{error}");
            tracing::info!("still loud enough");
        });
        assert!(!log.contains("too quiet") && log.lines().count() == 2, "{log}");
    }

    #[test]
    fn the_last_error_is_a_json_object_with_all_causes() {
        let causes = (0..100).map(|n| format!("cause {n} of the error"));
        let error = causes.fold(anyhow::anyhow!("the port is taken"), anyhow::Error::context);
        let line = last_line(Format::Json, &error);
        let object: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(object["level"], "ERROR");
        let message = object["message"].as_str().unwrap();
        assert!(message.starts_with("cause 99") && message.ends_with(": the port is taken"), "{message}");
        assert!(last_line(Format::Human, &error).starts_with("error: cause 99 of the error: cause 98"));
    }

    #[test]
    fn a_field_named_message_does_not_replace_the_text_of_its_event() {
        let message = "log in first";
        let log = |format| logged(format, "info", |_, _| tracing::info!(code = 401, %message, "rejected"));
        let text = log(Format::Human);
        assert!(text.ends_with(": rejected code=401 message=\"log in first\"\n"), "{text}");
        let object: serde_json::Value = serde_json::from_str(&log(Format::Json)).unwrap();
        assert_eq!(object["message"], "rejected");
        assert_eq!(object["fields"]["message"], message);
    }

    #[test]
    fn a_line_has_the_spans_around_its_event() {
        let log = logged(Format::Human, "info", |_, _| {
            let span =
                tracing::info_span!("call", route = "Chat.\nsay", kind = "notify", otel.kind = "server");
            span.in_scope(|| tracing::info!(code = 404, "refused"));
        });
        assert!(log.contains(": call{route=\"Chat.\\nsay\" kind=\"notify\"}: refused code=404\n"), "{log}");
    }
}
