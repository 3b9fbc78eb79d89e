//! The room store that the playground's nodes share, so that a room survives a crash without a database.
//!
//! Each room is a file: a [`Header`] line followed by the value. A per-room lock makes check-and-update
//! atomic across processes. Files are replaced by renaming and never synced, because they only have to
//! outlive a process.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use dunlin::bytes::Bytes;
use dunlin::{RoomStore, RoomStoreError, RoomToken, SaveId, TimedSave};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

const EXTENSION: &str = "saved";

/// A room store in a directory that several processes share.
#[derive(Debug)]
pub(crate) struct SharedStore {
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Header {
    service: String,
    key: String,
    token: [u8; 16],
    number: u64,
    has_value: bool,
    wake_at: Option<SystemTime>,
}

/// The content of a room's file.
#[derive(Debug, Clone, PartialEq)]
struct Entry {
    header: Header,
    value: Bytes,
}

impl Header {
    const fn id(&self) -> SaveId {
        SaveId { token: RoomToken::from_bytes(self.token), number: self.number }
    }

    const fn set_id(&mut self, id: SaveId) {
        self.token = id.token.to_bytes();
        self.number = id.number;
    }
}

impl SharedStore {
    /// Runs `change` on a room's entry under its lock, and writes the entry if it has changed.
    async fn update<T: Send + 'static>(
        &self,
        service: &str,
        key: &str,
        change: impl FnOnce(&mut Option<Entry>) -> T + Send + 'static,
    ) -> Result<T, RoomStoreError> {
        // Keys can have any characters, so the name is a hash.
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((service, key));
        let path = self.dir.join(format!("{hash:016x}.{EXTENSION}"));

        self.run(move || {
            // The nodes are separate processes, so only a file lock makes the update atomic.
            let lock = File::create(path.with_extension("lock"))?;
            lock.lock()?;
            let before = read(&path)?;
            let mut after = before.clone();
            let output = change(&mut after);
            if let Some(entry) = after
                && before.as_ref() != Some(&entry)
            {
                write(&path, &entry)?;
            }
            Ok(output)
        })
        .await
    }

    /// The headers of all rooms that have a value.
    async fn headers(&self) -> Result<Vec<Header>, RoomStoreError> {
        let dir = self.dir.clone();
        self.run(move || {
            let mut headers = Vec::new();
            for file in fs::read_dir(dir)? {
                let path = file?.path();
                if path.extension().is_some_and(|extension| extension == EXTENSION)
                    && let Some((header, _)) = open(&path)?
                    && header.has_value
                {
                    headers.push(header);
                }
            }
            Ok(headers)
        })
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, RoomStoreError> {
        let dir = self.dir.clone();
        let working = spawn_blocking(move || fs::create_dir_all(dir).and_then(|()| work()));
        let failed = |error: io::Error| format!("cannot use `{}`: {error}", self.dir.display());
        working.await.map_err(RoomStoreError::failed)?.map_err(|error| RoomStoreError::failed(failed(error)))
    }

    async fn replace(
        &self,
        (service, key): (&str, &str),
        id: SaveId,
        value: Option<Bytes>,
        wake_at: Option<SystemTime>,
    ) -> Result<(), RoomStoreError> {
        let header = Header {
            service: service.to_owned(),
            key: key.to_owned(),
            token: id.token.to_bytes(),
            number: id.number,
            has_value: value.is_some(),
            wake_at,
        };

        self.update(service, key, move |stored| {
            if stored.as_ref().is_some_and(|stored| stored.header.id() > id) {
                return Err(RoomStoreError::Superseded);
            }
            *stored = Some(Entry { header, value: value.unwrap_or_default() });
            Ok(())
        })
        .await?
    }
}

impl RoomStore for SharedStore {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.update(service, key, move |stored| {
            let Some(Entry { header, value }) = stored else { return Ok(None) };
            let id = header.id();
            if id.token > token {
                return Err(RoomStoreError::Superseded);
            }
            header.set_id(id.max(SaveId { token, number: 0 }));
            Ok(if header.has_value { Some(value.clone()) } else { None })
        })
        .await?
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        self.replace((service, key), id, value, None).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.update(service, key, |stored| stored.as_ref().is_some_and(|entry| entry.header.has_value)).await
    }

    async fn stored_token(&self, service: &str, key: &str) -> Result<Option<RoomToken>, RoomStoreError> {
        self.update(service, key, |stored| stored.as_ref().map(|entry| entry.header.id().token)).await
    }

    async fn room_keys(&self, service: &str) -> Result<Vec<String>, RoomStoreError> {
        let headers = self.headers().await?.into_iter();
        Ok(headers.filter(|header| header.service == service).map(|header| header.key).collect())
    }

    fn keeps_revocations(&self) -> bool {
        true
    }

    fn can_wake(&self) -> bool {
        true
    }

    async fn save_with_wake_time(
        &self,
        service: &str,
        key: &str,
        save: TimedSave,
    ) -> Result<(), RoomStoreError> {
        self.replace((service, key), save.id, Some(save.value), Some(save.wake_at)).await
    }

    async fn claim_due_rooms(
        &self,
        services: &[&str],
        due: SystemTime,
        retry_at: SystemTime,
        count_max: usize,
    ) -> Result<Vec<(String, String)>, RoomStoreError> {
        let is_due = move |wake_at: Option<SystemTime>| wake_at.is_some_and(|time| time <= due);
        let mut rooms = self.headers().await?;
        rooms.retain(|room| is_due(room.wake_at) && services.contains(&room.service.as_str()));
        rooms.sort_by_key(|room| room.wake_at);
        rooms.truncate(count_max);

        let mut claimed = Vec::new();
        for Header { service, key, .. } in rooms {
            // Another node may have claimed or saved the room since it was listed.
            let claiming = self.update(&service, &key, move |stored| match stored {
                Some(entry) if is_due(entry.header.wake_at) => {
                    entry.header.wake_at = Some(retry_at);
                    true
                }
                _ => false,
            });
            if claiming.await? {
                claimed.push((service, key));
            }
        }
        Ok(claimed)
    }
}

/// A file's header, and a reader of its value; `None` if there is no file.
fn open(path: &Path) -> io::Result<Option<(Header, BufReader<File>)>> {
    let mut reader = match File::open(path) {
        Ok(file) => BufReader::new(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut line = String::new();
    reader.read_line(&mut line)?;
    Ok(Some((serde_json::from_str(&line)?, reader)))
}

fn read(path: &Path) -> io::Result<Option<Entry>> {
    let Some((header, mut reader)) = open(path)? else { return Ok(None) };
    let mut value = Vec::new();
    reader.read_to_end(&mut value)?;
    Ok(Some(Entry { header, value: value.into() }))
}

fn write(path: &Path, entry: &Entry) -> io::Result<()> {
    let mut content = serde_json::to_vec(&entry.header)?;
    content.push(b'\n');
    content.extend_from_slice(&entry.value);
    let new = path.with_extension("new");
    fs::write(&new, content)?;
    fs::rename(new, path)
}

#[cfg(test)]
mod tests {
    use dunlin_store_suite::{check_late_saves, check_rooms, check_wake_times};

    use super::*;

    #[tokio::test]
    async fn the_shared_store_passes_the_suite() {
        let dir = tempfile::tempdir().unwrap();
        let store = SharedStore { dir: dir.path().join("store") };
        check_rooms(&store).await;
        check_late_saves(&store).await;
        check_wake_times(&store).await;
    }
}
