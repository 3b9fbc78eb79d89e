//! How a device stays in a room or a feed, and the comparison of its synchronized value with the room's.

use std::mem::take;
use std::sync::Arc;

use dunlin_client::{Client, RequestError, Stay, StayEnd, SyncError, Synced};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::application::{Join, Peek, RoomId};
use crate::observation::Seen;

pub(crate) enum Seat {
    Feed { _stay: Stay },
    Room(Arc<Synced<Value>>, Progress),
}

/// What a handle last showed of its room, and what it has reported since.
#[derive(Default)]
pub(crate) struct Progress {
    /// The room's life and count.
    shown: Option<(Value, u64)>,
    has_reported_start: bool,
    has_reported_undo: bool,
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
            let entered = move |response: Result<IgnoredAny, _>| {
                if let Err(error) = response {
                    failed(&error);
                }
            };
            return Self::Feed { _stay: client.stay(&route, join, entered) };
        }

        let entered = move |response: Result<IgnoredAny, &RequestError>| {
            if let Err(error) = response {
                failed(error);
            }
        };
        let key = if room.kind.is_many { Some(&*join.key) } else { None };
        Self::Room(Arc::new(client.sync_with(&route, join, key, entered).starts_over()), Progress::default())
    }

    /// Returns an observation if the handle now shows another room, or an earlier state of the same one.
    pub(crate) fn setback(&mut self, room: RoomId) -> Option<Seen> {
        let Self::Room(synced, progress) = self else { return None };
        let value = synced.get().ok()?;
        if !synced.is_live() {
            return None;
        }

        let board = value.get("board")?.clone();
        let life = board["life"].clone();
        let count = board["count"].as_u64()?;
        progress.has_reported_start |= synced.take_started_over();
        progress.has_reported_undo |= synced.take_undone().is_some();

        let (previous_life, previous_count) = progress.shown.replace((life.clone(), count))?;
        let (what, has_reported) = if previous_life != life {
            ("a new room", &mut progress.has_reported_start)
        } else if count < previous_count {
            ("an earlier state", &mut progress.has_reported_undo)
        } else {
            return None;
        };
        Some(Seen::Setback { room, what, is_reported: take(has_reported) })
    }

    /// Whether the entering call has found the room finished.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(self, Self::Room(synced, _) if synced.end() == Some(StayEnd::Closed))
    }

    /// The error that has ended the synchronization.
    pub(crate) fn rejection(&self) -> Option<Arc<RequestError>> {
        let Self::Room(synced, _) = self else { return None };
        match (synced.end(), synced.error()) {
            (Some(StayEnd::Refused | StayEnd::Lost), Some(SyncError::Request { source, .. })) => Some(source),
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
