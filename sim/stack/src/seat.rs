//! How a device stays in a room or a feed, and the comparison of its synchronized value with the room's.

use std::sync::Arc;

use dunlin_client::{Client, RequestError, Stay, StayEnd, SyncError, Synced};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::application::{Join, Peek, RoomId};
use crate::observation::Seen;

pub(crate) enum Seat {
    Feed { _stay: Stay },
    Room(Arc<Synced<Value>>),
}

impl Seat {
    /// Enters. `failed` gets the errors that the client reports for the entering call.
    pub(crate) fn take(
        client: &Client,
        room: RoomId,
        join: &Join,
        failed: impl Fn(&RequestError) + Send + 'static,
    ) -> Self {
        let route = format!("{}.join", room.kind.service);
        if !room.kind.is_room {
            let entered = move |answer: Result<IgnoredAny, _>| drop(answer.inspect_err(&failed));
            return Self::Feed { _stay: client.stay(&route, join, entered) };
        }
        let entered = move |answer: Result<IgnoredAny, &RequestError>| {
            answer.map_err(&failed).ok();
            None
        };
        let key = room.kind.is_many.then_some(&*join.key);
        Self::Room(Arc::new(client.sync_with(&route, join, key, entered)))
    }

    /// The error that has ended the synchronization.
    pub(crate) fn refusal(&self) -> Option<Arc<RequestError>> {
        let Self::Room(synced) = self else { return None };
        match (synced.end(), synced.error()) {
            (Some(StayEnd::Refused), Some(SyncError::Request { source, .. })) => Some(source),
            _ => None,
        }
    }
}

/// Asks a room by an ordinary call for the value that the client should have.
pub(crate) async fn compare(client: &Client, room: RoomId, synced: &Synced<Value>) -> Option<Seen> {
    let peek = Peek { key: room.key.to_string() };
    let expected = client.request(&format!("{}.peek", room.kind.service), &peek).await.ok()?;
    Some(Seen::Compared { room, value: synced.get().ok(), is_live: synced.is_live(), expected })
}
