//! [`ScriptRoom`]: the value of a scripted room, as dunlin sees it.
//!
//! Invariants: a room has an engine only once `onCreate` has succeeded; a stored room becomes a value only if
//! its script has restored it.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::sync::Arc;

use dunlin::{Defaults, Error, Inputs, Left, Result, Room, Session};
use dunlin_lock::Mutex;
use dunlin_wire::parse_json;
use dunlin_wire::sync::{Encoded, SerializeError};
use serde::{Deserialize, Serialize, Serializer, ser};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::class::Class;
use crate::fault::Thrown;
use crate::handler::Handler;
use crate::host::{Handles, is_server};
use crate::limits::{INPUT_LEN_MAX, SETUP_TIME, TICKLESS_HANDLER_TIME};
use crate::parts::Parts;
use crate::program::Program;
use crate::quickjs::engine::Engine;
use crate::quickjs::fetch::Http;

/// The route that makes a quiet room follow a reload.
pub(crate) const RELOAD: &str = "$reload";

/// What the rooms of one class share on a node.
pub(crate) struct Service {
    pub(crate) class: Class,
    pub(crate) programs: watch::Receiver<Arc<Program>>,
    pub(crate) http: Http,
    pub(crate) is_dev: bool,
    pub(crate) defaults: Option<Defaults>,
    /// The runtime that checks samples, because starting one for each would compile the program each time.
    pub(crate) checker: Mutex<Option<(Arc<Program>, Engine)>>,
}

/// A room in a move or a store. All later releases must read it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    /// In the format of `js/state.js`, or `None` before `onCreate`. It is required, so that a Rust room with
    /// the same name isn't taken for an empty one.
    #[serde(deserialize_with = "Option::deserialize")]
    script_state: Option<String>,
    inputs: Inputs<Input>,
}

/// A client's input as JSON. The script can't validate it while it is queued, so its size is limited here.
#[derive(Clone, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Input(String);

impl TryFrom<Value> for Input {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let json = serde_json::to_string(&value).ok().filter(|json| json.len() <= INPUT_LEN_MAX);
        json.map(Self).ok_or_else(|| format!("an input can have at most {INPUT_LEN_MAX} bytes of JSON"))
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
    handles: Option<Handles>,
    pub(crate) inputs: Inputs<Input>,
    /// In development, the task that waits for reloads.
    watcher: JoinSet<()>,
    /// In development, the last logged reason why the state can't be saved.
    unsavable: Option<String>,
}

struct Script {
    engine: Engine,
    parts: Parts,
    /// The latest program that the room has tried to run.
    program: Arc<Program>,
}

impl Service {
    pub(crate) fn program(&self) -> Arc<Program> {
        self.programs.borrow().clone()
    }

    /// Starts the latest program, with a saved state and its version if there is one.
    fn start(&self, saved: Option<(String, u32)>) -> Result<Script, Thrown> {
        let program = self.program();
        let mut engine = program.start(&self.http)?;
        if self.class.tick_period().is_none() && self.defaults >= Some(Defaults::V0_1_5) {
            engine.set_handler_time(TICKLESS_HANDLER_TIME);
        }

        self.construct(&mut engine, saved)?;
        Ok(Script { engine, parts: Parts::default(), program })
    }

    /// Fails if the latest program can't restore a room.
    pub(crate) fn check(&self, stored: Stored, version: u32) -> Result<()> {
        let Some(state) = stored.script_state else { return Ok(()) };
        let program = self.program();
        let checker = self.checker.lock().take();
        let mut engine = match checker {
            Some((started_with, engine)) if Arc::ptr_eq(&started_with, &program) => engine,
            _ => program.start(&self.http)?,
        };

        let result = self.construct(&mut engine, Some((state, version)));
        if !engine.is_broken() {
            *self.checker.lock() = Some((program, engine));
        }
        Ok(result?)
    }

    fn construct(&self, engine: &mut Engine, saved: Option<(String, u32)>) -> Result<(), Thrown> {
        engine.enter(SETUP_TIME, |runner| {
            runner.call::<()>("construct", (self.class.name.as_str(),))?;
            saved.map_or(Ok(()), |saved| runner.call("restore", saved))
        })
    }
}

impl Script {
    fn save(&mut self) -> Result<String, Thrown> {
        self.engine.enter(SETUP_TIME, |runner| runner.call("save", ()))
    }
}

impl ScriptRoom {
    pub(crate) fn new(service: Arc<Service>) -> Self {
        Self {
            service,
            script: RefCell::new(None),
            handles: None,
            inputs: Inputs::default(),
            watcher: JoinSet::new(),
            unsavable: None,
        }
    }

    pub(crate) fn write(&self) -> Result<Stored> {
        let state = self.script.borrow_mut().as_mut().map(Script::save);
        Ok(Stored { script_state: state.transpose()?, inputs: self.inputs.clone() })
    }

    pub(crate) fn read(service: Arc<Service>, stored: Stored, version: u32) -> Result<Self> {
        let room = Self::new(service);
        let script = stored.script_state.map(|state| room.service.start(Some((state, version))));
        Ok(Self { script: RefCell::new(script.transpose()?), inputs: stored.inputs, ..room })
    }

    /// Connects the value to its room, whether that is new, loaded or moved.
    pub(crate) fn attach(&mut self, handles: Handles) {
        self.script.get_mut().iter().for_each(|script| script.engine.host.attach(&handles));
        if self.service.is_dev {
            let (mut programs, room) =
                (self.service.programs.clone(), handles.rooms.room(handles.room.key()));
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

    /// Moves the state into a new runtime if the program has changed.
    pub(crate) fn follow_reload(&mut self) {
        let script = self.script.get_mut().as_mut().filter(|_| self.service.is_dev);
        let (Some(script), Some(handles), service) = (script, &self.handles, &self.service) else { return };
        let previous = std::mem::replace(&mut script.program, service.program());
        if Arc::ptr_eq(&previous, &script.program) {
            return;
        }
        match script.save().and_then(|state| service.start(Some((state, service.class.version())))) {
            Ok(reloaded) => {
                reloaded.engine.host.attach(handles);
                *script = reloaded;
            }
            Err(error) => {
                let (service, key) = (&service.class.name, handles.room.key());
                tracing::error!(service, key, %error, "cannot reload a room, so it keeps its old code");
            }
        }
    }

    /// Reports in development what would only fail in a deployment.
    pub(crate) fn check_savable(&mut self, room: &Room) {
        let Some(Script { engine, .. }) = self.script.get_mut() else { return };
        let checked = engine.enter(SETUP_TIME, |runner| runner.call::<()>("checkSavable", ()));
        let error = checked.err().map(|error| error.to_string());
        if error.is_some() && error != self.unsavable {
            let (service, key) = (&**room.service(), room.key());
            tracing::error!(service, key, error, "a room would not survive a deployment");
        }
        self.unsavable = error;
    }

    /// Returns the script for a handler, which may change its state.
    fn script(&mut self) -> Result<&mut Script> {
        self.follow_reload();
        let no_room = || Error::not_found("no such room").with_details(json!({ "reason": "no_room" }));
        let script = self.script.get_mut().as_mut().ok_or_else(no_room)?;
        script.parts.invalidate();
        Ok(script)
    }

    pub(crate) async fn run(&mut self, handler: Handler<'_>, payload: &[u8]) -> Result<String> {
        Ok(self.script()?.engine.run(handler, payload).await?)
    }

    /// Starts the script and runs `onCreate`, unless that has already happened.
    pub(crate) async fn create(&mut self, caller: Option<&Session>, payload: &[u8]) -> Result<()> {
        if self.script.get_mut().is_none() {
            let mut script = self.service.start(None)?;
            script.engine.host.attach(self.handles.as_ref().expect("`after_init` precedes all calls"));
            script.engine.run(Handler::Create { caller }, payload).await?;
            *self.script.get_mut() = Some(script);
        }
        Ok(())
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
            return self.script().map(|_| "null".to_owned());
        }

        let is_welcomed = self.service.defaults >= Some(Defaults::V0_1_5);
        let engine = &mut self.script()?.engine;
        let _welcome = if is_welcomed { Some(engine.host.welcome(session)) } else { None };
        let result = engine.run(Handler::Join { session, auth }, payload).await.map_err(Error::from);
        if result.is_err() && !room.contains(session) {
            self.forget(session);
        }
        result
    }

    pub(crate) async fn leave(&mut self, session: &Session, why: Left) -> Result<()> {
        let why = match why {
            Left::Removed => "removed",
            Left::Replaced => "replaced",
            Left::Ended => "ended",
            _ => "closed",
        };
        let result = self.run(Handler::Leave { session, why }, b"null").await;
        self.forget(session);
        result.map(drop)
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
            script.engine.host.release(session);
            script.parts.forget(session);
        }
    }

    /// Runs all due inputs and `onTick` in one call.
    pub(crate) async fn tick(&mut self, room: &Room) -> Result<()> {
        let period = self.service.class.tick_period().unwrap_or_default();
        let precedes_round = self.service.class.sync_every() <= period;
        let inputs = if self.service.class.has_input { self.inputs.take(room) } else { Vec::new() };
        let Ok(Script { engine, parts, .. }) = self.script() else { return Ok(()) };
        // The same arithmetic as for the period that predicting clients receive.
        let mut batch = format!("[{}", period.div_duration_f64(std::time::Duration::from_millis(1)));
        for input in inputs {
            if let Some(member) = room.member(input.member) {
                write!(batch, ",{},{}", engine.host.slot_of(&member), input.value.0)
                    .expect("a string can grow");
            }
        }
        batch.push(']');
        engine.run(Handler::Tick, batch.as_bytes()).await?;
        if precedes_round {
            parts.prepare(engine);
        }
        Ok(())
    }

    /// Returns a shared part, or a member's private one.
    pub(crate) fn part(&self, index: usize, member: Option<&Session>) -> Result<Encoded, SerializeError> {
        match &mut *self.script.borrow_mut() {
            Some(Script { engine, parts, .. }) => parts.serve(engine, index, member),
            None => Encoded::new(&(), None),
        }
    }
}
