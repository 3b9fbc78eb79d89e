//! The directories and backups of the registry's voters.
//!
//! Voters listen on free ports here. Each one's peers are pinned to those, so none dials a stored address.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use dunlin_rafthttp::{Builder, ClusterId, MemberId, PeerUrls};
use dunlin_registry::store::{KeyRange, KeyValue, Member, Operation, Put, StoreError};
use dunlin_registry::{
    Begin, Consistency, DirectoryIdentity, LocalRegistry, Lock, Node, NodeConfig, Registry, RegistryError,
    RegistryExt as _, Restore,
};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::fixtures::{Fixture, GROUP, REPLACED, SEGMENTS, SERVED, SINGLE, Set};
use super::support::PATIENCE;

/// The highest ID in any stored log, including removed members.
const MEMBER_ID_MAX: u64 = 4;

/// The prefix of keys whose lease lasts for a second, so they may have expired.
const SHORT_LIVED: &str = "short/";

/// Starts the voters of a group.
async fn start(dirs: impl IntoIterator<Item = PathBuf>) -> Vec<Node> {
    let addrs: BTreeMap<_, _> =
        (1..=MEMBER_ID_MAX).map(|id| (MemberId(id), dunlin_test_ports::reserve().unwrap())).collect();
    let pin = {
        let addrs = addrs.clone();
        move |builder: Builder| {
            addrs.iter().fold(builder.plain_text(), |builder, (id, addr)| {
                builder.pinned_urls(*id, PeerUrls::new([&*format!("http://{addr}")]).unwrap())
            })
        }
    };

    let mut nodes = Vec::new();
    for dir in dirs {
        let mut config = NodeConfig::recover(dir).unwrap().unwrap();
        config.tick = Duration::from_millis(30);
        let listener = TcpListener::bind(addrs[&config.id]).await.unwrap();
        nodes.push(Node::open(&config, &Begin::Restart, listener, pin.clone()).await.unwrap());
    }
    nodes
}

async fn stop(nodes: &[Node]) {
    join_all(nodes.iter().map(Node::stop)).await;
}

fn registry_of(node: &Node) -> LocalRegistry {
    node.registry().with_timeout(PATIENCE)
}

async fn read(registry: &impl Registry, range: KeyRange) -> Vec<KeyValue> {
    let (found, _) = registry.range(range, 0, Consistency::Linearizable).await.unwrap();
    assert!(!found.has_more);
    found.entries
}

/// Asserts that the keys below a prefix are those that `dunlin kv get --json` listed.
pub(super) async fn check_listed_keys(registry: &impl Registry, prefix: &str, listed: &Value) {
    let found = read(registry, KeyRange::prefix(prefix.to_owned())).await;
    let listed = listed.as_array().unwrap();
    assert_eq!(found.len(), listed.len());

    for (found, listed) in found.iter().zip(listed) {
        assert_eq!(found.key, listed["key"].as_str().unwrap());
        assert_eq!(found.value, listed["value"].as_str().unwrap());
        let numbers = ["create_revision", "mod_revision", "version"].map(|name| number(&listed[name]));
        assert_eq!([found.create_revision, found.mod_revision, found.version], numbers, "{listed}");
    }
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Describes a key as an archive's `expected.json` does, which has the FNV hash of a long value.
fn describe(entry: &KeyValue) -> Value {
    let value = if entry.value.len() > 300 {
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        let hash = entry.value.iter().fold(0xcbf2_9ce4_8422_2325, step);
        json!({ "len": entry.value.len(), "fnv": format!("{hash:016x}") })
    } else {
        json!({ "hex": hex(&entry.value) })
    };

    json!({
        "key": hex(&entry.key),
        "text": String::from_utf8_lossy(&entry.key).chars().take(40).collect::<String>(),
        "value": value,
        "create_revision": entry.create_revision,
        "mod_revision": entry.mod_revision,
        "version": entry.version,
        "lease": entry.lease,
    })
}

async fn check_keys_and_members(registry: &LocalRegistry, expected: &Value) {
    let lasts = |entry: &Value| !entry["text"].as_str().unwrap().starts_with(SHORT_LIVED);
    let found: Vec<_> = read(registry, KeyRange::all()).await.iter().map(describe).filter(lasts).collect();
    let entries: Vec<_> =
        expected["entries"].as_array().unwrap().iter().filter(|entry| lasts(entry)).collect();
    assert_eq!(found.len(), entries.len());
    for (found, entry) in found.iter().zip(entries) {
        assert_eq!(found, entry);
    }

    let members = registry.members().into_iter().map(|member| {
        json!({ "id": member.id, "name": member.name, "urls": member.urls, "is_learner": member.is_learner })
    });
    assert_eq!(members.collect::<Value>(), expected["members"]);
    assert_eq!(registry.cluster_id(), expected["cluster"]);
}

async fn check_leases(registry: &LocalRegistry, leases: &Value) {
    for lease in leases["alive"].as_array().unwrap() {
        registry.keep_alive(number(lease)).await.unwrap();
    }
    for lease in leases["over"].as_array().unwrap() {
        let error = registry.keep_alive(number(lease)).await.unwrap_err();
        assert!(matches!(error, RegistryError::Store(StoreError::LeaseUnknown { .. })), "{error:?}");
    }

    let lock = Lock::new(registry.clone(), "locks/leader", PATIENCE);
    assert_eq!(lock.holder().await.unwrap().unwrap(), leases["lock"]["holder"].as_str().unwrap());
}

async fn check_writes(registry: &LocalRegistry, expected: &Value) {
    // A retry of an applied command returns its first result.
    let command = &expected["command"];
    let retry = Operation::Put(Put { key: "numbered/3".into(), value: "once".into(), lease: 0 });
    let id = (number(&command["client"]), number(&command["sequence"]));
    assert_eq!(registry.execute_numbered(id, retry).await.unwrap().revision, command["revision"]);
    assert!(registry.put("new", "value", 0).await.unwrap() > number(&expected["revision"]));

    // The ID of a removed member is never used again.
    for id in expected["removed"].as_array().unwrap() {
        let urls = vec![format!("http://{}", dunlin_test_ports::reserve().unwrap())];
        let added = registry.add_learner(&Member { id: number(id), urls, ..Member::default() }).await;
        assert!(matches!(added, Err(RegistryError::Member(_))), "{added:?}");
    }
}

async fn check_archives(set: Set, name: &str) {
    for fixture in set.fixtures() {
        let dir = fixture.unpack(name);
        let expected: Value =
            serde_json::from_slice(&std::fs::read(dir.join("expected.json")).unwrap()).unwrap();
        let voters = expected["dirs"].as_array().unwrap();
        let nodes = start(voters.iter().map(|voter| dir.join(voter["dir"].as_str().unwrap()))).await;

        for node in &nodes {
            check_keys_and_members(&registry_of(node), &expected).await;
        }
        check_leases(&registry_of(&nodes[0]), &expected["leases"]).await;
        check_writes(&registry_of(&nodes[0]), &expected).await;
        stop(&nodes).await;
    }
}

#[tokio::test]
async fn a_voter_of_each_release_keeps_its_snapshot_and_its_log() {
    check_archives(SINGLE, "single").await;
}

#[tokio::test]
async fn a_group_of_each_release_restarts_and_its_lagging_voter_catches_up() {
    check_archives(GROUP, "group").await;
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn a_log_of_each_release_keeps_all_of_its_segments() {
    check_archives(SEGMENTS, "segments").await;
}

#[tokio::test]
async fn a_killed_voter_without_an_identity_keeps_its_keys() {
    for fixture in SERVED.fixtures() {
        let nodes = start([fixture.copy("served/voter")]).await;
        let registry = registry_of(&nodes[0]);

        for entry in fixture.json("served/expected.json")["entries"].as_array().unwrap() {
            check_listed_keys(&registry, entry["key"].as_str().unwrap(), &json!([entry])).await;
        }
        check_listed_keys(&registry, "gone", &json!([])).await;
        stop(&nodes).await;
    }
}

#[tokio::test]
async fn killed_voters_of_each_release_keep_their_identities_and_a_replaced_member() {
    for fixture in REPLACED.fixtures() {
        let expected = fixture.json("expected.json");
        let root = fixture.unpack("replaced");
        let dirs = ["1", "2", "3"].map(|place| root.join(place));
        let nodes = start(dirs.clone()).await;

        for node in &nodes {
            check_listed_keys(&registry_of(node), "kept/", &expected["entries"]).await;
        }
        let members =
            registry_of(&nodes[0]).members().into_iter().map(|member| json!([member.id, member.urls]));
        let listed = expected["members"].as_array().unwrap().iter().map(|of| json!([of["id"], of["urls"]]));
        assert_eq!(members.collect::<Value>(), listed.collect::<Value>());
        stop(&nodes).await;

        for (dir, (member, place)) in dirs.iter().zip([(1, 1), (2, 2), (4, 3)]) {
            let identity = DirectoryIdentity::read(dir).unwrap().unwrap();
            assert_eq!((identity.member, identity.place), (MemberId(member), place));
            assert_eq!(identity.group.unwrap().to_string(), expected["group"]);
        }
    }
}

/// Restores a new group of one voter, and checks its keys.
async fn check_restored(fixture: &Fixture, restore: impl FnOnce(Restore)) {
    let expected = fixture.json("expected.json");
    let target = fixture.scratch("restored");
    let urls = vec![format!("http://{}", dunlin_test_ports::reserve().unwrap())];
    restore(Restore::new(
        MemberId(1),
        ClusterId(1),
        &target,
        vec![Member { id: 1, urls, ..Member::default() }],
    ));

    let nodes = start([target]).await;
    let registry = registry_of(&nodes[0]);
    check_listed_keys(&registry, "kept/", &expected["entries"]).await;
    assert!(registry.put("new", "value", 0).await.unwrap() > number(&expected["revision"]));
    stop(&nodes).await;
}

#[tokio::test]
async fn a_backup_of_each_release_can_be_restored() {
    for fixture in REPLACED.fixtures() {
        let backup = fixture.path("registry.backup");
        check_restored(&fixture, |restore| _ = restore.from_backup(&backup).unwrap()).await;
    }
}

#[tokio::test]
async fn a_directory_of_each_release_can_be_restored_as_a_new_group() {
    for fixture in REPLACED.fixtures() {
        let dir = fixture.unpack("replaced").join("1");
        check_restored(&fixture, |restore| _ = restore.from_voter(&dir).unwrap()).await;
    }
}
