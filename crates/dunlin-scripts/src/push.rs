//! [`Push`]: an event whose name a script has chosen, and whose JSON it has written. A room sends it under
//! that name, or inside `$room.event`, which names the room.
//!
//! A session asks for the second form, so a client that doesn't know it never receives it. The request is a
//! shared value of the session, which therefore reaches each node that the room moves to.

use std::borrow::Cow;

use dunlin::serializer::{SerializeError, SerializerKind};
use dunlin::{BroadcastError, Error, Event, Result, Room, Session, SessionId};
use foldhash::HashSet;
use serde_json::Value;

/// The method with which a session asks for `$room.event`, and the name of its shared value.
pub(crate) const EVENTS: &str = "$events";

pub(crate) struct Push {
    route: String,
    json: String,
}

impl Push {
    pub(crate) fn new(route: String, json: String) -> Result<Self, &'static str> {
        check_event(&route)?;
        Ok(Self { route, json })
    }

    /// Sends the event to one session, in the form that it takes.
    pub(crate) fn send(
        &self,
        room: &Room,
        session: &Session,
        after_sync: bool,
    ) -> Result<(), BroadcastError> {
        let wrapped = if takes_room_events(session) { Some(self.wrapped(room)) } else { None };
        let push = wrapped.as_ref().unwrap_or(self);
        match after_sync {
            true => room.push_after_sync(session, push),
            false => session.push(push).map(drop).map_err(BroadcastError::Push),
        }
    }

    /// Sends the event to all members and spectators but the `skipped` ones. Each form is encoded once.
    pub(crate) fn broadcast(
        &self,
        room: &Room,
        skipped: &HashSet<SessionId>,
        after_sync: bool,
    ) -> Result<(), BroadcastError> {
        let audience = room.members().into_iter().chain(room.spectators());
        let takers: HashSet<_> = audience.filter(takes_room_events).map(|session| session.id()).collect();
        if takers.is_empty() && skipped.is_empty() {
            return if after_sync { room.broadcast_after_sync(self) } else { room.broadcast(self).map(drop) };
        }

        let multicast = |push: &Self, is_wrapped: bool| {
            let is_recipient = |session: &Session| {
                !skipped.contains(&session.id()) && takers.contains(&session.id()) == is_wrapped
            };
            match after_sync {
                true => room.multicast_after_sync(push, is_recipient),
                false => room.multicast(push, is_recipient).map(drop),
            }
        };
        if !takers.is_empty() {
            multicast(&self.wrapped(room), true)?;
        }
        multicast(self, false)
    }

    fn wrapped(&self, room: &Room) -> Self {
        let [service, key, name] = [&**room.service(), room.key(), self.route.as_str()].map(Value::from);
        let data = if self.json.is_empty() { "null" } else { self.json.as_str() };
        let json = format!(r#"{{"service":{service},"room":{key},"name":{name},"data":{data}}}"#);
        Self { route: "$room.event".to_owned(), json }
    }
}

/// Rejects the names of dunlin's own events, which a client would act on.
pub(crate) fn check_event(name: &str) -> Result<(), &'static str> {
    if name.is_empty() || name.starts_with('$') {
        return Err("an event's name can't be empty or start with `$`");
    }
    Ok(())
}

impl Event for Push {
    const ROUTE: &'static str = "";

    fn push_route(&self) -> Cow<'static, str> {
        self.route.clone().into()
    }

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        out.extend_from_slice(self.json.as_bytes());
        Ok(())
    }
}

/// Handles [`EVENTS`], which applies to all scripted services.
pub(crate) fn ask_for_room_events(session: &Session) -> Result<()> {
    if takes_room_events(session) {
        return Ok(());
    }
    session.share(EVENTS, &true).map_err(Error::from)
}

fn takes_room_events(session: &Session) -> bool {
    session.shared::<bool>(EVENTS).unwrap_or(false)
}
