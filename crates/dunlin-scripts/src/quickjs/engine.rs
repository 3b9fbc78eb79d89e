//! [`Engine`]: one QuickJS runtime with its limits. It runs on its caller's thread.
//!
//! Invariants: a script runs only within its CPU budget; no microtask or operation outlives its handler; a
//! broken engine never runs again, and has aborted its room.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use rquickjs::allocator::RustAllocator;
use rquickjs::function::{Func, IntoArgs};
use rquickjs::{Context, Ctx, Error, Exception, FromJs, Function, Object, Runtime, Value};
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use super::bindings::bind;
use super::fetch::Http;
use super::random::replace_math_random;
use super::sources::{CHECKS, GLOBALS, Imports, NATIVES, RUNNER, Sources};
use super::unsupported::add_hint;
use crate::embedder::Embedder;
use crate::fault::Thrown;
use crate::handler::Handler;
use crate::limits::{
    FAILED_MICROTASKS_MAX, HANDLER_TIME, HEAP_PER_BYTECODE, MEMORY_MAX, OPERATIONS_MAX, OVERRUN_WINDOW,
    OVERRUNS_MAX, REJECTIONS_MAX, SETUP_TIME, STACK_MAX, STACK_NEEDED, THREAD_STACK,
};

// JavaScript values can't leave their runtime, which stores these and the runner's exports by their types.
/// The reasons of rejected promises that have no handler yet.
type Rejections<'js> = RefCell<HashMap<Value<'js>, Value<'js>>>;
/// The exception that is about to be explained.
type Caught<'js> = RefCell<Option<Value<'js>>>;

impl Handler<'_> {
    /// Starts the handler, and returns whether it has an outcome for `finish`.
    fn begin(self, runner: &Runner<'_>, embedder: &Embedder, payload: &[u8]) -> rquickjs::Result<bool> {
        let begin = runner.function("begin")?;
        let data = runner.decode(payload)?;
        match self {
            Self::Auth { session, route } => begin.call((0, data, embedder.slot_of(session), route)),
            Self::Create { caller } => begin.call((1, data, caller.map(|caller| embedder.slot_of(caller)))),
            Self::Join { session, auth } => begin.call((2, data, embedder.slot_of(session), auth)),
            Self::Leave { session, why } => begin.call((3, data, embedder.slot_of(session), why)),
            Self::Message { session, index } => begin.call((4, data, embedder.slot_of(session), index)),
            Self::Timer { name } => begin.call((5, data, (), name)),
            Self::Tick => begin.call((6, data)),
            Self::Dispose => begin.call((7, data)),
            Self::FailedJoin { session, why } => begin.call((8, data, embedder.slot_of(session), why)),
            Self::Dropped { session } => begin.call((9, data, embedder.slot_of(session))),
            Self::Reconnected { session } => begin.call((10, data, embedder.slot_of(session))),
            Self::MatchStart => begin.call((11, data)),
        }
    }
}

/// The exports of `js/quickjs/main.js`.
pub(crate) struct Runner<'js>(Object<'js>);

impl<'js> Runner<'js> {
    fn of(ctx: &Ctx<'js>) -> Self {
        Self(ctx.userdata::<Object<'js>>().expect("`install` has stored the runner").clone())
    }

    pub(crate) fn ctx(&self) -> &Ctx<'js> {
        self.0.ctx()
    }

    pub(crate) fn function(&self, name: &str) -> rquickjs::Result<Function<'js>> {
        self.0.get(name)
    }

    pub(crate) fn call<T: FromJs<'js>>(
        &self,
        name: &str,
        arguments: impl IntoArgs<'js>,
    ) -> rquickjs::Result<T> {
        self.function(name)?.call(arguments)
    }

    /// Same as `decodePayload` in `js/payloads.js`, without a copy of the text in the runtime.
    fn decode(&self, json: &[u8]) -> rquickjs::Result<Value<'js>> {
        let value = self.ctx().json_parse(json)?;
        let may_have_bytes = json.contains(&b'$') || json.contains(&b'\\');
        if may_have_bytes { self.call("revive", (value,)) } else { Ok(value) }
    }

    fn run_microtasks(&self) -> rquickjs::Result<()> {
        self.ctx().drain_jobs().or_else(|error| Err(self.ctx().throw(error.into_value(self.ctx())?)))
    }

    fn report_rejections(&self) -> rquickjs::Result<()> {
        let rejections = self.ctx().userdata::<Rejections<'js>>().map(|rejections| rejections.take());
        rejections
            .into_iter()
            .flatten()
            .try_for_each(|(_, error)| self.call("report", (error, "unhandled rejection")))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Handler,
    /// Code that isn't meant to change a running room, such as a part or a save.
    Other,
}

/// The CPU time that the running script may use.
#[derive(Default)]
struct Budget {
    /// On the current thread's CPU clock.
    ends_at: Duration,
    is_exceeded: bool,
}

impl Budget {
    fn of(time: Duration) -> Self {
        Self { ends_at: thread_time() + time, is_exceeded: false }
    }

    fn left(&mut self) -> Duration {
        let left = self.ends_at.saturating_sub(thread_time());
        self.is_exceeded = left.is_zero();
        left
    }
}

pub(crate) fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

pub(crate) struct Engine {
    context: Context,
    pub(crate) embedder: Arc<Embedder>,
    budget: Arc<Mutex<Budget>>,
    handler_time: Duration,
    /// When the recent overruns happened.
    overruns: Vec<Instant>,
    /// Whether a handler's first overrun aborts the room, which it may have left half updated. An engine that
    /// only runs `onAuth` has no room.
    pub(crate) aborts_interrupted: bool,
    is_broken: bool,
    /// Stays set after a handler has failed or was dropped.
    has_unfinished_handler: bool,
}

impl Engine {
    pub(crate) fn start(
        sources: &Arc<Sources>,
        env: &BTreeMap<String, String>,
        http: Http,
    ) -> Result<Self, Thrown> {
        // The C library's allocator would bypass the program's own, and is slow with musl.
        let runtime = Runtime::new_with_alloc(RustAllocator).map_err(Thrown::new)?;
        runtime.set_memory_limit(MEMORY_MAX);
        runtime.set_max_stack_size(STACK_MAX);
        // Loading makes no garbage, and each collection would visit all that is loaded so far.
        runtime.set_gc_threshold((HEAP_PER_BYTECODE * sources.bytecode_len()).min(MEMORY_MAX / 2));
        runtime.set_loader(Imports(sources.clone()), Imports(sources.clone()));
        runtime.set_host_promise_rejection_tracker(Some(Box::new(track_rejection)));

        let context = Context::full(&runtime).map_err(Thrown::new)?;
        let embedder = Arc::new(Embedder::new(http));
        with_stack(&context, |ctx| install(&ctx, sources, &embedder, env)).map_err(Thrown::new)?;

        let mut engine = Self {
            context,
            embedder,
            budget: Arc::default(),
            handler_time: HANDLER_TIME,
            overruns: Vec::new(),
            aborts_interrupted: false,
            is_broken: false,
            has_unfinished_handler: false,
        };
        let budget = engine.budget.clone();
        runtime.set_interrupt_handler(Some(Box::new(move || budget.lock().left().is_zero())));

        let evaluated = engine.enter(SETUP_TIME, |runner| {
            runner.call::<()>("register", (evaluate(runner.ctx(), sources, &sources.entry)?,))
        });
        evaluated.map(|()| engine).map_err(|thrown| explain_start(sources, thrown))
    }

    /// Checks the script's classes, and returns their descriptions as JSON. Only this loads the checks.
    pub(crate) fn describe(&mut self, sources: &Sources) -> Result<String, Thrown> {
        self.enter(SETUP_TIME, |runner| {
            let describe: Function<'_> = evaluate(runner.ctx(), sources, CHECKS)?.get("describe")?;
            describe.call((runner.0.get::<_, Object<'_>>("runner")?,))
        })
    }

    /// Sets the CPU time that each handler may use.
    pub(crate) const fn set_handler_time(&mut self, time: Duration) {
        self.handler_time = time;
    }

    /// Returns the bytes that the runtime has allocated.
    pub(crate) fn memory(&self) -> u64 {
        u64::try_from(self.context.runtime().memory_usage().malloc_size).unwrap_or_default()
    }

    pub(crate) const fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Runs synchronous code for at most `limit` of CPU time.
    pub(crate) fn enter<T>(
        &mut self,
        limit: Duration,
        work: impl FnOnce(&Runner<'_>) -> rquickjs::Result<T>,
    ) -> Result<T, Thrown> {
        self.embedder.allow_operations(0);
        self.step(Work::Other, limit, limit, |runner| {
            let output = work(runner)?;
            runner.run_microtasks()?;
            runner.report_rejections().map(|()| output)
        })
    }

    /// Runs a handler and all operations that it starts. `payload` and the result are JSON.
    pub(crate) async fn run(&mut self, handler: Handler<'_>, payload: &[u8]) -> Result<String, Thrown> {
        if std::mem::replace(&mut self.has_unfinished_handler, true) {
            self.enter(HANDLER_TIME, |runner| runner.call::<()>("abandon", ()))?;
        }

        let embedder = self.embedder.clone();
        let mut left = self.handler_time;
        let mut has_outcome = false;
        let mut running = FuturesUnordered::new();
        let mut settled = None::<(i32, String)>;

        loop {
            embedder.allow_operations(OPERATIONS_MAX - running.len());
            let result = self.step(Work::Handler, self.handler_time, left, |runner| {
                match settled.take() {
                    None => has_outcome = handler.begin(runner, &embedder, payload)?,
                    Some((id, result)) => runner.call("settle", (id, runner.decode(result.as_bytes())?))?,
                }
                runner.run_microtasks()?;
                running.extend(embedder.take_operations());
                if !running.is_empty() {
                    return Ok(None);
                }

                runner.report_rejections()?;
                if has_outcome {
                    runner.call("finish", (handler.has_result(),))
                } else {
                    Ok(Some("null".to_owned()))
                }
            })?;
            if let Some(result) = result {
                self.has_unfinished_handler = false;
                return Ok(result);
            }

            // All steps share one budget, and the time spent waiting for an operation doesn't count.
            left = self.budget.lock().left();
            settled = running.next().await;
            // Operations that are ready at once must not keep the handler's timeout from firing.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Runs `work` for the time that is `left` of `limit`.
    fn step<T>(
        &mut self,
        kind: Work,
        limit: Duration,
        left: Duration,
        work: impl FnOnce(&Runner<'_>) -> rquickjs::Result<T>,
    ) -> Result<T, Thrown> {
        if self.is_broken {
            return Err(Thrown::new("its room was aborted"));
        }

        *self.budget.lock() = Budget::of(left);
        let result = with_stack(&self.context, |ctx| {
            let runner = Runner::of(&ctx);
            let released = self
                .embedder
                .take_released()
                .into_iter()
                .try_for_each(|slot| runner.call("release", (slot,)));

            let mut result = released.and_then(|()| work(&runner));
            // A promise's constructor turns the interruption into an ordinary rejection.
            if result.is_ok() && self.budget.lock().is_exceeded {
                result = Err(Exception::throw_message(&ctx, "interrupted"));
            }

            if let Err(error) = &result
                && let Some(caught) = ctx.userdata::<Caught<'_>>()
            {
                caught.replace(if error.is_exception() { Some(ctx.catch()) } else { None });
            }
            result
        });

        result.map_err(|error| self.recover(kind, &error, limit))
    }

    /// Explains a failure, and cleans up after it or gives the engine up.
    #[cold]
    fn recover(&mut self, kind: Work, error: &Error, limit: Duration) -> Thrown {
        let is_overrun = std::mem::replace(&mut *self.budget.lock(), Budget::of(HANDLER_TIME)).is_exceeded;
        self.embedder.allow_operations(0);
        // The explanation needs memory, too.
        self.context.runtime().set_memory_limit(2 * MEMORY_MAX);
        let mut is_null = false;
        let (thrown, has_microtasks) = with_stack(&self.context, |ctx| {
            let runner = Runner::of(&ctx);
            let caught = ctx.userdata::<Caught<'_>>().and_then(|caught| caught.take());
            is_null = caught.as_ref().is_some_and(Value::is_null);
            let thrown = caught.and_then(|caught| runner.call::<String>("explain", (caught,)).ok());
            *self.budget.lock() = Budget::default();
            let has_microtasks = (0..FAILED_MICROTASKS_MAX).all(|_| runner.run_microtasks().is_err());
            drop(ctx.catch());
            (thrown.and_then(|thrown| dunlin_wire::parse_json(thrown.as_bytes()).ok()), has_microtasks)
        });
        self.context.runtime().set_memory_limit(MEMORY_MAX);
        let mut thrown = thrown.unwrap_or_else(|| Thrown::new(error));
        thrown.is_out_of_memory |= matches!(error, Error::Allocation);
        // QuickJS throws `null` if it can't even allocate the error, but so can a script.
        thrown.is_out_of_memory |= is_null && self.is_heap_full();
        if thrown.is_out_of_memory {
            thrown.text = format!("ran out of its {} MiB of memory", MEMORY_MAX >> 20);
        } else if is_overrun {
            self.overruns.retain(|at| at.elapsed() < OVERRUN_WINDOW);
            self.overruns.push(Instant::now());
            thrown.text = format!("interrupted after more than {} ms of CPU time", limit.as_millis());
        } else if is_null {
            thrown.text.push_str(", or briefly ran out of memory");
        } else {
            add_hint(&mut thrown.text);
        }

        let is_half_run = is_overrun && kind == Work::Handler && self.aborts_interrupted;
        self.is_broken =
            thrown.is_out_of_memory || has_microtasks || is_half_run || self.overruns.len() >= OVERRUNS_MAX;
        thrown.is_strike = self.is_broken || is_overrun;
        if self.is_broken {
            self.embedder.abort(&thrown);
        }
        thrown
    }

    /// Allows for what the failed handler has freed since.
    fn is_heap_full(&self) -> bool {
        let used = self.context.runtime().memory_usage().malloc_size;
        usize::try_from(used).is_ok_and(|used| used > MEMORY_MAX / 8 * 7)
    }
}

/// Enters a runtime with the stack that its limit assumes. Room threads have that much. Others, such as the
/// one that loads the script or runs a test, switch to a temporary stack.
pub(super) fn with_stack<T>(context: &Context, work: impl FnOnce(Ctx<'_>) -> T) -> T {
    stacker::maybe_grow(STACK_NEEDED, THREAD_STACK, || context.with(work))
}

/// Adds what only the sources tell about a script that fails to start.
fn explain_start(sources: &Sources, mut thrown: Thrown) -> Thrown {
    // No room has run yet.
    thrown.is_strike = false;
    if let Some(place) = sources.place_of_link_error(&thrown.text) {
        thrown.place = place;
    }
    thrown
}

/// Evaluates the built-in modules.
fn install(
    ctx: &Ctx<'_>,
    sources: &Arc<Sources>,
    embedder: &Arc<Embedder>,
    env: &BTreeMap<String, String>,
) -> rquickjs::Result<()> {
    let object = evaluate(ctx, sources, NATIVES)?.get("embedder")?;
    let shared = sources.clone();
    bind(embedder, &object, env)?;
    object.set("code", Func::new(move |name: String| shared.code(&name).unwrap_or_default().to_owned()))?;
    ctx.store_userdata(evaluate(ctx, sources, RUNNER)?)?;
    evaluate(ctx, sources, GLOBALS)?;
    ctx.store_userdata(Rejections::default())?;
    ctx.store_userdata(Caught::default())?;
    replace_math_random(ctx)
}

/// Evaluates a module, and returns its exports.
fn evaluate<'js>(ctx: &Ctx<'js>, sources: &Sources, name: &str) -> rquickjs::Result<Object<'js>> {
    let (module, evaluated) = sources.declare(ctx, name)?.eval()?;
    evaluated.finish::<()>()?;
    module.namespace()
}

#[expect(clippy::needless_pass_by_value, reason = "the engine defines the signature")]
fn track_rejection<'js>(ctx: Ctx<'js>, promise: Value<'js>, reason: Value<'js>, is_handled: bool) {
    let Some(rejections) = ctx.userdata::<Rejections<'js>>() else { return };
    if is_handled {
        rejections.borrow_mut().remove(&promise);
    } else if rejections.borrow().len() < REJECTIONS_MAX {
        rejections.borrow_mut().insert(promise, reason);
    }
}
