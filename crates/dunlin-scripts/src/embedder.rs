//! [`Embedder`]: all that a script can do outside its runtime. Read next: `js/embedder.js`, which calls it.

use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin::service::BoxFuture;
use dunlin::{BroadcastError, Claims, PushError, Room, Rooms, Session, SessionId};
use dunlin_http::BoxError;
use dunlin_wire::parse_json;
use foldhash::{HashMap, HashSet};
use futures_util::TryFutureExt as _;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::calls::Calls;
use crate::class::timer_method;
use crate::fault::{Rejection, Thrown, outcome_json};
use crate::limits::OPERATIONS_MAX;
use crate::log::ScriptLog;
use crate::outside::Request;
use crate::payload::{check_keys, claims_json};
use crate::push::Push;
use crate::quickjs::fetch::{Fetch, Http};

/// The number by which a script knows a session. A session that changes its user gets a new one.
pub(crate) type Slot = i64;

/// Resolves to its ID and its result as JSON.
type Operation = BoxFuture<'static, (i32, String)>;

#[derive(Deserialize)]
#[serde(rename_all_fields = "camelCase")]
enum Command {
    Identify { slot: Slot },
    Claims { slot: Slot },
    Send { slot: Slot, event: String, after_sync: bool },
    Remove { slot: Slot, after_sync: bool },
    Broadcast { event: String, except: Option<Vec<Slot>>, after_sync: bool },
    Schedule { kind: TimerKind, name: String, handler: String, ms: u64 },
    DueTime { name: String },
    CancelTimer { name: String },
    Timers {},
    SetInfo { info: Box<RawValue> },
    SetListed { is_listed: bool },
    SetMaxClients { count: usize },
    IsConnected { slot: Slot },
    Members {},
    Time {},
    Key {},
    End {},
    Outside(Request),
    Fetch(Fetch),
}

#[derive(Deserialize)]
enum TimerKind {
    Timer,
    Deadline,
    Turn,
}

/// A running room, and its access to others.
#[derive(Clone)]
pub(crate) struct Handles {
    pub(crate) room: Room,
    pub(crate) rooms: Rooms,
    pub(crate) calls: Arc<Calls>,
    pub(crate) log: Arc<ScriptLog>,
    /// Whether a queue has opened the room.
    pub(crate) is_match: Arc<AtomicBool>,
}

impl Handles {
    /// A match admits only its lineup, and a lock would keep a player from returning to it, or leaving it.
    fn set_max_clients(&self, count: usize) {
        if !self.is_match.load(Ordering::Relaxed) {
            self.room.set_members_max(count);
        }
    }
}

pub(crate) struct Embedder {
    /// Not set until the room's object is complete, and never for `onAuth`.
    handles: OnceLock<Handles>,
    /// Set for `onAuth` on QuickJS. On Node, that hook uses its process's calls.
    calls_without_room: OnceLock<Arc<Calls>>,
    http: Http,
    clients: Mutex<Clients>,
    operations: Mutex<Operations>,
    /// The latest argument of `setInfo`, until it is taken.
    info: Mutex<Option<Value>>,
    /// For code that runs without a room.
    own_log: OnceLock<Box<ScriptLog>>,
    is_aborted: AtomicBool,
}

#[derive(Default)]
struct Clients {
    slots: HashMap<SessionId, (Slot, Option<Arc<str>>)>,
    sessions: HashMap<Slot, Session>,
    /// The slots whose objects the script has yet to drop. Until then, a posted handler can use them.
    released: Vec<Slot>,
    release_count: u64,
    last_slot: Slot,
    /// The client whose `onJoin` is running, if broadcasts include it.
    joiner: Option<Slot>,
}

/// The guard of [`Embedder::welcome`].
pub(crate) struct Welcome(Arc<Embedder>);

impl Drop for Welcome {
    fn drop(&mut self) {
        self.0.clients.lock().joiner = None;
    }
}

#[derive(Default)]
struct Operations {
    started: Vec<Operation>,
    allowed: usize,
    last_id: i32,
}

impl Clients {
    fn release(&mut self, id: SessionId) {
        if let Some((slot, _)) = self.slots.remove(&id) {
            self.released.push(slot);
            self.release_count += 1;
        }
    }
}

/// Whether a call comes from a room or service rather than a client.
pub(crate) fn is_server(session: &Session) -> bool {
    session.id() == SessionId::NONE
}

/// Returns the fixed fields of a `Client`.
pub(crate) fn identity(session: &Session) -> Value {
    json!([session.id().to_string(), session.uid().as_deref(), is_server(session)])
}

/// Returns a `Snapshot` of `js/node/schedule.js`.
fn timers_json(room: &Room) -> Value {
    let (free_count, free_len) = room.schedule_space();
    json!({ "time": room.time(), "dueTimes": room.due_times(), "freeCount": free_count, "freeLen": free_len })
}

impl Embedder {
    pub(crate) fn new(http: Http) -> Self {
        Self {
            handles: OnceLock::new(),
            calls_without_room: OnceLock::new(),
            http,
            clients: Mutex::default(),
            operations: Mutex::default(),
            info: Mutex::default(),
            own_log: OnceLock::new(),
            is_aborted: AtomicBool::new(false),
        }
    }

    pub(crate) fn attach(&self, handles: &Handles) {
        self.handles.get_or_init(|| handles.clone());
    }

    /// Lets code that has no room make requests.
    pub(crate) fn attach_calls(&self, calls: &Arc<Calls>) {
        self.calls_without_room.get_or_init(|| calls.clone());
    }

    pub(crate) fn attached(&self) -> Option<&Handles> {
        self.handles.get()
    }

    pub(crate) fn slot_of(&self, session: &Session) -> Slot {
        let id = session.id();
        let user = session.uid();
        let mut clients = self.clients.lock();
        if let Some((slot, known)) = clients.slots.get(&id)
            && *known == user
        {
            let slot = *slot;
            // After a logout, `onLeave` must neither read the next user's claims nor send to that user.
            if session.is_closed() {
                clients.sessions.insert(slot, session.clone());
            }
            return slot;
        }

        clients.release(id);
        clients.last_slot += 1;
        let slot = clients.last_slot;
        clients.slots.insert(id, (slot, user));
        clients.sessions.insert(slot, session.clone());
        slot
    }

    pub(crate) fn release(&self, session: &Session) {
        self.clients.lock().release(session.id());
    }

    pub(crate) fn take_released(&self) -> Vec<Slot> {
        let mut clients = self.clients.lock();
        let released = take(&mut clients.released);
        for slot in &released {
            clients.sessions.remove(slot);
        }
        released
    }

    /// Sets how many operations the script may start, and drops those of a failed handler.
    pub(crate) fn allow_operations(&self, count: usize) {
        let mut operations = self.operations.lock();
        operations.started.clear();
        operations.allowed = count;
    }

    pub(crate) fn take_operations(&self) -> Vec<Operation> {
        take(&mut self.operations.lock().started)
    }

    fn set_info(&self, json: &str) -> Result<(), BoxError> {
        check_keys(json)?;
        let info: Value = parse_json(json.as_bytes())?;
        self.room()?.set_info(&info)?;
        *self.info.lock() = Some(info);
        Ok(())
    }

    pub(crate) fn take_info(&self) -> Option<Value> {
        self.info.lock().take()
    }

    /// Aborts the room, unless that has happened. It earns a strike if the error is its own.
    pub(crate) fn abort(&self, error: &Thrown) {
        let Ok(room) = self.room() else { return };
        if self.is_aborted.swap(true, Ordering::Relaxed) {
            return;
        }

        let service = &**room.service();
        let key = room.key();
        tracing::error!(service, key, %error, "aborting a scripted room");
        if error.is_strike {
            room.strike(&error.to_string());
        } else {
            room.abort();
        }
    }

    pub(crate) fn time(&self) -> Result<u64, BoxError> {
        Ok(self.room()?.time())
    }

    /// Changes whenever a part may be outdated although no handler has run, as when a client disconnects.
    pub(crate) fn outside_changes(&self) -> u64 {
        self.attached().map_or(0, |handles| handles.room.outside_changes())
    }

    /// Changes whenever the parts must be computed despite their unchanged versions.
    pub(crate) fn sync_audits(&self) -> u64 {
        self.attached().map_or(0, |handles| handles.room.sync_audits())
    }

    /// Changes with the members' slots, claims and connections. Returns `None` without a room.
    pub(crate) fn members_version(&self) -> Option<u64> {
        let room_version = self.attached()?.room.members_version();
        Some(room_version + self.clients.lock().release_count)
    }

    pub(crate) fn members(&self) -> Result<Vec<Slot>, BoxError> {
        Ok(self.room()?.members().iter().map(|member| self.slot_of(member)).collect())
    }

    pub(crate) fn is_connected(&self, slot: Slot) -> bool {
        self.session(slot).is_some_and(|session| session.is_connected())
    }

    /// Includes a session that isn't a member yet in all broadcasts, until the guard is dropped.
    pub(crate) fn welcome(self: &Arc<Self>, session: &Session) -> Welcome {
        let slot = self.slot_of(session);
        self.clients.lock().joiner = Some(slot);
        Welcome(self.clone())
    }

    fn handles(&self) -> Result<&Handles, BoxError> {
        Ok(self
            .handles
            .get()
            .ok_or("the room isn't running yet: do this in `onCreate` or a later handler")?)
    }

    fn room(&self) -> Result<&Room, BoxError> {
        Ok(&self.handles()?.room)
    }

    /// Prefers the room's own handle, because a member that returns after a crash gets a new one.
    fn session(&self, slot: Slot) -> Option<Session> {
        let known = self.clients.lock().sessions.get(&slot).cloned()?;
        Some(self.handles.get().and_then(|handles| handles.room.member(known.id())).unwrap_or(known))
    }

    pub(crate) fn perform(&self, command: &str, body: String) -> Result<Value, BoxError> {
        let nothing = |()| Value::Null;
        Ok(match parse_json(command.as_bytes()).map_err(|error| format!("invalid argument: {error}"))? {
            Command::Identify { slot } => identity(&self.session(slot).ok_or("the client has left")?),
            Command::Claims { slot } => {
                claims_json(self.session(slot).and_then(|session| session.get::<Claims>()).as_ref())
            }
            Command::Send { slot, event, after_sync } => {
                self.send(slot, &Push::new(event, body)?, after_sync).map(nothing)?
            }
            Command::Remove { slot, after_sync } => {
                let room = self.room()?;
                self.clients.lock().joiner.take_if(|joiner| *joiner == slot);
                let is_removed = match self.session(slot) {
                    Some(session) if after_sync => room.remove_after_sync(&session),
                    Some(session) => room.remove(&session),
                    None => false,
                };
                is_removed.into()
            }
            Command::Broadcast { event, except, after_sync } => self
                .broadcast(&Push::new(event, body)?, &except.unwrap_or_default(), after_sync)
                .map(nothing)?,
            Command::Schedule { kind, name, handler, ms } => {
                let room = self.room()?;
                let delay = Duration::from_millis(ms);
                let route = format!("{}.{}", room.service(), timer_method(&handler));
                match kind {
                    TimerKind::Timer => room.set_timer(&name, delay, &route, &body)?.into(),
                    TimerKind::Deadline => room.set_deadline(&name, delay, &route, &body)?.into(),
                    TimerKind::Turn => room.set_turn_deadline(&name, delay, &route, &body).map(nothing)?,
                }
            }
            Command::DueTime { name } => self.room()?.due_time(&name).into(),
            Command::CancelTimer { name } => self.room()?.cancel_timer(&name).into(),
            Command::Timers {} => timers_json(self.room()?),
            Command::SetInfo { info } => self.set_info(info.get()).map(nothing)?,
            Command::SetListed { is_listed } => {
                self.room()?.set_listed(is_listed);
                Value::Null
            }
            Command::SetMaxClients { count } => {
                self.handles()?.set_max_clients(count);
                Value::Null
            }
            Command::IsConnected { slot } => self.is_connected(slot).into(),
            Command::Members {} => self.members()?.into(),
            Command::Time {} => self.time()?.into(),
            Command::Key {} => self.room()?.key().into(),
            Command::End {} => {
                self.room()?.end();
                Value::Null
            }
            Command::Outside(request) => self.request(request)?,
            Command::Fetch(fetch) => {
                let response = self.http.clone().fetch(fetch.into_request(body)?);
                self.start(response.map_ok(|response| response.to_string()))?
            }
        })
    }

    fn send(&self, slot: Slot, push: &Push, after_sync: bool) -> Result<(), BoxError> {
        let Some(session) = self.session(slot) else { return Ok(()) };
        if session.is_closed() {
            return Ok(());
        }

        let sent = match self.attached() {
            // `onAuth` runs outside the room.
            None if !after_sync => session.push(push).map(drop).map_err(BroadcastError::Push),
            _ => push.send(self.room()?, &session, after_sync),
        };
        match sent {
            // A client that is gone or slow must not fail the handler halfway.
            Err(BroadcastError::Push(
                PushError::Closed | PushError::Unreachable | PushError::QueueFull { .. },
            )) => Ok(()),
            sent => Ok(sent?),
        }
    }

    fn broadcast(&self, push: &Push, except: &[Slot], after_sync: bool) -> Result<(), BoxError> {
        let room = self.room()?;
        let joiner = self.clients.lock().joiner;
        // The room includes a joiner only in some cases, so it is left out here and sent its own copy.
        let skipped: HashSet<_> =
            except.iter().chain(&joiner).filter_map(|slot| Some(self.session(*slot)?.id())).collect();
        push.broadcast(room, &skipped, after_sync)?;

        match joiner {
            Some(slot) if !except.contains(&slot) => self.send(slot, push, after_sync),
            _ => Ok(()),
        }
    }

    fn request(&self, request: Request) -> Result<Value, BoxError> {
        let calls = match self.calls_without_room.get() {
            Some(calls) => calls,
            None => &self.handles()?.calls,
        };
        match calls.queue(request) {
            Ok(call) => self.start(call),
            Err(rejection) => self.start(std::future::ready(Err(rejection))),
        }
    }

    /// Queues an operation for the engine to await, and returns its ID. The operation resolves to JSON.
    fn start(
        &self,
        work: impl Future<Output = Result<String, Rejection>> + Send + 'static,
    ) -> Result<Value, BoxError> {
        let mut operations = self.operations.lock();
        if operations.started.len() >= operations.allowed {
            return Err(
                format!("only a handler can make requests, and at most {OPERATIONS_MAX} at a time").into()
            );
        }

        // Negative IDs are those that Node chooses.
        operations.last_id = operations.last_id.checked_add(1).unwrap_or(1);
        let id = operations.last_id;
        operations.started.push(Box::pin(async move { (id, outcome_json(work.await)) }));
        Ok(id.into())
    }

    pub(crate) fn log(&self, level: &str, text: &str) {
        match self.handles.get() {
            Some(handles) => handles.log.write(Some(&handles.room), level, text),
            None => self.own_log.get_or_init(Box::default).write(None, level, text),
        }
    }
}
