//! Keeps a [`SeatList`] for each user of a saved service, as a room of `$seats:SERVICE`. The key is a digest
//! of the user's ID, which can have any length. `room/call/stored_seats.rs` uses the lists.

use std::time::Duration;

use dunlin_cluster_proto::rooms::{RoomKey, RoomToken};
use serde::{Deserialize, Serialize};
use sha1_smol::Sha1;

use super::storage::{Storage, within};
use super::{RoomStoreError, SaveId};
use crate::context::{ms, runtime_unix_ms};
use crate::room::limits::{LOAD_TIME, SAVE_TIME};
use crate::room::state::codec;

/// Followed by a room service's name, this is the service whose rooms are its users' lists.
pub const SEATS_PREFIX: &str = "$seats:";
/// All saves have this token, so a load changes nothing, and their numbers alone order them.
const TOKEN: RoomToken = RoomToken::new(1, 0);
/// An unchanged list is written again after this time, so that an active user's doesn't expire.
const REFRESH_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// The rooms of one service whose saves may hold a seat of one user.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::room) struct SeatList {
    /// Their keys, in the order of the user's entries.
    pub(in crate::room) rooms: Vec<String>,
    /// The number of the list's save: its time in Unix milliseconds, raised above that of the previous one.
    saved_at_ms: u64,
}

pub(in crate::room) fn service_of_lists(service: &str) -> String {
    [SEATS_PREFIX, service].concat()
}

fn key_of(user: &str) -> String {
    Sha1::from(user).digest().to_string()
}

impl Storage {
    pub(in crate::room) async fn load_seats(
        &self,
        service: &str,
        user: &str,
    ) -> Result<SeatList, RoomStoreError> {
        let service = service_of_lists(service);
        let key = key_of(user);
        let value = within(LOAD_TIME, self.store.load(&service, &key, TOKEN)).await?;
        Ok(value.map(|value| decode(&value)).unwrap_or_default())
    }

    /// Replaces the `previous` list. Fails with `Superseded` if another entry has saved a newer one.
    pub(in crate::room) async fn save_seats(
        &self,
        service: &str,
        user: &str,
        previous: &SeatList,
        rooms: Vec<String>,
    ) -> Result<(), RoomStoreError> {
        let now_ms = runtime_unix_ms();
        if rooms == previous.rooms && now_ms.saturating_sub(previous.saved_at_ms) < ms(REFRESH_TIME) {
            return Ok(());
        }

        let list = SeatList { rooms, saved_at_ms: now_ms.max(previous.saved_at_ms.saturating_add(1)) };
        let id = SaveId { token: TOKEN, number: list.saved_at_ms };
        let value = serde_json::to_vec(&list).map_err(RoomStoreError::failed)?;

        let service = service_of_lists(service);
        let key = key_of(user);
        within(SAVE_TIME, self.store.save_in_order(&service, &key, id, Some(value.into()))).await
    }

    /// Deletes the user's list, unless the save of a listed room may still have a seat of the user.
    pub(in crate::room) async fn remove_unused_seats(
        &self,
        service: &str,
        user: &str,
    ) -> Result<(), RoomStoreError> {
        let list = self.load_seats(service, user).await?;
        if list.rooms.is_empty() {
            return Ok(());
        }
        for key in &list.rooms {
            if self.may_have_seat(&RoomKey::new(service, key.as_str()), user).await? {
                return Ok(());
            }
        }

        // This number loses to that of a list which an entry has saved since.
        let id = SaveId { token: TOKEN, number: list.saved_at_ms.saturating_add(1) };
        let service = service_of_lists(service);
        let key = key_of(user);
        match within(SAVE_TIME, self.store.save_in_order(&service, &key, id, None)).await {
            Err(RoomStoreError::Superseded) => Ok(()),
            removed => removed,
        }
    }

    /// Returns `false` if the room's save certainly has no seat of the user. This doesn't disturb the room.
    pub(in crate::room) async fn may_have_seat(
        &self,
        room: &RoomKey,
        user: &str,
    ) -> Result<bool, RoomStoreError> {
        let Some(token) = within(LOAD_TIME, self.store.stored_token(&room.service, &room.key)).await? else {
            return self.contains(&room.service, &room.key).await;
        };

        // Loading with the stored token changes nothing. It fails if the room has just opened, or is large.
        Ok(match within(LOAD_TIME, self.store.load(&room.service, &room.key, token)).await {
            Ok(value) => value.is_some_and(|value| codec::has_member(&value, user) != Some(false)),
            Err(_) => true,
        })
    }
}

/// A damaged value counts as an empty list, or it would keep its user out of all rooms.
fn decode(value: &[u8]) -> SeatList {
    serde_json::from_slice(value).unwrap_or_else(|error| {
        tracing::warn!(%error, "ignoring the stored list of a user's seats, which is damaged");
        SeatList::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_list_of_seats_is_found_and_read() {
        assert_eq!(service_of_lists("Zone"), "$seats:Zone");
        assert_eq!(key_of("abc"), "a9993e364706816aba3e25717850c26c9cd0d89d");

        let list = decode(br#"{"rooms":["town","crypt"],"saved_at_ms":1800000000000}"#);
        let rooms = vec!["town".to_owned(), "crypt".to_owned()];
        assert_eq!(list, SeatList { rooms, saved_at_ms: 1_800_000_000_000 });
    }
}
