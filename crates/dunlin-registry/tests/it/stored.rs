//! Checks that data stored by older versions can be opened and used. `tests/data/README.md` lists the
//! fixtures.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dunlin_rafthttp::{Builder, ClusterId, MemberId};
use dunlin_registry::store::{KeyRange, KeyValue, Member, Operation, Put, StoreError};
use dunlin_registry::{
    Begin, Consistency, DirectoryIdentity, LocalRegistry, Lock, Node, NodeConfig, Origin, Registry as _,
    RegistryError, RegistryExt as _, Restore,
};
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::group::{PATIENCE, until};

/// Prefix for keys with a one-second lease, which may have expired.
const SHORT: &[u8] = b"short/";

/// Unpacked voter directories and a description of their contents.
struct Stored {
    dir: tempfile::TempDir,
    expected: Value,
}

impl Stored {
    fn of_version_1(kind: &str) -> Self {
        Self::of("v1-c3559cd", kind)
    }

    fn of(release: &str, kind: &str) -> Self {
        let packed = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(release).join(kind);
        let dir = tempfile::tempdir().unwrap();
        unpack(&packed, dir.path());
        let expected = fs::read_to_string(dir.path().join("expected.json")).unwrap();
        Self { expected: serde_json::from_str(&expected).unwrap(), dir }
    }

    /// The IDs of the voters and their directories.
    fn voters(&self) -> Vec<(u64, PathBuf)> {
        let voter = |voter: &Value| (number(voter, "id"), self.dir.path().join(text(voter, "dir")));
        self.list("dirs").iter().map(voter).collect()
    }

    fn list(&self, name: &str) -> &[Value] {
        self.expected[name].as_array().unwrap()
    }

    async fn check(&self, registry: &LocalRegistry) {
        let (found, _) = registry.range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap();
        self.check_keys(&found.entries);
        let members = registry.members().into_iter().map(|member| (member.id, member.name));
        let expected =
            self.list("members").iter().map(|member| (number(member, "id"), text(member, "name").to_owned()));
        assert!(members.eq(expected));
        let leases = &self.expected["leases"];
        for lease in leases["alive"].as_array().unwrap() {
            registry.keep_alive(lease.as_u64().unwrap()).await.unwrap();
        }
        for lease in leases["over"].as_array().unwrap() {
            let over = registry.keep_alive(lease.as_u64().unwrap()).await.unwrap_err();
            assert!(matches!(over, RegistryError::Store(StoreError::LeaseUnknown { .. })), "{over:?}");
        }
        let lock = Lock::new(registry.clone(), text(&leases["lock"], "name"), Duration::from_secs(5));
        assert_eq!(lock.holder().await.unwrap().unwrap(), text(&leases["lock"], "holder"));
    }

    /// Asserts that `found` is the complete list of keys, with their values, revisions, versions and leases.
    fn check_keys(&self, found: &[KeyValue]) {
        let found: Vec<_> = found.iter().filter(|entry| !entry.key.starts_with(SHORT)).collect();
        let lasts = |entry: &&Value| !text(entry, "text").as_bytes().starts_with(SHORT);
        let expected: Vec<_> = self.list("entries").iter().filter(lasts).collect();
        assert_eq!(found.len(), expected.len(), "number of keys");
        for (found, expected) in found.into_iter().zip(expected) {
            assert_eq!(hex(&found.key), text(expected, "key"));
            let value = &expected["value"];
            match value["hex"].as_str() {
                Some(value) => assert_eq!(hex(&found.value), value),
                None => assert_eq!(
                    (found.value.len() as u64, &*fnv(&found.value)),
                    (number(value, "len"), text(value, "fnv"))
                ),
            }
            let numbers = [found.create_revision, found.mod_revision, found.version, found.lease];
            let names = ["create_revision", "mod_revision", "version", "lease"];
            assert_eq!(
                numbers,
                names.map(|name| number(expected, name)),
                "{names:?} of {}",
                text(expected, "text")
            );
        }
    }

    /// Asserts that previously applied commands aren't applied again, and that new ones work.
    async fn check_commands(&self, registry: &LocalRegistry) {
        let command = &self.expected["command"];
        let (key, value) = (text(command, "key").to_owned().into(), text(command, "value").to_owned().into());
        let again = Operation::Put(Put { key, value, lease: 0 });
        let numbers = (number(command, "client"), number(command, "sequence"));
        let executed = registry.execute_numbered(numbers, again).await.unwrap();
        assert_eq!(executed.revision, number(command, "revision"));
        let revision = registry.put("new", "value", 0).await.unwrap();
        assert!(revision > number(&self.expected, "revision"));
    }
}

fn unpack(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let mut name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            unpack(&path, &to.join(name));
            continue;
        }
        let mut bytes = fs::read(&path).unwrap();
        while let Some(unpacked) = name.strip_suffix(".gz") {
            let mut content = Vec::new();
            GzDecoder::new(&*bytes).read_to_end(&mut content).unwrap();
            (name, bytes) = (unpacked, content);
        }
        fs::write(to.join(name), bytes).unwrap();
    }
}

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap()
}

fn number(value: &Value, name: &str) -> u64 {
    value[name].as_u64().unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The hash that the description contains in place of long values.
fn fnv(bytes: &[u8]) -> String {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    format!("{:016x}", bytes.iter().fold(0xcbf2_9ce4_8422_2325, step))
}

/// Starts a voter from its directory on a free port, and returns it with its URL.
async fn start(dir: &Path) -> (Node, String) {
    let mut config = NodeConfig::recover(dir).unwrap().unwrap();
    config.tick = Duration::from_millis(20);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (Node::start_unguarded(&config, &Begin::Restart, listener, Builder::plain_text).unwrap(), url)
}

fn registry_of(node: &Node) -> LocalRegistry {
    node.registry().with_timeout(PATIENCE)
}

async fn check_single_voter(kind: &str) {
    let stored = Stored::of_version_1(kind);
    let [(_, dir)] = &stored.voters()[..] else { panic!("one voter") };
    let (node, _) = start(dir).await;
    stored.check(&registry_of(&node)).await;
    stored.check_commands(&registry_of(&node)).await;
    node.stop().await;
    drop(node);
    let (node, _) = start(dir).await;
    let new = registry_of(&node).get("new", Consistency::Linearizable).await.unwrap();
    assert_eq!(new.unwrap().value, "value", "after another restart");
    node.stop().await;
}

#[tokio::test]
async fn a_snapshot_and_log_of_version_1_can_be_opened_and_written() {
    check_single_voter("single").await;
}

#[tokio::test]
async fn a_log_of_version_1_with_several_segments_can_be_opened_and_written() {
    check_single_voter("segments").await;
}

#[tokio::test]
async fn a_group_of_version_1_restarts_and_its_lagging_voter_catches_up() {
    let stored = Stored::of_version_1("group");
    let mut nodes = Vec::new();
    for (id, dir) in stored.voters() {
        let (node, url) = start(&dir).await;
        nodes.push((id, node, url));
    }
    // The stored addresses differ from the ones this test uses.
    until(async || {
        for (_, node, _) in &nodes {
            for (id, _, url) in &nodes {
                node.transport().update_peer(MemberId(*id), [url.as_str()]).unwrap();
            }
        }
        nodes.iter().all(|(_, node, _)| node.state().borrow().leader != 0).then_some(())
    })
    .await;
    let first = registry_of(&nodes[0].1);
    for (id, _, url) in &nodes {
        let known = first.members().into_iter().find(|member| member.id == *id).unwrap();
        first.update_member(&Member { urls: vec![url.clone()], ..known }).await.unwrap();
    }
    for (_, node, _) in &nodes {
        stored.check(&registry_of(node)).await;
    }
    stored.check_commands(&first).await;
    for (_, node, _) in &nodes {
        until(async || registry_of(node).get("new", Consistency::Stale).await.unwrap()).await;
    }
    for (_, node, _) in &nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn each_directory_of_version_1_can_be_restored_as_a_new_group() {
    for kind in ["single", "group", "segments"] {
        let stored = Stored::of_version_1(kind);
        let (_, dir) = &stored.voters()[0];
        let member = Member { id: 9, urls: vec!["http://127.0.0.1:1".into()], ..Member::default() };
        let target = stored.dir.path().join("restored");
        Restore::new(MemberId(9), ClusterId(1), &target, vec![member]).from_voter(dir).unwrap();
        let (node, _) = start(&target).await;
        let (found, _) =
            registry_of(&node).range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap();
        stored.check_keys(&found.entries);
        node.stop().await;
    }
}

#[test]
fn an_identity_of_format_1_can_be_read() {
    let stored = Stored::of("v1-b0d6e39", "replaced");
    let DirectoryIdentity { member, place, token, origin, group, voters, .. } =
        DirectoryIdentity::read(stored.dir.path()).unwrap().unwrap();
    assert_eq!((member, place, token, origin), (MemberId(4), 3, 0x5049_73f3_26ac_3bb3, Origin::Joined));
    assert_eq!(group.unwrap().to_string(), text(&stored.expected, "group"));
    let members = stored.list("members").iter().map(|member| json!([member["id"], member["urls"][0]]));
    assert_eq!(json!(voters), members.collect::<Value>());
}

#[tokio::test]
async fn a_backup_of_format_1_can_be_restored() {
    let stored = Stored::of("v1-b0d6e39", "replaced");
    let member = Member { id: 9, urls: vec!["http://127.0.0.1:1".into()], ..Member::default() };
    let [backup, target] = ["registry.backup", "restored"].map(|name| stored.dir.path().join(name));
    Restore::new(MemberId(9), ClusterId(1), &target, vec![member]).from_backup(&backup).unwrap();
    let (node, _) = start(&target).await;
    for expected in stored.list("entries") {
        let key = text(expected, "key").to_owned();
        let found = registry_of(&node).get(key, Consistency::Linearizable).await.unwrap().unwrap();
        assert_eq!(found.value, text(expected, "value"));
        let numbers = ["create_revision", "mod_revision", "version"].map(|name| number(expected, name));
        assert_eq!([found.create_revision, found.mod_revision, found.version], numbers);
    }
    node.stop().await;
}
