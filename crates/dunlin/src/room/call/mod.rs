//! Routes a call to its room, and opens the room if necessary.
//!
//! If another node hosts the room, the reply is that node's address. Read next: `actor/job.rs` runs the call.

pub(super) mod arguments;
pub(super) mod charges;
pub(super) mod client_handles;
pub(super) mod closures;
pub(super) mod outside;
mod reply;
pub(super) mod sync_routes;
pub(super) mod waking;

use std::sync::Arc;
use std::time::Duration;

use dunlin_directory::{FindMode, RoomKey};
use dunlin_ids::NodeId;

use self::reply::RoomReply;
use super::actor::host::{Origin, RoomHost};
use super::actor::job::{Access, Borrowing, CallOutcome, RoomCall, Sent, Work};
use super::actor::own_room;
use super::handle::membership::{Stay, with_session_rooms};
use super::handle::node::OnOpened;
use super::handle::node::cluster::RoomCluster;
use super::handle::{DueCall, Room, RoomAddress, due_call};
use super::limits::{ATTEMPTS_MAX, KEY_LEN_MAX, LOCATE_PAUSES_MS};
use super::state::refusal;
use crate::error::{Error, Result};
use crate::service::{BoxFuture, Call, CallOrigin, Reply, RouteEntry, Strand};
use crate::session::Session;

/// How often a call at its session's room limit checks whether the previous entering calls have finished.
const SUBSCRIBING_CHECK: Duration = Duration::from_millis(10);

/// Selects the room that a call goes to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RoomTarget {
    /// The session's current room.
    OfSession,
    /// The room with this key, opened if necessary. The session enters it.
    Enter(String),
    /// The room with this key, if it exists. The session enters it.
    Join(String),
    /// The room with this key, if it exists. The session does not enter it.
    To(String),
    /// The room with this key, if it exists. The session enters it as a spectator.
    Watch(String),
    /// A new room with a random key. The session enters it.
    New,
    /// The room that a calling service names, opened if necessary.
    Open,
}

/// Validates a room key from a payload.
///
/// # Errors
///
/// 400 if the key is empty or too long.
pub fn room_key(key: &(impl AsRef<str> + ?Sized)) -> Result<String> {
    let key = key.as_ref();
    if key.is_empty() || key.len() > KEY_LEN_MAX {
        Err(Error::bad_request(format!("a room key must be 1 to {KEY_LEN_MAX} bytes long")))
    } else {
        Ok(key.to_owned())
    }
}

/// Runs a call's handler in its room, after all previous calls, and waits for the result. A seated member's
/// call is sent right away, and may have run before this returns.
///
/// # Errors
///
/// The handler's [`Error`]. Also fails if the room doesn't exist, the session may not call it, or its mailbox
/// is full.
///
/// # Cancel safety
///
/// If the future is dropped before the call starts, `work` doesn't run. If it is dropped later, `work` runs
/// to completion, and a session that entered the room with this call leaves it again.
pub fn in_room<S, F>(call: Call, target: RoomTarget, work: F) -> RoomReply
where
    S: Send + 'static,
    F: for<'a> FnOnce(&'a mut S, &'a Room, &'a Call) -> BoxFuture<'a, Result<Reply>> + Send + 'static,
{
    call_room(call, target, Box::new(|value, room, call| work(value.get_mut(), room, call)))
}

/// The type-erased form of [`in_room`].
#[inline(never)]
pub(super) fn call_room(call: Call, target: RoomTarget, work: Work) -> RoomReply {
    let access = target.access(call.origin());
    deliver(RoomCall::new(call, access, Borrowing::IfQuick, work), target)
}

/// Checks a call, and sends it to its room as soon as that is known.
fn deliver(mut room_call: RoomCall, target: RoomTarget) -> RoomReply {
    room_call.needs_room = !matches!(target, RoomTarget::Enter(_) | RoomTarget::New | RoomTarget::Open);
    room_call.call.take_announcement(room_call.access.role().is_some());
    check_order_field(&room_call.call, &target);
    if let Err(error) = check_caller(&room_call.call, &target) {
        return RoomReply::done(Err(error));
    }

    if let Some(due) = due_call(room_call.call.session()) {
        return send_scheduled(room_call, target, due);
    }
    let Some(room) = known_room(&room_call.call, &target) else {
        return find_and_send(room_call, target);
    };
    match room_call.send(&room) {
        Sent::Done(result) => RoomReply::done(result),
        sent @ Sent::Waits(_) => RoomReply::waits(async move {
            match sent.outcome(&room).await {
                CallOutcome::Done(result) => result,
                CallOutcome::NotRun(again) => find_and_send(*again, target).await,
            }
        }),
    }
}

/// Returns the call's room if its session already knows it, as a seated member does.
fn known_room(call: &Call, target: &RoomTarget) -> Option<Room> {
    if !matches!(target, RoomTarget::OfSession) {
        return None;
    }

    let host = host_of(call.entry()).ok()?;
    call.session().local_room(&host.table.name).filter(|room| !room.is_ending())
}

/// Looks up or opens the room, and sends the call there.
#[inline(never)]
fn find_and_send(mut room_call: RoomCall, target: RoomTarget) -> RoomReply {
    RoomReply::waits(async move {
        let entry = room_call.call.entry().clone();
        let session = room_call.call.session().clone();
        let host = host_of(&entry)?;

        loop {
            let room = match host.find(&target, &session).await? {
                Located::Here(room) => room,
                Located::At(node) => return Ok(Reply::address(node)),
            };
            if room.is_lingering() {
                return Err(room.reject_finished(&session, room_call.access == Access::Enter));
            }

            match room_call.send(&room).outcome(&room).await {
                CallOutcome::Done(result) => return result,
                // The room ended or moved before the call started, so look it up again.
                CallOutcome::NotRun(again) => room_call = *again,
            }
        }
    })
}

/// Sends a call that a room has scheduled, for itself or for another room.
#[inline(never)]
fn send_scheduled(mut room_call: RoomCall, target: RoomTarget, due: DueCall) -> RoomReply {
    RoomReply::waits(async move {
        due.queue();
        let room = due.room.clone();
        if !target.is_own(room.key()) {
            leave_schedule(due).await?;
            return find_and_send(room_call, target).await;
        }

        room_call.due = Some(due);
        match room_call.send(&room).outcome(&room).await {
            CallOutcome::Done(result) => result,
            // The call is still in the room's schedule, wherever the room is now.
            CallOutcome::NotRun(_) => Err(refusal::no_room()),
        }
    })
}

/// Warns of a misspelled `RoomOrder` field. Startup can't detect that, because serde may rename fields.
fn check_order_field(call: &Call, target: &RoomTarget) {
    if let RoomTarget::Enter(key) | RoomTarget::Join(key) | RoomTarget::Watch(key) = target
        && let Some(order) = &call.entry().room_order
        && !call.route().starts_with('$')
        && call.origin() != CallOrigin::Server
        && let Some(field) = order.wrong_field(call.body(), key)
    {
        call.session().app().call_log.wrong_order_field(call.route(), field);
    }
}

pub(super) fn host_of(entry: &RouteEntry) -> Result<&Arc<RoomHost>> {
    entry
        .service()
        .ok_or_else(|| Error::internal("internal error").with_cause("the route belongs to another service"))
}

impl RoomTarget {
    fn access(&self, origin: CallOrigin) -> Access {
        match self {
            Self::OfSession if origin == CallOrigin::Server => Access::All,
            Self::OfSession => Access::Members,
            Self::To(_) | Self::Open => Access::All,
            Self::Enter(_) | Self::Join(_) | Self::New => Access::Enter,
            Self::Watch(_) => Access::Watch,
        }
    }

    /// Whether a call scheduled by the room `own` targets that same room.
    fn is_own(&self, own: &str) -> bool {
        match self {
            Self::OfSession | Self::Open => true,
            Self::Enter(key) | Self::Join(key) | Self::To(key) | Self::Watch(key) => key == own,
            Self::New => false,
        }
    }
}

/// Takes a call that targets another room off the schedule. This runs in the scheduling room's task, so the
/// call can't be sent while that room is moving with it.
async fn leave_schedule(due: DueCall) -> Result<()> {
    let room = due.room.clone();
    let has_started = room.mailbox().ask(None, move |_| Box::pin(std::future::ready(due.start())))?.await?;
    if has_started { Ok(()) } else { Err(refusal::no_room()) }
}

/// Rejects a call to the room that makes it, because the room would wait for itself.
fn check_caller(call: &Call, target: &RoomTarget) -> Result<()> {
    let caller = call.calling_room.as_ref().filter(|caller| caller.service == call.info().service());
    let Some(caller) = caller else { return Ok(()) };

    let is_own = match target {
        RoomTarget::OfSession => call.session().room_for(call.info()).as_ref() == Some(&caller.key),
        RoomTarget::Enter(key) | RoomTarget::Join(key) | RoomTarget::To(key) | RoomTarget::Watch(key) => {
            *key == caller.key
        }
        RoomTarget::New | RoomTarget::Open => false,
    };
    if is_own { Err(refusal::own_room(&caller.service)) } else { Ok(()) }
}

pub(super) enum Located {
    Here(Room),
    /// Another node hosts the room.
    At(NodeId),
}

impl Located {
    fn if_remote(host: NodeId, cluster: &dyn RoomCluster) -> Option<Self> {
        (host != cluster.node()).then_some(Self::At(host))
    }
}

impl RoomHost {
    pub(super) async fn find(self: &Arc<Self>, target: &RoomTarget, session: &Session) -> Result<Located> {
        while !self.may_enter(target, session)? {
            tokio::time::sleep(SUBSCRIBING_CHECK).await;
        }
        // A member that re-enters doesn't wait for the key's owner, which may have crashed.
        if let RoomTarget::To(key) | RoomTarget::Enter(key) | RoomTarget::Join(key) | RoomTarget::Watch(key) =
            target
            && let Some(host) = self.host_of_member(key, session)
        {
            return Ok(Located::At(host));
        }
        match target {
            RoomTarget::OfSession if session.is_placeholder() => match session.get::<RoomAddress>() {
                Some(RoomAddress::Key(key)) => self.locate(&key, session, FindMode::Look).await,
                _ => Err(refusal::no_room()),
            },
            RoomTarget::Open => match session.get::<RoomAddress>() {
                Some(RoomAddress::Key(key)) => self.locate(&room_key(&*key)?, session, FindMode::Enter).await,
                _ => Err(refusal::no_room()),
            },
            RoomTarget::OfSession => self.room_of(session).await,
            RoomTarget::Join(key) | RoomTarget::To(key) | RoomTarget::Watch(key) => {
                self.locate(key, session, FindMode::Look).await
            }
            RoomTarget::Enter(key) => self.locate(key, session, FindMode::Enter).await,
            RoomTarget::New => Box::pin(self.create(session)).await,
        }
    }

    /// Opens a room with a random key, or names the node that should do so.
    async fn create(self: &Arc<Self>, session: &Session) -> Result<Located> {
        let key = self.new_key(session)?;
        let Some(node) = self.better_creator(&key, session) else {
            return self.locate(&key, session, FindMode::Create).await;
        };

        self.charge(&key, session, FindMode::Create).await?.forward(session);
        Ok(Located::At(node))
    }

    /// Returns a less loaded node that should take the call and create the room, under a key of its own. Only
    /// the client's gate forwards the call, so it is forwarded at most once.
    fn better_creator(&self, key: &str, session: &Session) -> Option<NodeId> {
        let is_at_gate = session.gate().is_none() && !session.is_placeholder();
        session.app().room_cluster.get().filter(|_| is_at_gate)?.better_creator(&self.key_of(key))
    }

    /// Returns the remote node on which one of this gate's sessions entered the room. A gate that was cut off
    /// may still have an older room with the same key, or an outdated directory.
    fn host_of_member(&self, key: &str, session: &Session) -> Option<NodeId> {
        let cluster =
            session.app().room_cluster.get().filter(|_| !session.is_remote() && !session.is_placeholder())?;
        let (host, token) =
            with_session_rooms(session, |rooms| match rooms.find(&self.table.name, Some(key))? {
                Stay::Away(room) => Some((room.host, room.token)),
                Stay::Here(_) => None,
            })??;
        // The room may have moved here.
        let is_latest = self.table.lock().by_key.get(key).is_none_or(|here| here.token() < token);
        (is_latest && host != cluster.node()).then_some(host)
    }

    async fn room_of(&self, session: &Session) -> Result<Located> {
        for _ in 0..ATTEMPTS_MAX {
            match with_session_rooms(session, |rooms| rooms.room_of(&self.table.name).cloned()).flatten() {
                Some(Stay::Here(room)) if !room.is_ending() => return Ok(Located::Here(room)),
                // The room's task is still giving the new address to its members, one by one.
                Some(Stay::Here(room)) if room.has_moved() => room.over().await,
                // The room has moved since the call was sent.
                Some(Stay::Away(room)) => return Ok(Located::At(room.host)),
                _ => break,
            }
        }
        Err(refusal::not_in_room())
    }

    /// Enforces the limit on rooms per session. Returns `false` if the result depends on entering calls that
    /// are still running. The session's gate counts all of its rooms, other nodes only their own.
    fn may_enter(&self, target: &RoomTarget, session: &Session) -> Result<bool> {
        let Some(rooms_max) = self.table.options.rooms_per_session_max else { return Ok(true) };
        let key = match target {
            RoomTarget::Enter(key) | RoomTarget::Join(key) | RoomTarget::Watch(key) => key,
            RoomTarget::New => "",
            RoomTarget::OfSession | RoomTarget::To(_) | RoomTarget::Open => return Ok(true),
        };
        let service = &*self.table.name;
        let strand = self.table.order.as_ref().map(|_| Strand::of_room(service, key));
        let running = strand.map_or(0, |strand| session.count_subscribing_before(strand));
        let is_full = with_session_rooms(session, |rooms| {
            rooms.count_of(service) + running >= rooms_max && rooms.find(service, Some(key)).is_none()
        });
        match is_full {
            Some(true) if running == 0 => Err(refusal::too_many_entered(rooms_max)),
            is_full => Ok(is_full != Some(true)),
        }
    }

    fn key_of(&self, key: &str) -> RoomKey {
        RoomKey::new(self.table.name.clone(), key)
    }

    /// Generates a random key. It prefers keys whose owner is reachable, because the others can't be used for
    /// several seconds.
    fn new_key(&self, session: &Session) -> Result<String> {
        let app = session.app();
        let mut attempts = 0;
        loop {
            let key =
                app.tokens.room_key().ok_or_else(|| refusal::no_host("cannot generate a random key"))?;
            attempts += 1;
            let is_good = |cluster: &Arc<dyn RoomCluster>| cluster.reaches_owner(&self.key_of(&key));
            if attempts >= ATTEMPTS_MAX || app.room_cluster.get().is_none_or(is_good) {
                return Ok(key);
            }
        }
    }

    /// Finds or opens the room on any node. If the room is ending, an entering call waits and opens a new
    /// one.
    async fn locate(self: &Arc<Self>, key: &str, session: &Session, mode: FindMode) -> Result<Located> {
        // Other nodes have replaced this one's rooms, so whatever a call did here would be lost.
        if session.app().rejects_clients() {
            return Err(refusal::no_host("the node is cut off from its cluster"));
        }

        let mut pauses = LOCATE_PAUSES_MS.iter();
        for _ in 0..ATTEMPTS_MAX {
            let here = self.table.lock().by_key.get(key).cloned();
            if let Some(room) = here {
                match self.use_or_outwait(room, session, mode).await? {
                    Some(room) => return Ok(Located::Here(room)),
                    None => continue,
                }
            }

            // Boxed to keep the enclosing future small, since every call allocates it.
            if let Some(located) = Box::pin(self.find_or_open(key, session, mode)).await? {
                return Ok(located);
            }

            // An ending room leaves the table before it leaves the directory, and an arriving room enters the
            // table last. The thread between those two steps may be descheduled, so back off.
            let is_in_table = self.table.lock().by_key.contains_key(key);
            if !is_in_table && let Some(pause) = pauses.next() {
                tokio::time::sleep(Duration::from_millis(*pause)).await;
            }
        }
        Err(refusal::moved())
    }

    /// Returns a room of this node if it takes calls. Otherwise, waits for its end and returns `None`.
    async fn use_or_outwait(&self, room: Room, session: &Session, mode: FindMode) -> Result<Option<Room>> {
        // The room would deadlock waiting for itself.
        if own_room().as_ref() == Some(&room) {
            return Err(refusal::own_room(room.service()));
        }
        if !room.is_ending() || room.is_lingering() {
            return Ok(Some(room));
        }

        if room.includes(session) {
            // A member always waits, so that its error doesn't overtake its last state.
            room.handle_return(session);
        } else if mode == FindMode::Look && !room.has_moved() && !self.table.outlasts_end() {
            // Nothing of this room will remain, so a call that can't create one fails right away.
            return Err(refusal::no_room());
        }
        room.over().await;
        Ok(None)
    }

    /// Locates a room that isn't in this node's table. Returns `None` if the directory points to this node,
    /// so that the caller must read the table again.
    async fn find_or_open(
        self: &Arc<Self>,
        key: &str,
        session: &Session,
        mode: FindMode,
    ) -> Result<Option<Located>> {
        if !session.app().wait_until_joined().await {
            return Err(refusal::no_host("the node is starting"));
        }

        let cluster = session.app().room_cluster.get();
        if let Some(cluster) = cluster {
            if let Some(node) = cluster.detour(&self.key_of(key), session) {
                return Ok(Some(Located::At(node)));
            }
            // Look first, so that finding an existing room doesn't count against the session's limit.
            if mode != FindMode::Create
                && let Some(host) = cluster.find_room(self.key_of(key), FindMode::Look).await?
            {
                return Ok(Located::if_remote(host, &**cluster));
            }
        }

        let charge = self.charge(key, session, mode).await?;
        let opened = match cluster {
            Some(cluster) => self.open_in_cluster(&**cluster, key, mode).await,
            None => self.open_alone(key, charge.refunder(session)).map(Some),
        };
        if let Err(error) = &opened {
            charge.handle_failure_of(session, error);
        }
        opened
    }

    async fn open_in_cluster(
        &self,
        cluster: &dyn RoomCluster,
        key: &str,
        mode: FindMode,
    ) -> Result<Option<Located>> {
        // A `Look` only gets here if the room is in the store, so it has to be opened.
        let mode = if mode == FindMode::Look { FindMode::Enter } else { mode };
        let host = cluster.find_room(self.key_of(key), mode).await?.ok_or_else(refusal::no_room)?;
        Ok(Located::if_remote(host, cluster))
    }

    /// Opens a room on a node without a cluster. It doesn't wait for the room's task, which can still fail.
    fn open_alone(self: &Arc<Self>, key: &str, on_opened: OnOpened) -> Result<Located> {
        let mut rooms = self.table.lock();
        if let Some(room) = rooms.by_key.get(key) {
            return Ok(Located::Here(room.clone()));
        }

        let origin = Origin::New(on_opened);
        self.open_in(&mut rooms, key.into(), self.table.next_token()?, origin).map(Located::Here)
    }
}
