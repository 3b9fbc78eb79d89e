//! Data that a group of the first release has stored: the directories of its three voters, and a description
//! of their keys.

use std::fs::{self, File};
use std::io::{BufReader, copy};
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flate2::read::MultiGzDecoder;
use serde::Deserialize;

use crate::lab::{root, wait_until};
use crate::member::Member;
use crate::table::Evidence;

/// The directories of the group, packed.
const PACKED: &str = "crates/dunlin-registry/tests/data/v1-c3559cd/group";

/// An address beside those that are stored as the voters' own. A run that listens on it has these to itself.
const RESERVATION: &str = "127.83.19.20:21011";

/// Timeout for another run.
const RESERVATION_TIME: Duration = Duration::from_secs(300);

/// The stored data while it is in use.
#[derive(Debug)]
pub(super) struct Stored {
    /// URLs of the voters for each other, in the order of their IDs.
    pub(super) urls: Vec<String>,
    entries: Vec<Entry>,
    _reservation: TcpListener,
}

#[derive(Debug, Deserialize)]
struct Description {
    members: Vec<Voter>,
    dirs: Vec<Directory>,
    entries: Vec<Entry>,
}

#[derive(Debug, Deserialize)]
struct Voter {
    urls: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Directory {
    id: u64,
    dir: String,
}

/// A stored key. Long values are described by their length and a hash.
#[derive(Debug, Deserialize)]
struct Entry {
    /// Hexadecimal.
    key: String,
    lease: u64,
    value: Value,
}

#[derive(Debug, Deserialize)]
struct Value {
    hex: Option<String>,
    len: Option<usize>,
}

impl Stored {
    /// Unpacks the directory of each voter as `ID/data` in `dir`.
    ///
    /// # Errors
    ///
    /// When the data is missing, or another run uses the addresses for too long.
    pub(super) fn unpack(dir: &Path) -> Result<Self> {
        let bind = || TcpListener::bind(RESERVATION).ok();
        let reservation =
            wait_until("no other run uses the addresses of the voters", RESERVATION_TIME, bind)?;
        let packed = root()?.join(PACKED);
        let file = packed.join("expected.json.gz");
        let file = File::open(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let Description { members, dirs, mut entries } = serde_json::from_reader(MultiGzDecoder::new(file))?;
        for Directory { id, dir: name } in dirs {
            unpack(&packed.join(name), &dir.join(id.to_string()).join("data"))?;
        }
        // The others end with their leases.
        entries.retain(|entry| entry.lease == 0);
        let urls = members.into_iter().flat_map(|member| member.urls).collect();
        Ok(Self { urls, entries, _reservation: reservation })
    }

    /// Checks that each member has the stored keys.
    ///
    /// # Errors
    ///
    /// For the first key that is missing or different.
    pub(super) fn check(&self, members: &[Member]) -> Result<Evidence> {
        for (entry, member) in self.entries.iter().zip(members.iter().cycle()) {
            let byte = |digits: &[u8]| format!("%{}", String::from_utf8_lossy(digits));
            let path: String = entry.key.as_bytes().chunks(2).map(byte).collect();
            let found = member.client().request("GET", &format!("/{path}"), "")?;
            let hex: String = found.body.iter().map(|byte| format!("{byte:02x}")).collect();
            let is_equal = entry.value.hex.as_ref().is_none_or(|value| *value == hex)
                && entry.value.len.is_none_or(|len| len == found.body.len());
            ensure!(
                found.status == 200 && is_equal,
                "{} has another value for the stored key {path}: {} {hex:.100}",
                member.name(),
                found.status
            );
        }
        Ok(Evidence::count(format!("{} keys", self.entries.len())))
    }
}

/// Unpacks the files in a directory and those below it.
fn unpack(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("cannot create {}", to.display()))?;
    for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            unpack(&path, &to.join(path.file_name().unwrap_or_default()))?;
            continue;
        }
        let mut unpacked = MultiGzDecoder::new(BufReader::new(File::open(&path)?));
        copy(&mut unpacked, &mut File::create(to.join(path.file_stem().unwrap_or_default()))?)
            .with_context(|| format!("cannot unpack {}", path.display()))?;
    }
    Ok(())
}
