//! etcd-specific behavior: request limits, compaction, the space quota, members dying mid-request, and shared
//! clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin_etcd::EtcdRegistry;
use dunlin_registry::store::{KeyRange, Operation, Put, StoreError, Txn, TxnStep};
use dunlin_registry::{Consistency, Registry as _, RegistryError, RegistryExt as _};
use prost::Message;
use tokio::net::TcpListener;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::members::{Members, until_it_responds};

/// Discards the history before a revision.
#[derive(Clone, PartialEq, Message)]
struct CompactionRequest {
    #[prost(int64, tag = "1")]
    revision: i64,
}

/// A response whose contents are ignored.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Ignored {}

/// Sends a request that the registry never makes.
pub(crate) async fn ask<Q: Message + 'static>(
    url: &str,
    path: &'static str,
    message: Q,
) -> Result<(), Status> {
    let mut grpc = Grpc::<Channel>::new(Endpoint::from_shared(url.to_owned()).unwrap().connect_lazy());
    grpc.ready().await.unwrap();
    let codec = ProstCodec::<Q, Ignored>::default();
    grpc.unary(Request::new(message), PathAndQuery::from_static(path), codec).await.map(drop)
}

fn put(key: &str, value: Vec<u8>) -> TxnStep {
    TxnStep::Put(Put { key: key.to_owned().into(), value: value.into(), lease: 0 })
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_watch_from_before_a_compaction_hears_of_it_and_from_where_it_may_go_on() {
    let members = Members::of(1, &[]).await;
    let registry = members.registry();
    let mut revisions = Vec::new();
    for n in 0..10 {
        revisions.push(registry.put("key", n.to_string(), 0).await.unwrap());
    }
    let compact = CompactionRequest { revision: revisions[5].cast_signed() };
    ask(&members.urls()[0], "/etcdserverpb.KV/Compact", compact).await.unwrap();
    let mut late = registry.watch(KeyRange::all(), revisions[2]).await.unwrap();
    let Err(RegistryError::Compacted(compacted)) = late.next().await else { panic!() };
    assert_eq!(compacted.compacted, revisions[5] - 1);
    let mut again = registry.watch(KeyRange::all(), compacted.compacted + 1).await.unwrap();
    assert_eq!(again.next().await.unwrap().revision(), revisions[5]);
}

/// A member that lost its directory restarts at revision 1, just as one restored from a backup restarts at an
/// older revision.
#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_watch_ends_when_the_cluster_comes_back_with_another_store() {
    for puts_after in [0, 30] {
        let mut members = Members::of(1, &[]).await;
        let registry = members.registry();
        // The term increases with each start, which distinguishes the stores when revisions can't.
        members.kill(0);
        members.start(0);
        until_it_responds(&registry).await;
        for n in 0..10 {
            registry.put("key", n.to_string(), 0).await.unwrap();
        }
        let mut watch = registry.watch(KeyRange::all(), 0).await.unwrap();
        members.kill(0);
        members.forget(0);
        members.start(0);
        until_it_responds(&registry).await;
        for n in 0..puts_after {
            registry.put("other", n.to_string(), 0).await.unwrap();
        }
        let ended = tokio::time::timeout(Duration::from_secs(20), watch.next()).await;
        let Ok(Err(RegistryError::Compacted(compacted))) = ended else { panic!("{puts_after}: {ended:?}") };
        // The error says where a new watch can start without missing events.
        let mut again = registry.watch(KeyRange::all(), compacted.compacted + 1).await.unwrap();
        let put = registry.put("key", "", 0).await.unwrap();
        assert_eq!(again.next().await.unwrap().revision(), put);
        // Watching from a revision that only the old store would have reached fails immediately with the same
        // error.
        let late = registry.watch(KeyRange::all(), put + 100).await.unwrap_err();
        assert!(matches!(late, RegistryError::Compacted(_)), "{late:?}");
    }
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn others_in_the_same_cluster_see_nothing_of_ours_nor_we_of_theirs() {
    let members = Members::of(1, &[]).await;
    let (ours, theirs) = (members.registry(), members.registry().with_prefix("/other/").unwrap());
    let (mut our_watch, mut their_watch) =
        (ours.watch(KeyRange::all(), 0).await.unwrap(), theirs.watch(KeyRange::all(), 0).await.unwrap());
    ours.put("key", "ours", 0).await.unwrap();
    theirs.put("key", "theirs", 0).await.unwrap();
    let value = async |registry: &EtcdRegistry| {
        registry.get("key", Consistency::Linearizable).await.unwrap().map(|entry| entry.value)
    };
    assert_eq!(
        (value(&ours).await.unwrap(), value(&theirs).await.unwrap()),
        ("ours".into(), "theirs".into())
    );
    assert_eq!(our_watch.next().await.unwrap().entry.value, "ours");
    assert_eq!(their_watch.next().await.unwrap().entry.value, "theirs");
    assert_eq!(ours.delete(KeyRange::all()).await, Ok(1));
    assert_eq!(value(&theirs).await.unwrap(), "theirs");
    let all = EtcdRegistry::new(members.urls().iter().map(String::as_str)).unwrap().with_prefix("/").unwrap();
    assert_eq!(value(&all).await, None);
    assert_eq!(all.get("other/key", Consistency::Stale).await.unwrap().unwrap().value, "theirs");
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn long_values_come_in_pieces_and_a_request_that_is_too_long_is_rejected() {
    let members = Members::of(1, &[]).await;
    let registry = members.registry();
    let value = |n: u8| vec![n; 1 << 20];
    let first = registry.put("00", value(0), 0).await.unwrap();
    for n in 1..24 {
        registry.put(format!("{n:02}"), value(n), 0).await.unwrap();
    }
    // The range is too large for one message, so the response has the first keys and indicates that there are
    // more.
    let (response, _) = registry.range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap();
    assert!((1..24).contains(&response.entries.len()) && response.has_more, "{}", response.entries.len());
    assert_eq!(response.entries[0].key, "00");
    let mut watch = registry.watch(KeyRange::all(), first).await.unwrap();
    for n in 0..24 {
        let entry = watch.next().await.unwrap().entry;
        assert_eq!((entry.key, entry.value.len()), (format!("{n:02}").into(), 1 << 20));
    }
    let long = Txn { then: vec![put("a", value(1)).into(), put("b", value(1)).into()], ..Txn::default() };
    let rejected = registry.txn(long).await;
    assert!(matches!(rejected, Err(RegistryError::TooLarge { len: 2_000_000.., .. })), "{rejected:?}");
    let twice = Txn { then: vec![put("a", vec![]).into(), put("a", vec![]).into()], ..Txn::default() };
    assert!(matches!(registry.txn(twice).await, Err(RegistryError::Refused { .. })));
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_cluster_without_space_says_how_full_it_is() {
    let members = Members::of(1, &["--quota-backend-bytes", "4000000"]).await;
    let registry = members.registry();
    let put = |n: u8| Operation::Put(Put { key: vec![n].into(), value: vec![n; 1 << 20].into(), lease: 0 });
    let mut rejected = None;
    for n in 1..20 {
        if let Err(error) = registry.execute(put(n)).await {
            rejected = Some(error);
            break;
        }
    }
    let Some(RegistryError::Store(StoreError::Full { len, .. })) = rejected else { panic!("{rejected:?}") };
    assert!(len > 1 << 20, "{len}");
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_member_that_never_responds_keeps_no_read_and_no_watch_and_one_command_at_most() {
    let members = Members::of(1, &[]).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let urls = [format!("http://{}", silent.local_addr().unwrap()), members.urls().remove(0)];
    let client = || {
        let registry = EtcdRegistry::new(urls.iter().map(String::as_str)).unwrap();
        registry.with_timeout(Duration::from_secs(2))
    };
    assert_eq!(client().get("key", Consistency::Linearizable).await, Ok(None));
    client().watch(KeyRange::all(), 0).await.unwrap();
    let registry = client();
    assert_eq!(registry.put("key", "1", 0).await, Err(RegistryError::TimedOut));
    registry.put("key", "2", 0).await.unwrap();
    let entry = registry.get("key", Consistency::Linearizable).await.unwrap().unwrap();
    assert_eq!((entry.version, entry.value.as_ref()), (1, &b"2"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd: runs alone"]
async fn what_was_acknowledged_while_members_die_is_there_and_seen_once() {
    let mut members = Members::of(3, &[]).await;
    let registry = members.registry();
    let mut watch = registry.watch(KeyRange::all(), 0).await.unwrap();
    let writing = tokio::spawn({
        let registry = registry.clone();
        async move {
            let (mut response, mut unknown) = (BTreeMap::new(), 0_u32);
            for n in 0.. {
                match registry.put(n.to_string(), "", 0).await {
                    Ok(revision) => drop(response.insert(n.to_string(), revision)),
                    Err(RegistryError::TimedOut | RegistryError::NoLeader) => unknown += 1,
                    Err(error) => panic!("{error:?}"),
                }
                if registry.get("stop", Consistency::Linearizable).await.is_ok_and(|stop| stop.is_some()) {
                    return (response, unknown);
                }
            }
            unreachable!()
        }
    });
    for place in 0..3 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        members.kill(place);
        tokio::time::sleep(Duration::from_secs(1)).await;
        members.start(place);
        until_it_responds(&registry).await;
    }
    registry.put("stop", "", 0).await.unwrap();
    let (response, unknown) = writing.await.unwrap();
    registry.put("last", "", 0).await.unwrap();
    let mut seen = BTreeMap::new();
    loop {
        let event = watch.next().await.unwrap();
        if event.entry.key == "last" {
            break;
        }
        let key = String::from_utf8(event.entry.key.to_vec()).unwrap();
        assert_eq!(event.entry.version, 1, "{key} was put once");
        assert!(seen.insert(key, event.entry.mod_revision).is_none(), "no event comes twice");
    }
    assert!(response.len() > 10, "{} and {unknown}", response.len());
    for (key, revision) in response {
        assert_eq!(seen.get(&key), Some(&revision), "{key}");
    }
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_watch_leaves_a_frozen_member_without_a_request_and_misses_nothing() {
    let members = Members::of(3, &[]).await;
    let urls = members.urls();
    until_it_responds(&EtcdRegistry::new([urls[0].as_str()]).unwrap()).await;
    let writer = EtcdRegistry::new(urls[1..].iter().map(String::as_str)).unwrap();
    let watcher = members.registry();
    let mut watch = watcher.watch(KeyRange::all(), 0).await.unwrap();
    members.freeze(0);
    until_it_responds(&writer).await;
    let puts = [writer.put("a", "", 0).await.unwrap(), writer.put("b", "", 0).await.unwrap()];
    for put in puts {
        let event = tokio::time::timeout(Duration::from_secs(4), watch.next()).await.unwrap();
        assert_eq!(event.unwrap().revision(), put);
    }
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_watch_ends_if_its_only_member_is_frozen_or_cut_off() {
    for frozen in [0..1, 1..3] {
        let members = Members::of(3, &[]).await;
        let registry = EtcdRegistry::new([members.urls()[0].as_str()]).unwrap();
        let registry = registry.with_timeout(Duration::from_secs(2));
        until_it_responds(&registry).await;
        let mut watch = registry.watch(KeyRange::all(), 0).await.unwrap();
        frozen.for_each(|place| members.freeze(place));
        let ended = tokio::time::timeout(Duration::from_secs(10), watch.next()).await.unwrap();
        assert!(ended.unwrap_err().is_retryable());
    }
}
