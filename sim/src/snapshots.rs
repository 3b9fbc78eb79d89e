//! The snapshots of a member, as databases by their index. They survive a crash.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use dunlin_rafthost::limits::SNAPSHOTS_KEPT;

use crate::machine::{Machine, Subject};

/// Stored snapshots.
#[derive(Debug, Clone, Default)]
pub(crate) struct Snapshots {
    databases: BTreeMap<u64, Bytes>,
}

impl Snapshots {
    pub(crate) fn insert(&mut self, index: u64, database: Bytes) {
        self.databases.insert(index, database);
    }

    pub(crate) fn get(&self, index: u64) -> Option<Bytes> {
        self.databases.get(&index).cloned()
    }

    pub(crate) fn newest(&self) -> u64 {
        self.databases.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Reads the store of a snapshot; an empty one for index 0.
    pub(crate) fn load(&self, subject: Subject, index: u64) -> Result<Machine, String> {
        if index == 0 {
            return Ok(Machine::new(subject));
        }
        let database = self.databases.get(&index).ok_or_else(|| format!("there is no snapshot {index}"))?;
        Machine::from_image(subject, database).map_err(|error| format!("snapshot {index}: {error}"))
    }

    /// Removes old snapshots, except the newest one up to an index in use.
    pub(crate) fn purge(&mut self, index: u64) {
        let gone = self.databases.range(..=index).count().saturating_sub(SNAPSHOTS_KEPT);
        for _ in 0..gone {
            self.databases.pop_first();
        }
    }

    /// Removes snapshots that the log does not contain, as a member does at its start.
    pub(crate) fn remove_after(&mut self, index: u64) {
        self.databases.retain(|other, _| *other <= index);
    }

    /// Removes all but the newest one.
    pub(crate) fn keep_newest(&mut self) {
        let newest = self.newest();
        self.databases.retain(|index, _| *index == newest);
    }
}

/// Removes the clients from a database, for the bug that forgets them.
pub(crate) fn without_clients(mut database: Bytes) -> Bytes {
    // A record begins with the tag of its only field: 4 or 9 for a client, 7 for the end.
    const REGISTRY_CLIENT: u8 = (4 << 3) | 2;
    const LIBRARY_CLIENT: u8 = (9 << 3) | 2;
    const END: u8 = (7 << 3) | 2;

    let mut out = BytesMut::new();
    let mut records = 0_u64;
    while database.remaining() > 4 {
        let len = usize::try_from(database.get_u32_le()).unwrap_or(usize::MAX);
        let record = database.split_to(len.min(database.len()));
        match record.first() {
            Some(&(REGISTRY_CLIENT | LIBRARY_CLIENT)) => {}
            Some(&END) => {
                let checksum = crc32fast::hash(&out);
                out.put_u32_le(16);
                out.put_slice(&[END, 14, (1 << 3) | 1]);
                out.put_u64_le(records);
                out.put_u8((2 << 3) | 5);
                out.put_u32_le(checksum);
            }
            _ => {
                out.put_u32_le(u32::try_from(record.len()).unwrap_or(u32::MAX));
                out.put_slice(&record);
                records += 1;
            }
        }
    }
    out.freeze()
}
