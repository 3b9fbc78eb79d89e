//! [`ScriptRoom`]: the value of a scripted room, as dunlin sees it.
//!
//! Invariants: a room has a script only once `onCreate` has succeeded; a stored room becomes a value only if
//! its script has restored it.

use std::cell::{Cell, RefCell};
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dunlin::service::{BoxFuture, Drain, without_stalling};
use dunlin::{Error, Inputs, Left, Result, Room, Session};
use dunlin_matchmaking::Lineup;
use dunlin_wire::parse_json;
use dunlin_wire::sync::{Encoded, SerializeError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, Serializer, ser};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::blocking::block_on;
use crate::calls::{Calls, Unfinished};
use crate::class::Class;
use crate::embedder::{Handles, is_server};
use crate::fault::{Thrown, ends_search};
use crate::handler::Handler;
use crate::joining::{TimeoutGuard, clean_up};
use crate::limits::{INPUT_LEN_MAX, TICKLESS_HANDLER_TIME};
use crate::log::ScriptLog;
use crate::outside::Outside;
use crate::program::Program;
use crate::quickjs::fetch::Http;
use crate::script::Script;

/// The route that makes a quiet room follow a reload.
pub(crate) const RELOAD: &str = "$reload";

/// What the rooms of one class share on a node.
pub(crate) struct Service {
    pub(crate) class: Class,
    pub(crate) programs: watch::Receiver<Arc<Program>>,
    pub(crate) http: Http,
    pub(crate) is_dev: bool,
    /// The runtime that checks samples, because starting one for each would load the program each time.
    pub(crate) checker: Mutex<Option<(Arc<Program>, Script)>>,
    /// The calls that its rooms have made.
    pub(crate) calls: Unfinished,
    pub(crate) log: Arc<ScriptLog>,
}

/// A room in a move or a store. All later releases must read it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    /// In the format of `js/state.js`, or `None` before `onCreate`. It is required, so that a Rust room with
    /// the same name isn't taken for an empty one.
    #[serde(deserialize_with = "Option::deserialize")]
    script_state: Option<String>,
    inputs: Inputs<Input>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineup: Option<Box<Lineup<f64>>>,
}

/// A client's input as JSON. The script can't validate it while it is queued, so its size is limited here.
#[derive(Clone, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Input(String);

impl TryFrom<Value> for Input {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        match serde_json::to_string(&value) {
            Ok(json) if json.len() <= INPUT_LEN_MAX => Ok(Self(json)),
            _ => Err(format!("an input can have at most {INPUT_LEN_MAX} bytes of JSON")),
        }
    }
}

impl Serialize for Input {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        parse_json::<Value>(self.0.as_bytes()).map_err(ser::Error::custom)?.serialize(serializer)
    }
}

pub(crate) struct ScriptRoom {
    service: Arc<Service>,
    /// dunlin reads parts and saves through a shared reference.
    script: RefCell<Option<Script>>,
    /// The length of the state that was last written or read. The next one is probably similar.
    state_len: Cell<usize>,
    /// The latest program that the room has tried to run.
    program: Arc<Program>,
    handles: Option<Handles>,
    pub(crate) inputs: Inputs<Input>,
    /// The players with their ratings, if a queue has opened the room.
    pub(crate) lineup: Option<Box<Lineup<f64>>>,
    /// How often the match's start has come due on this host.
    pub(crate) start_attempts: u32,
    /// A session whose join has begun, and has neither succeeded nor been cleaned up.
    joiner: Option<Session>,
    /// In development, the task that waits for reloads.
    watcher: JoinSet<()>,
    /// In development, the last logged reason why the state can't be saved.
    unsavable: Option<String>,
}

impl Service {
    pub(crate) fn program(&self) -> Arc<Program> {
        self.programs.borrow().clone()
    }

    pub(crate) fn is_on_node(&self) -> bool {
        self.programs.borrow().supervisor().is_some()
    }

    /// Starts a room's script, with a saved state and its version if there is one.
    async fn start(&self, program: &Program, saved: Option<(String, u32)>) -> Result<Script, Thrown> {
        let mut script = program.start(&self.http).await?;
        if let Script::QuickJs { engine, .. } = &mut script {
            engine.aborts_interrupted = true;
            if self.class.tick_period().is_none() {
                engine.set_handler_time(TICKLESS_HANDLER_TIME);
            }
        }

        script.construct(&self.class, saved).await?;
        Ok(script)
    }

    /// Returns the names that a saved room can refer to. Other releases compare them, so their form is fixed.
    pub(crate) fn declared_names(&self) -> Vec<String> {
        let program = self.program();
        let known = program.known.get(&self.class.name).into_iter().flatten();
        let timers = self.class.timers.iter().map(|name| format!("timers.{name}"));
        known.map(|name| format!("known.{name}")).chain(timers).collect()
    }

    /// Fails if the latest program can't restore a room.
    pub(crate) fn check(&self, stored: Stored, version: u32) -> Result<()> {
        let Some(state) = stored.script_state else { return Ok(()) };
        let program = self.program();
        let checker = self.checker.lock().take();
        let mut script = match checker {
            Some((started_with, script)) if Arc::ptr_eq(&started_with, &program) => script,
            _ => block_on(program.start(&self.http))?,
        };

        let result = block_on(script.construct(&self.class, Some((state, version))));
        if script.is_reusable() {
            *self.checker.lock() = Some((program, script));
        }
        Ok(result?)
    }
}

impl ScriptRoom {
    pub(crate) fn new(service: Arc<Service>) -> Self {
        Self {
            program: service.program(),
            service,
            script: RefCell::new(None),
            state_len: Cell::new(0),
            handles: None,
            inputs: Inputs::default(),
            lineup: None,
            start_attempts: 0,
            joiner: None,
            watcher: JoinSet::new(),
            unsavable: None,
        }
    }

    pub(crate) fn write(&self) -> Result<Stored> {
        // QuickJS packs the state on this thread.
        let save = || self.script.borrow_mut().as_mut().map(Script::save_drained);
        let script_state = without_stalling(self.state_len.get(), save).transpose()?;

        self.state_len.set(script_state.as_ref().map_or(0, String::len));
        Ok(Stored { script_state, inputs: self.inputs.clone(), lineup: self.lineup.clone() })
    }

    /// Returns why this code couldn't restore the state that was written last.
    pub(crate) fn flaw(&self) -> Option<String> {
        match &*self.script.borrow() {
            Some(Script::Node(script)) => script.flaw().map(str::to_owned),
            Some(Script::QuickJs { .. }) | None => None,
        }
    }

    pub(crate) fn read(service: Arc<Service>, stored: Stored, version: u32) -> Result<Self> {
        let room = Self::new(service);
        room.state_len.set(stored.script_state.as_ref().map_or(0, String::len));
        let script = stored
            .script_state
            .map(|state| block_on(room.service.start(&room.program, Some((state, version)))));
        Ok(Self {
            script: RefCell::new(script.transpose()?),
            inputs: stored.inputs,
            lineup: stored.lineup,
            ..room
        })
    }

    /// Connects the value to its room, whether that is new, loaded or moved.
    pub(crate) fn attach(&mut self, room: &Room, outside: Outside) {
        let rooms = outside.rooms.clone();
        let calls = Calls::of_room(outside, room, self.service.calls.clone());
        let is_match = Arc::new(AtomicBool::new(self.lineup.is_some()));
        let handles = Handles { room: room.clone(), rooms, calls, log: self.service.log.clone(), is_match };
        if let Some(script) = self.script.get_mut() {
            script.attach(&handles);
        }

        if self.service.is_dev {
            let mut programs = self.service.programs.clone();
            let room = handles.rooms.room(handles.room.key());
            let route = format!("{}.{RELOAD}", self.service.class.name);
            programs.mark_unchanged();
            self.watcher.spawn(async move {
                while programs.changed().await.is_ok() {
                    // If this fails, the room's next handler reloads it.
                    room.call::<()>(&route, &()).await.ok();
                }
            });
        }
        self.handles = Some(handles);
    }

    fn is_outdated(&self) -> bool {
        self.service.is_dev && !Arc::ptr_eq(&self.program, &self.service.programs.borrow())
    }

    /// Moves the state into a new script if the program has changed.
    pub(crate) async fn follow_reload(&mut self) {
        if self.is_outdated() {
            // Boxed to keep the enclosing future small, since every call allocates it.
            Box::pin(self.reload()).await;
        }
    }

    async fn reload(&mut self) {
        let Self { service, script, program, handles, .. } = self;
        *program = service.program();
        let (Some(script), Some(handles)) = (script.get_mut(), handles) else { return };

        // As after a deployment, its clients meet in a new room.
        if service.class.options.ephemeral {
            handles.room.abort();
            return;
        }

        let reloading = async {
            let state = script.save_for_reload().await?;
            service.start(program, Some((state, service.class.version()))).await
        };
        match reloading.await {
            Ok(reloaded) => {
                reloaded.attach(handles);
                *script = reloaded;
            }
            Err(error) => {
                let service = &service.class.name;
                let key = handles.room.key();
                tracing::error!(service, key, %error, "cannot reload a room, so it keeps its old code");
            }
        }
    }

    /// Reports in development what would only fail in a deployment.
    pub(crate) async fn check_savable(&mut self, room: &Room) {
        if self.service.class.options.ephemeral {
            return;
        }

        let Some(script) = self.script.get_mut() else { return };
        let checked = script.check_savable().await;
        let error = checked.err().map(|error| error.to_string());
        if error.is_some() && error != self.unsavable {
            let service = &**room.service();
            let key = room.key();
            tracing::error!(service, key, error, "a room would not survive a deployment");
        }
        self.unsavable = error;
    }

    /// Cleans up after a join that has failed or timed out, if there is one.
    pub(crate) async fn clean_up_join(&mut self) {
        let Some(session) = self.joiner.take() else { return };
        if let (Some(script), Some(handles)) = (self.script.get_mut(), &self.handles) {
            // Boxed to keep the enclosing future small, since every call allocates it.
            Box::pin(clean_up(script, &handles.room, &session)).await;
        }
    }

    /// Returns the script for a handler.
    async fn script(&mut self) -> Result<&mut Script> {
        self.clean_up_join().await;
        self.follow_reload().await;
        let no_room = || Error::not_found("no such room").with_details(json!({ "reason": "no_room" }));
        self.script.get_mut().as_mut().ok_or_else(no_room)
    }

    pub(crate) async fn run(&mut self, handler: Handler<'_>, payload: &[u8]) -> Result<String> {
        Ok(self.script().await?.run(handler, payload).await?)
    }

    /// Sends a handler to Node without waiting for it. Returns `false` if it has to [`run`](Self::run)
    /// instead.
    pub(crate) fn post(&mut self, handler: Handler<'_>, payload: &[u8]) -> bool {
        let must_run = self.is_outdated() || self.joiner.is_some();
        match self.script.get_mut() {
            Some(Script::Node(script)) if !must_run => script.post(handler, payload),
            _ => false,
        }
    }

    pub(crate) fn drain<'a>(&'a mut self, drain: Drain<'a>) -> Option<BoxFuture<'a, ()>> {
        match (drain, self.script.get_mut()) {
            (Drain::OrderedCalls, _) => Some(Box::pin(self.handles.as_ref()?.calls.ordered.finish())),
            (_, Some(Script::Node(script))) => script.drain(drain),
            _ => None,
        }
    }

    /// Starts the script and runs `onCreate`, unless that has already happened.
    pub(crate) async fn create(&mut self, caller: Option<&Session>, payload: &[u8]) -> Result<()> {
        if self.script.get_mut().is_none() {
            self.program = self.service.program();
            let mut script = self.service.start(&self.program, None).await?;
            script.attach(self.handles.as_ref().expect("`after_init` precedes all calls"));
            script.run(Handler::Create { caller }, payload).await?;
            *self.script.get_mut() = Some(script);
        }
        Ok(())
    }

    /// Returns the info that the script has set since the last call, if any.
    pub(crate) fn take_info(&mut self) -> Option<Value> {
        self.script.get_mut().as_ref()?.embedder().take_info()
    }

    pub(crate) async fn join(
        &mut self,
        room: &Room,
        session: &Session,
        payload: &[u8],
        auth: &str,
    ) -> Result<String> {
        // Another room or service only opens this one, and never leaves it.
        if is_server(session) {
            return self.script().await.map(|_| "null".to_owned());
        }

        self.script().await?;
        let script = self.script.get_mut().as_mut().expect("the room has just returned its script");
        // A member stays, even if it fails to join again.
        self.joiner = if room.contains(session) { None } else { Some(session.clone()) };

        let guard = TimeoutGuard::new(self.handles.as_ref());
        let welcome = script.embedder().welcome(session);
        let result = script.run(Handler::Join { session, auth }, payload).await;
        drop(welcome);
        guard.disarm();

        // A strike has aborted the room.
        if result.as_ref().is_err_and(|thrown| !thrown.is_strike) {
            self.clean_up_join().await;
        }
        self.joiner = None;

        // Otherwise each search would return the user to this match, and no seat is left to give up.
        if result.as_ref().is_err_and(Thrown::is_final_rejection)
            && !room.members().iter().any(|member| member.uid() == session.uid())
        {
            self.free_player(session);
        }

        let is_strike = result.as_ref().is_err_and(|thrown| thrown.is_strike);
        let result = result.map_err(Error::from);
        if !is_strike
            && result.as_ref().is_err_and(ends_search)
            && let (Some(lineup), Some(user)) = (&mut self.lineup, session.uid())
        {
            lineup.handle_failed_return(room, &user);
        }
        result
    }

    pub(crate) async fn leave(&mut self, session: &Session, why: Left) -> Result<()> {
        let has_quit =
            matches!(why, Left::Released | Left::Changed | Left::Removed) && self.free_player(session);
        let why = match why {
            Left::Removed => "removed",
            _ if has_quit => "left",
            Left::Replaced => "replaced",
            Left::Ended => "ended",
            Left::LoggedOut => "logged_out",
            _ => "closed",
        };
        let result = self.run(Handler::Leave { session, why }, b"null").await;
        self.forget(session);
        result.map(drop)
    }

    /// Gives a new match one seat for each player, which its script can't change.
    pub(crate) fn seat_players(&self, count: usize) {
        let handles = self.handles.as_ref().expect("`after_init` precedes all calls");
        handles.is_match.store(true, Ordering::Relaxed);
        handles.room.set_members_max(count);
        handles.room.seat_users_once();
    }

    /// Frees a user for another match. Returns `false` unless this is the user's match, and has started.
    fn free_player(&mut self, session: &Session) -> bool {
        let (Some(lineup), Some(handles), Some(user)) = (&mut self.lineup, &self.handles, session.uid())
        else {
            return false;
        };
        lineup.remove(&handles.room, &user).is_ok()
    }

    pub(crate) fn room(&self) -> Option<&Room> {
        self.handles.as_ref().map(|handles| &handles.room)
    }

    /// Runs `onDispose`, if `onCreate` has succeeded.
    pub(crate) async fn dispose(&mut self) -> Result<()> {
        if self.script.get_mut().is_some() {
            self.run(Handler::Dispose, b"null").await?;
        }
        Ok(())
    }

    fn forget(&mut self, session: &Session) {
        if let Some(script) = self.script.get_mut() {
            script.forget(session);
        }
    }

    /// Runs all due inputs and `onTick` in one call.
    pub(crate) async fn tick(&mut self, room: &Room) -> Result<()> {
        let period = self.service.class.tick_period().unwrap_or_default();
        let precedes_round = self.service.class.sync_every() <= period;
        let inputs = if self.service.class.has_input { self.inputs.take(room) } else { Vec::new() };
        let Ok(script) = self.script().await else { return Ok(()) };
        // The same arithmetic as for the period that predicting clients receive.
        let mut batch = format!("[{}", period.div_duration_f64(std::time::Duration::from_millis(1)));
        for input in inputs {
            if let Some(member) = room.member(input.member) {
                write!(batch, ",{},{}", script.embedder().slot_of(&member), input.value.0)
                    .expect("a string can grow");
            }
        }
        batch.push(']');
        Ok(script.tick(batch.as_bytes(), precedes_round).await?)
    }

    /// Fails unless `onCreate` has succeeded.
    pub(crate) async fn check_created(&mut self) -> Result<()> {
        self.script().await.map(drop)
    }

    /// Returns a shared part, or a member's private one.
    pub(crate) fn part(&self, index: usize, member: Option<&Session>) -> Result<Encoded, SerializeError> {
        match &mut *self.script.borrow_mut() {
            Some(script) => script.part(index, member),
            None => Encoded::new(&(), None),
        }
    }
}
