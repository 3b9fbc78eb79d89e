//! Replicated states with bytes and with `Some(())`, in memory and in a `Store`, and their backups.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dunlin_replicated::{Builder, Entry, Group, OnDisk, Replicable, StateMachine, Store, StoreResult};
use serde::{Deserialize, Serialize};

use super::fixtures::{Fixture, SHELVES};
use super::support::PATIENCE;

/// Each group's folder, and whether its parcels have bytes and seals. Those select the format.
const KINDS: [(&str, bool, bool); 3] = [("bytes", true, false), ("seals", false, true), ("both", true, true)];

/// Enough for several snapshots, and for commands after the last.
const PARCEL_COUNT: u8 = 25;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Put {
    number: u8,
    bytes: Option<Vec<u8>>,
    is_sealed: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Parcel {
    number: u8,
    bytes: Option<Vec<u8>>,
    seal: Option<()>,
}

impl From<Put> for Parcel {
    fn from(Put { number, bytes, is_sealed }: Put) -> Self {
        Self { number, bytes, seal: is_sealed.then_some(()) }
    }
}

impl From<Parcel> for Put {
    fn from(Parcel { number, bytes, seal }: Parcel) -> Self {
        Self { number, bytes, is_sealed: seal.is_some() }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Shelf(Vec<Parcel>);

impl StateMachine for Shelf {
    type Command = Put;
    /// The number of parcels.
    type Output = usize;

    fn apply(&mut self, put: Put, _: Entry) -> usize {
        self.0.push(put.into());
        self.0.len()
    }
}

/// A shelf in a file of JSON.
struct Depot {
    file: PathBuf,
    applied: u64,
    puts: Vec<Put>,
}

impl Depot {
    fn write(&mut self, applied: u64) -> StoreResult<()> {
        self.applied = applied;
        Ok(fs::write(&self.file, serde_json::to_vec(&(applied, &self.puts))?)?)
    }

    fn parcels(&self) -> Vec<Parcel> {
        self.puts.iter().cloned().map(Parcel::from).collect()
    }
}

impl Store for Depot {
    type Command = Put;
    type Output = usize;
    type Record = Parcel;
    type Snapshot = Vec<Parcel>;

    fn open(dir: &Path) -> StoreResult<Self> {
        let file = dir.join("depot.json");
        let (applied, puts) =
            if file.exists() { serde_json::from_slice(&fs::read(&file)?)? } else { (0, Vec::new()) };
        Ok(Self { file, applied, puts })
    }

    fn applied(&self) -> StoreResult<u64> {
        Ok(self.applied)
    }

    fn apply(&mut self, batch: Vec<(Put, Entry)>, applied: u64) -> StoreResult<Vec<usize>> {
        let mut counts = Vec::new();
        for (put, _) in batch {
            self.puts.push(put);
            counts.push(self.puts.len());
        }
        self.write(applied)?;
        Ok(counts)
    }

    fn sync(&mut self) -> StoreResult<()> {
        Ok(())
    }

    fn snapshot(&self) -> StoreResult<Vec<Parcel>> {
        Ok(self.parcels())
    }

    fn export(snapshot: &Vec<Parcel>, write: impl FnMut(Parcel) -> StoreResult<()>) -> StoreResult<()> {
        snapshot.iter().cloned().try_for_each(write)
    }

    fn import(&mut self, parcels: Vec<Parcel>, applied: u64) -> StoreResult<()> {
        self.puts.extend(parcels.into_iter().map(Put::from));
        self.write(applied)
    }
}

fn puts(has_bytes: bool, is_sealed: bool) -> Vec<Put> {
    let put = |number| Put { number, bytes: has_bytes.then(|| vec![200, 255, number]), is_sealed };
    (0..PARCEL_COUNT).map(put).collect()
}

/// Configures the only member of a group.
fn builder<S: Replicable>(dir: &Path) -> Builder<S> {
    let url = format!("http://{}", dunlin_test_ports::reserve().unwrap());
    let builder = Group::<S>::builder(1, &url, dir).founders([(1, url.clone())]);
    builder.plain_text().tick(Duration::from_millis(30))
}

/// Opens each killed member of a backend, and restores its backup.
async fn check<S>(fixture: &Fixture, backend: &str, parcels_of: fn(&S::State) -> Vec<Parcel>)
where
    S: Replicable<Command = Put, Output = usize>,
{
    let root = fixture.unpack("shelves").join(backend);
    for (kind, has_bytes, is_sealed) in KINDS {
        let commands = puts(has_bytes, is_sealed);
        let expected: Vec<_> = commands.iter().cloned().map(Parcel::from).collect();
        let killed = builder::<S>(&root.join(kind)).moved();
        let restored = builder::<S>(&fixture.scratch(kind));
        restored.restore_backup(root.join(format!("{kind}.backup"))).unwrap();

        for member in [killed, restored] {
            let group = member.start().await.unwrap().with_timeout(PATIENCE);
            assert_eq!(group.read(parcels_of).await.unwrap(), expected, "{kind}");
            assert_eq!(group.propose(commands[0].clone()).await.unwrap(), expected.len() + 1);
            group.stop().await;
        }
    }
}

#[tokio::test]
async fn a_replicated_state_of_each_release_and_its_backup_keep_bytes_and_nested_options() {
    for fixture in SHELVES.fixtures() {
        check::<Shelf>(&fixture, "memory", |shelf| shelf.0.clone()).await;
    }
}

#[tokio::test]
async fn a_replicated_store_of_each_release_and_its_backup_keep_their_records() {
    for fixture in SHELVES.fixtures() {
        check::<OnDisk<Depot>>(&fixture, "disk", Depot::parcels).await;
    }
}
