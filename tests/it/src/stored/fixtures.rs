//! Which release wrote which files, and temporary copies of them.
//!
//! Invariant: every file of a release belongs to a [`Set`], and tests get their files only from sets. So no
//! file goes unread, and no test passes because its files are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dunlin::{App, FileStore, Node};
use flate2::read::GzDecoder;
use ring::digest::{Context, SHA256};
use serde_json::Value;
use tempfile::TempDir;

/// The folders in the order of their releases, each with the start of a SHA-256 hash of its files.
const RELEASES: [(&str, u32); 13] = [
    ("c3559cd", 0x2be5_f576),
    ("b0d6e39", 0xe290_590c),
    ("84bf08c", 0x1b3b_d6de),
    ("2d1f146", 0x3e92_577a),
    ("e77a2a8", 0xb041_b48a),
    ("b6f16bd", 0x6e4f_4693),
    ("ace54ed", 0xc99e_ff4e),
    ("159b6a0", 0x133a_e364),
    ("18c45de", 0x5ca2_062e),
    ("e1c365b", 0xafa0_d00b),
    ("1f02c73", 0x5689_3471),
    ("e44f9aa", 0x389c_2c95),
    ("10ae63d", 0x2eee_73cc),
];

pub(super) const SERVED: Set = Set::new(&["served"], "c3559cd", "c3559cd");
pub(super) const SINGLE: Set = Set::new(&["single.tar.gz"], "b0d6e39", "159b6a0");
pub(super) const GROUP: Set = Set::new(&["group.tar.gz"], "b0d6e39", "159b6a0");
pub(super) const SEGMENTS: Set = Set::new(&["segments.tar.gz"], "b0d6e39", "159b6a0");
pub(super) const REPLACED: Set =
    Set::new(&["replaced.tar.gz", "registry.backup", "expected.json"], "b0d6e39", "159b6a0");
pub(super) const REPLICATED: Set = Set::new(&["replicated.tar.gz"], "18c45de", "18c45de");
pub(super) const SECRETS: Set =
    Set::new(&["api-keys.toml", "api-keys.json", "dunlin.secret"], "b0d6e39", "159b6a0");
pub(super) const API_DOCUMENT: Set = Set::new(&["api.json"], "84bf08c", "159b6a0");
pub(super) const FARMS: Set = Set::new(&["rooms"], "b0d6e39", "159b6a0");
pub(super) const VAULTS: Set = Set::new(&["store", "postgres.sql", "stores.json"], "84bf08c", "159b6a0");
pub(super) const ERASED: Set = Set::new(&["erased", "cluster.sql.gz", "cluster.json"], "2d1f146", "159b6a0");
pub(super) const DUELS: Set = Set::new(&["match", "match.sql.gz", "match.json"], "2d1f146", "159b6a0");
pub(super) const ARENAS: Set = Set::new(&["ranked", "ranked.sql.gz", "ranked.json"], "e77a2a8", "159b6a0");
pub(super) const SCRIPTED: Set =
    Set::new(&["scripted", "scripted.sql.gz", "scripted.json"], "b6f16bd", "159b6a0");
pub(super) const DESKS: Set = Set::new(&["desks"], "ace54ed", "159b6a0");
pub(super) const JOURNAL: Set = Set::new(&["journal"], "ace54ed", "159b6a0");
pub(super) const TABLES: Set = Set::new(&["tables.sql.gz"], "ace54ed", "159b6a0");
pub(super) const JOINS: Set = Set::new(&["joins.sql.gz"], "18c45de", "e1c365b");
pub(super) const STRUCK: Set =
    Set::new(&["struck", "struck.sql.gz", "struck-cluster.sql.gz"], "18c45de", "18c45de");
pub(super) const ZONES: Set =
    Set::new(&["zones", "zones.sql.gz", "zones-cluster.sql.gz", "zones.json"], "e1c365b", "e1c365b");
pub(super) const RETURNS: Set = Set::new(&["returns"], "1f02c73", "1f02c73");
pub(super) const SHELVES: Set = Set::new(&["shelves.tar.gz"], "1f02c73", "1f02c73");
pub(super) const BAGS: Set = Set::new(&["bags", "bags.sql.gz"], "e44f9aa", "e44f9aa");
pub(super) const COMMANDS: Set = Set::new(&["commands"], "10ae63d", "10ae63d");

// The `stored` modules of `dunlin-scripts` and `dunlin-cli` read these, since they need Node or the command.
const CHEST: Set = Set::new(&["chest"], "ace54ed", "159b6a0");
const SOURCE: Set = Set::new(&["source"], "2d1f146", "2d1f146");
const NPM_PACKAGES: Set = Set::new(&["npm-packages.tar.gz"], "18c45de", "18c45de");
const MODULES: Set = Set::new(&["modules.tar.gz"], "e1c365b", "e1c365b");

const SETS: [Set; 28] = [
    SERVED,
    SINGLE,
    GROUP,
    SEGMENTS,
    REPLACED,
    REPLICATED,
    SECRETS,
    API_DOCUMENT,
    FARMS,
    VAULTS,
    ERASED,
    DUELS,
    ARENAS,
    SCRIPTED,
    DESKS,
    JOURNAL,
    TABLES,
    JOINS,
    STRUCK,
    ZONES,
    RETURNS,
    SHELVES,
    BAGS,
    COMMANDS,
    CHEST,
    SOURCE,
    NPM_PACKAGES,
    MODULES,
];

/// How the files of a `FileStore` begin that a node reads without changing them.
const READ_WITHOUT_TOKEN: [&str; 3] = ["_api-", "_revocations-", "_seats_"];

/// Files and folders that belong together, and the range of releases that have them.
#[derive(Clone, Copy)]
pub(super) struct Set {
    names: &'static [&'static str],
    first: &'static str,
    last: &'static str,
}

impl Set {
    const fn new(names: &'static [&'static str], first: &'static str, last: &'static str) -> Self {
        Self { names, first, last }
    }

    /// Returns the set's fixture of each release, oldest first.
    pub(super) fn fixtures(self) -> impl Iterator<Item = Fixture> {
        self.releases().map(move |release| Fixture { set: self, release, dir: TempDir::new().unwrap() })
    }

    fn releases(self) -> impl Iterator<Item = &'static str> {
        let index = |name| RELEASES.iter().position(|(release, _)| *release == name).unwrap();
        let (first, last) = (index(self.first), index(self.last));
        assert!(first <= last, "{:?} has no release", self.names);
        (first..=last).map(|index| RELEASES[index].0)
    }
}

/// One release's files of a set, with a temporary folder for copies.
pub(super) struct Fixture {
    set: Set,
    pub(super) release: &'static str,
    dir: TempDir,
}

impl Fixture {
    /// Returns the path of an original, which a test must only read.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        let is_in_set = self.set.names.iter().any(|own| Path::new(name).starts_with(own));
        assert!(is_in_set, "{name} is in another set");
        root().join(self.release).join(name)
    }

    /// Reads a text file, which may be compressed.
    pub(super) fn text(&self, name: &str) -> String {
        if !name.ends_with(".gz") {
            return fs::read_to_string(self.path(name)).unwrap();
        }

        let mut text = String::new();
        GzDecoder::new(File::open(self.path(name)).unwrap()).read_to_string(&mut text).unwrap();
        text
    }

    pub(super) fn json(&self, name: &str) -> Value {
        serde_json::from_str(&self.text(name)).unwrap()
    }

    /// Returns a path in the temporary folder.
    pub(super) fn scratch(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Copies a folder, and returns the copy.
    pub(super) fn copy(&self, name: &str) -> PathBuf {
        let copy = self.scratch(name);
        for (path, bytes) in read_all(&self.path(name)) {
            let path = copy.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        copy
    }

    /// Unpacks `NAME.tar.gz`, and returns its folder.
    pub(super) fn unpack(&self, name: &str) -> PathBuf {
        let archive = File::open(self.path(&format!("{name}.tar.gz"))).unwrap();
        tar::Archive::new(GzDecoder::new(archive)).unpack(self.dir.path()).unwrap();
        self.scratch(name)
    }

    /// Starts a node on a copy of a `FileStore`, and runs `check`, which must open every room in it.
    pub(super) async fn with_store(&self, name: &str, app: App, check: impl AsyncFnOnce(&Arc<Node>)) {
        let copy = self.copy(name);
        let node = app.room_store(FileStore::open(&copy).unwrap()).local().await.unwrap();
        check(&node).await;
        node.stop().await;

        // Each opening of a room has a new token, which is in the room's file.
        let now = read_all(&copy);
        for (file, bytes) in read_all(&self.path(name)) {
            let is_room = !READ_WITHOUT_TOKEN.iter().any(|start| file.starts_with(start));
            assert!(!is_room || now.get(&file) != Some(&bytes), "the test never opened {name}/{file}");
        }
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_failed(self);
        }
    }
}

fn print_failed(fixture: &Fixture) {
    eprintln!("while reading {:?} of release {}", fixture.set.names, fixture.release);
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("data/releases")
}

fn names_in(dir: &Path) -> BTreeSet<String> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// Reads all files below a folder, by their relative paths.
fn read_all(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    for name in names_in(dir) {
        let path = dir.join(&name);
        if path.is_dir() {
            files
                .extend(read_all(&path).into_iter().map(|(inner, bytes)| (format!("{name}/{inner}"), bytes)));
        } else {
            files.insert(name, fs::read(path).unwrap());
        }
    }
    files
}

#[test]
fn each_release_has_exactly_the_files_of_its_sets() {
    assert_eq!(names_in(&root()), RELEASES.map(|(release, _)| release.to_owned()).into());

    for (release, _) in RELEASES {
        let sets = SETS.iter().filter(|set| set.releases().any(|own| own == release));
        let claimed = sets.flat_map(|set| set.names).map(|name| (*name).to_owned()).collect();
        assert_eq!(names_in(&root().join(release)), claimed, "{release}");
    }
}

#[test]
fn the_files_of_each_release_are_unchanged() {
    for (release, expected) in RELEASES {
        let mut hash = Context::new(&SHA256);
        for (path, bytes) in read_all(&root().join(release)) {
            hash.update(path.as_bytes());
            hash.update(&bytes);
        }

        let found = u32::from_be_bytes(*hash.finish().as_ref().first_chunk().unwrap());
        assert!(found == expected, "the files of {release} now have the hash {found:#010x}: restore them");
    }
}
