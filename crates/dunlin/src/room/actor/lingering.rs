//! The task of a finished room that lingers (`handle/finished.rs`). It saves the room's final state, lets it
//! move, and drops it when it expires. No call waits for this task.

use std::sync::Arc;

use tokio::time::{Instant, timeout, timeout_at};

use super::saving::{log_still_stored, release};
use crate::room::handle::Room;
use crate::room::handle::membership::RemoteRoom;
use crate::room::handle::node::OnStopped;
use crate::room::limits::{MOVE_TIME, RETRY_PAUSE_MAX};
use crate::room::state::saves::Saved;
use crate::room::store::storage::Storage;

/// Keeps a finished room until it expires, moves, or is evicted. Returns immediately for any other room.
pub(super) async fn linger(room: &Room) {
    let Some(until) = room.finished_until() else { return };
    let storage = room.table().storage();
    room.set_expendable(true);
    // The storage epoch of the last successful save. Even a loaded room is saved, to set its wake time.
    let (mut saved_in, mut is_logged) = (None, false);
    while Instant::now() < until {
        let mut wake_at = until;
        if let Some(storage) = storage.filter(|storage| saved_in != Some(storage.epoch())) {
            let epoch = storage.epoch();
            match save(room, storage).await {
                Saved::Ok => saved_in = Some(epoch),
                Saved::Refused => return room.stop_lingering(),
                Saved::Failed => {
                    if !std::mem::replace(&mut is_logged, true) {
                        log_still_stored(room);
                    }
                    wake_at = until.min(Instant::now() + RETRY_PAUSE_MAX);
                }
            }
        }
        if !room.is_lingering() {
            break;
        }
        if let Some(on_stopped) = room.take_stop_request()
            && let Some(next) = stop(room, on_stopped).await
        {
            room.hand_over(&next);
            return room.stop_lingering();
        }
        timeout_at(wake_at, room.changed()).await.ok();
    }
    if let Some(storage) = storage.filter(|_| Instant::now() >= until)
        && storage.change_last(&room.next_change(storage, None)).await == Saved::Failed
    {
        log_still_stored(room);
    }
    release(room);
}

/// Replaces the room's last save with its final state, so that a crash can't revive it.
async fn save(room: &Room, storage: &Arc<Storage>) -> Saved {
    let waiters = room.take_save_waiters();
    // A room that can't be serialized is removed instead.
    let saved = storage.change_last(&room.next_change(storage, room.pack_finished())).await;
    waiters.confirm(saved == Saved::Ok);
    saved
}

/// Offers the room to another node. Returns its new location, or `None` if it stays here.
async fn stop(room: &Room, on_stopped: OnStopped) -> Option<RemoteRoom> {
    let decision = room.decision();
    on_stopped(room.pack_finished());
    timeout(MOVE_TIME * room.slowness(), decision).await.ok().and_then(Result::ok).flatten()
}
