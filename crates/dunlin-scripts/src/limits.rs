//! Every limit, with its reason. This crate's `docs/engines.md` repeats those that users meet.

use std::time::Duration;

/// The CPU time of a handler, or of a round's parts: two ticks at the default rate. It is the thread's own
/// time, so that a busy machine fails no call.
pub(crate) const HANDLER_TIME: Duration = Duration::from_millis(100);
/// The CPU time of a handler in a room without ticks, which may replay a game or search for a bot's move.
pub(crate) const TICKLESS_HANDLER_TIME: Duration = Duration::from_secs(2);
/// The CPU time for evaluating the modules, or for saving or restoring a state of a few megabytes.
pub(crate) const SETUP_TIME: Duration = Duration::from_secs(2);
/// The overrun of a part or a save that aborts a room. A handler's first one does.
pub(crate) const OVERRUNS_MAX: usize = 3;
/// How long an overrun counts. A room that keeps looping is aborted, but a long game survives slow moves.
pub(crate) const OVERRUN_WINDOW: Duration = Duration::from_secs(60);
/// A runtime's heap. It must also hold a save's copies of the state, so a larger state needs Node.
pub(crate) const MEMORY_MAX: usize = 64 << 20;
/// A new runtime's heap, as a multiple of its bytecode. The first garbage collection waits until then.
pub(crate) const HEAP_PER_BYTECODE: usize = 8;
/// A script's stack, and the most that rquickjs accepts. 5,000 calls through `forEach` need about half of it.
pub(crate) const STACK_MAX: usize = 16 << 20;
/// The free stack that QuickJS is entered with. A script at its limit can still call Rust.
pub(crate) const STACK_NEEDED: usize = STACK_MAX + (1 << 20);
/// A room thread's stack: its usual 2 MiB, and a script's.
pub(crate) const THREAD_STACK: usize = STACK_NEEDED + (2 << 20);
/// How many more microtasks may fail after the first, before the engine is given up.
pub(crate) const FAILED_MICROTASKS_MAX: usize = 100;
/// The rejected promises that are tracked at a time. One is enough for a log line.
pub(crate) const REJECTIONS_MAX: usize = 1024;
/// A handler's concurrent requests on QuickJS, with `fetch`. Their buffers are outside the runtime's heap.
pub(crate) const OPERATIONS_MAX: usize = 64;
/// The pending requests of a room, or to one target from outside rooms. With them, a lobby can notify all
/// rooms that it can list.
pub(crate) const CALLS_MAX: usize = 1024;
/// All pending requests from outside rooms. A few stuck rooms leave space for the others.
pub(crate) const OUTSIDE_CALLS_MAX: usize = 8 * CALLS_MAX;
/// How long one of those waits for earlier ones to its target: the default request timeout.
pub(crate) const OUTSIDE_QUEUE_TIME: Duration = Duration::from_secs(10);
/// Half of the default request timeout, so that a handler can still react.
pub(crate) const FETCH_TIME: Duration = Duration::from_secs(5);
/// The body of a request or response. It is copied within the handler's time.
pub(crate) const BODY_LEN_MAX: usize = 1 << 20;
/// More rooms than a lobby shows.
pub(crate) const LISTED_MAX: usize = 1000;
/// The rooms in one response of `list`. Each has up to 1 KiB of info.
pub(crate) const LIST_PAGE_LEN: usize = 100;
/// The characters in a line of `console`, so that a large state doesn't flood the log.
pub(crate) const LOG_LEN_MAX: usize = 8192;
/// A service's concurrent `onAuth` calls. Each occupies a runtime, and further calls wait.
pub(crate) const AUTH_CALLS_MAX: usize = 128;
/// The runtimes that are kept for later `onAuth` calls. Starting another takes about a millisecond.
pub(crate) const AUTH_IDLE_MAX: usize = 8;
/// The length of a class's, message's, part's or timer's name, so that each route fits in a message.
pub(crate) const NAME_LEN_MAX: usize = 64;
/// The JSON of one input. A member can queue 128, which count toward the size of its room's saves.
pub(crate) const INPUT_LEN_MAX: usize = 1024;
/// How long a thread waits for Node. It outlasts the detection and the replacement of a frozen process.
pub(crate) const BLOCKING_TIME: Duration = Duration::from_secs(60);
/// The players of a queue's match. This is the default `maxClients`.
pub(crate) const PLAYERS_MAX: usize = 1000;
/// The runs of `onMatchStart` before its match is canceled. With a deadline's backoff, that takes 15 s.
pub(crate) const START_ATTEMPTS_MAX: u32 = 4;
/// How often a lobby reads the room list, which lags by about as much.
pub(crate) const LOBBY_PERIOD: Duration = Duration::from_millis(500);
/// How long a lobby stays open without watchers: enough for a reload.
pub(crate) const LOBBY_IDLE_TIME: Duration = Duration::from_secs(2);
/// The watchers of a lobby with one filter. They share one value, so each costs only its patches.
pub(crate) const LOBBY_WATCHERS_MAX: usize = 100_000;
/// The lobbies of one class that a session watches: more lists than a page shows. Each keeps a room open.
pub(crate) const LOBBIES_PER_SESSION_MAX: usize = 8;
/// The JSON of a lobby's filter, which must fit in a room's key.
pub(crate) const LOBBY_FILTER_LEN_MAX: usize = 120;
