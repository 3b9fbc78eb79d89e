//! Finds a call's room in its session, the node's table or the directory, and opens the room if necessary.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::rooms::{FindMode, RoomKey};
use dunlin_ids::NodeId;

use super::{RoomTarget, room_key};
use crate::error::Result;
use crate::room::actor::mounted::{MountedService, Origin};
use crate::room::handle::membership::{Membership, with_session_rooms};
use crate::room::handle::node::OnOpened;
use crate::room::handle::node::cluster::RoomCluster;
use crate::room::handle::{Room, RoomAddress, own_room};
use crate::room::limits::{ATTEMPTS_MAX, LOCATE_PAUSES_MS};
use crate::room::state::rejection;
use crate::service::Strand;
use crate::session::Session;

/// How often a call at its session's room limit checks whether the previous entering calls have finished.
const SUBSCRIBING_CHECK: Duration = Duration::from_millis(10);

pub(in crate::room) enum Located {
    Here(Room),
    /// Another node hosts the room.
    At(NodeId),
}

impl Located {
    fn if_remote(host: NodeId, cluster: &dyn RoomCluster) -> Option<Self> {
        if host == cluster.node() { None } else { Some(Self::At(host)) }
    }
}

impl MountedService {
    /// Resolves a call's target to a room on this node, or to the node that must take the call.
    pub(in crate::room) async fn find(
        self: &Arc<Self>,
        target: &RoomTarget,
        session: &Session,
    ) -> Result<Located> {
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
            // The server's own calls have a placeholder session, which carries the room's key.
            RoomTarget::OfSession if session.is_placeholder() => match session.get::<RoomAddress>() {
                Some(RoomAddress::Key(key)) => self.locate(&key, session, FindMode::Look).await,
                _ => Err(rejection::no_room()),
            },
            RoomTarget::Open => match session.get::<RoomAddress>() {
                Some(RoomAddress::Key(key)) => self.locate(&room_key(&*key)?, session, FindMode::Enter).await,
                _ => Err(rejection::no_room()),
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
        if !is_at_gate {
            return None;
        }
        session.app().room_cluster.get()?.better_creator(&self.key_of(key))
    }

    /// Returns the remote node on which one of this gate's sessions entered the room. A gate that was cut off
    /// may still have an older room with the same key, or an outdated directory.
    fn host_of_member(&self, key: &str, session: &Session) -> Option<NodeId> {
        if session.is_remote() || session.is_placeholder() {
            return None;
        }
        let cluster = session.app().room_cluster.get()?;
        let (host, token) =
            with_session_rooms(session, |rooms| match rooms.find(&self.table.name, Some(key))? {
                Membership::Away(room) => Some((room.host, room.token)),
                Membership::Here(_) => None,
            })??;

        // The room may have moved here.
        let is_latest = self.table.lock().by_key.get(key).is_none_or(|here| here.token() < token);
        if is_latest && host != cluster.node() { Some(host) } else { None }
    }

    async fn room_of(&self, session: &Session) -> Result<Located> {
        for _ in 0..ATTEMPTS_MAX {
            match with_session_rooms(session, |rooms| rooms.room_of(&self.table.name).cloned()).flatten() {
                Some(Membership::Here(room)) if !room.is_ending() => return Ok(Located::Here(room)),
                // The room's task is still giving the new address to its members, one by one.
                Some(Membership::Here(room)) if room.has_moved() => room.wait_until_over().await,
                // The room has moved since the call was sent.
                Some(Membership::Away(room)) => return Ok(Located::At(room.host)),
                _ => break,
            }
        }
        Err(rejection::not_in_room())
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
            Some(true) if running == 0 => Err(rejection::too_many_entered(rooms_max)),
            Some(true) => Ok(false),
            Some(false) | None => Ok(true),
        }
    }

    pub(super) fn key_of(&self, key: &str) -> RoomKey {
        RoomKey::new(self.table.name.clone(), key)
    }

    /// Generates a random key. It prefers keys whose owner is reachable, because the others can't be used for
    /// several seconds.
    fn new_key(&self, session: &Session) -> Result<String> {
        let app = session.app();
        let mut attempts = 0;
        loop {
            let key =
                app.tokens.room_key().ok_or_else(|| rejection::no_host("cannot generate a random key"))?;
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
            return Err(rejection::no_host("the node is cut off from its cluster"));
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
        Err(rejection::moved())
    }

    /// Returns a room of this node if it takes calls. Otherwise, waits for its end and returns `None`.
    async fn use_or_outwait(&self, room: Room, session: &Session, mode: FindMode) -> Result<Option<Room>> {
        // The room would deadlock waiting for itself.
        if own_room().as_ref() == Some(&room) {
            return Err(rejection::own_room(room.service()));
        }
        if !room.is_ending() || room.is_lingering() {
            return Ok(Some(room));
        }

        if room.includes(session) {
            // A member always waits, so that its error doesn't overtake its last state.
            room.handle_return(session);
        } else if mode == FindMode::Look && !room.has_moved() && !self.table.outlasts_end() {
            // Nothing of this room will remain, so a call that can't create one fails right away.
            return Err(rejection::no_room());
        }
        room.wait_until_over().await;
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
            return Err(rejection::no_host("the node is starting"));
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

        // Clients keep retrying a parked room, which must not use up their openings.
        self.table.reject_if_parked(key)?;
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
        let host = cluster.find_room(self.key_of(key), mode).await?.ok_or_else(rejection::no_room)?;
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
