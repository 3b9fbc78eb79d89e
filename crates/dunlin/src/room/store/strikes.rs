//! Keeps a standalone server's strikes in its room store, as one value that all later releases must read: a
//! JSON list with the service, the key and the record of each room.

use dunlin_cluster_proto::rooms::{RoomKey, RoomToken};

use super::storage::{Storage, within};
use super::{RoomStoreError, SaveId};
use crate::room::limits::LOAD_TIME;
use crate::room::state::strikes::StrikeRecord;

const SERVICE: &str = "$strikes";
const KEY: &str = "$all";
/// All saves have this ID, so the last one wins, even if two servers overlap in a deployment.
const ID: SaveId = SaveId { token: RoomToken::new(1, 0), number: 0 };

impl Storage {
    pub(in crate::room) async fn load_strikes(&self) -> Result<Vec<(RoomKey, StrikeRecord)>, RoomStoreError> {
        // A load would leave a token in every store that has never had a strike.
        if !within(LOAD_TIME, self.store.contains(SERVICE, KEY)).await? {
            return Ok(Vec::new());
        }

        let value = within(LOAD_TIME, self.store.load(SERVICE, KEY, ID.token)).await?;
        Ok(value.map(|value| decode(&value)).unwrap_or_default())
    }

    pub(in crate::room) async fn save_strikes(
        &self,
        records: &[(RoomKey, StrikeRecord)],
    ) -> Result<(), RoomStoreError> {
        let rows: Vec<_> =
            records.iter().map(|(room, record)| (&*room.service, &*room.key, record)).collect();
        let json = serde_json::to_vec(&rows).map_err(RoomStoreError::failed)?;
        let value = if rows.is_empty() { None } else { Some(json.into()) };
        within(LOAD_TIME, self.store.save_in_order(SERVICE, KEY, ID, value)).await
    }
}

/// A damaged value counts as an empty list. Rooms that still fail are parked again.
fn decode(value: &[u8]) -> Vec<(RoomKey, StrikeRecord)> {
    let rows: Vec<(String, String, StrikeRecord)> = serde_json::from_slice(value).unwrap_or_else(|error| {
        tracing::warn!(%error, "ignoring the stored list of the rooms' strikes, which is damaged");
        Vec::new()
    });
    rows.into_iter().map(|(service, key, record)| (RoomKey::new(service, key), record)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_list_of_strikes_is_read() {
        let stored = br#"[["Game","pond",{"strikes":3,"cause":"a loop","at_ms":1800000000000,
            "token":[0,0,0,0,0,0,0,1,0,0,0,0,0,0,0,9]}]]"#;
        let [(room, record)] = &decode(stored)[..] else { panic!("one room was stored") };

        assert_eq!(*room, RoomKey::new("Game", "pond"));
        assert!(record.is_parked());
    }
}
