//! Reads a directory's rooms, and unpacks those that are stored channels. Knows nothing of the database.

use std::time::SystemTime;

use bytes::Bytes;
use dunlin::{FileStore, RoomStore as _, RoomStoreError, RoomToken};
use dunlin_channels::{Position, Published, SERVICE_PREFIX};
use serde::Deserialize;

use super::Name;

/// The content of one file.
pub(super) struct Saved {
    pub(super) name: Name,
    /// Length of the saved value, in bytes.
    pub(super) len: usize,
    pub(super) content: Content,
}

pub(super) enum Content {
    Room(Room),
    Channel(Channel),
}

pub(super) struct Room {
    pub(super) token: RoomToken,
    pub(super) value: Bytes,
    pub(super) wake_at: Option<SystemTime>,
}

pub(super) struct Channel {
    /// With its namespace.
    pub(super) name: String,
    /// The position before the items.
    pub(super) before: Position,
    pub(super) items: Vec<Published>,
}

/// A channel as saved in a room store. See `channel/packed.rs` in `dunlin-channels`.
#[derive(Deserialize)]
struct PackedRoom {
    value: PackedChannel,
}

#[derive(Deserialize)]
struct PackedChannel {
    history: PackedHistory,
}

#[derive(Deserialize)]
struct PackedHistory {
    before: Position,
    items: Vec<PackedItem>,
}

#[derive(Deserialize)]
struct PackedItem {
    id: Option<String>,
    author: Option<String>,
    json: String,
}

impl Saved {
    pub(super) async fn read(files: &FileStore, name: &Name) -> Result<Self, RoomStoreError> {
        let (service, key) = name;
        let (token, value) = read_file(files, service, key).await?;
        let len = value.len();

        let content = if let Some(namespace) = service.strip_prefix(SERVICE_PREFIX) {
            let channel = Channel::unpack(format!("{namespace}:{key}"), &value);
            Content::Channel(channel.map_err(RoomStoreError::failed)?)
        } else {
            Content::Room(Room { token, value, wake_at: files.wake_time(service, key).await? })
        };
        Ok(Self { name: name.clone(), len, content })
    }
}

impl Channel {
    fn unpack(name: String, value: &[u8]) -> Result<Self, serde_json::Error> {
        let packed: PackedRoom = serde_json::from_slice(value)?;
        let history = packed.value.history;

        let mut items = Vec::new();
        for PackedItem { id, author, json } in history.items {
            let mut published: Published = serde_json::from_str(&json)?;
            published.item.id = id;
            published.item.author = author;
            items.push(published);
        }
        Ok(Self { name, before: history.before, items })
    }
}

pub(super) async fn read_file(
    files: &FileStore,
    service: &str,
    key: &str,
) -> Result<(RoomToken, Bytes), RoomStoreError> {
    let missing = || RoomStoreError::failed("its file was removed or renamed");
    let token = files.stored_token(service, key).await?.ok_or_else(missing)?;
    // Loading with the file's own token leaves the file unchanged.
    let value = files.load(service, key, token).await?.ok_or_else(missing)?;
    Ok((token, value))
}
