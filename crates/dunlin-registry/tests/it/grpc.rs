//! The registry over gRPC.

use std::time::Duration;

use dunlin_rafthttp::MemberId;
use dunlin_registry::grpc::{self, RemoteError, RemoteRegistry};
use dunlin_registry::limits::{KEY_LEN_MAX, REQUEST_TIMEOUT};
use dunlin_registry::nodes::{Announced, NodeRecord, Nodes, ask_to_stop, stop_asked};
use dunlin_registry::store::{
    Answer, Claim, EventKind, KeyRange, LeaseGrant, Operation, Put, StoreError, TxnStep,
};
use dunlin_registry::{Consistency, NodeConfig, Registry as _, RegistryError, RegistryExt as _};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::TcpListenerStream;

use crate::group::{Group, PATIENCE, until};

/// A member's gRPC server. Dropping the sender closes its connections.
type Serving = (oneshot::Sender<()>, JoinHandle<()>);

/// A group whose members are served over gRPC.
pub(crate) struct Served {
    pub(crate) group: Group,
    pub(crate) urls: Vec<String>,
    serving: Vec<Serving>,
}

impl Served {
    pub(crate) async fn of(count: u64) -> Self {
        Self::with(count, |_| {}).await
    }

    pub(crate) async fn with(count: u64, set: fn(&mut NodeConfig)) -> Self {
        let mut served = Self { group: Group::with(count, set).await, urls: Vec::new(), serving: Vec::new() };
        for id in 1..=count {
            let listener = crate::group::listener().await;
            served.urls.push(format!("http://{}", listener.local_addr().unwrap()));
            let serving = served.serve(id, listener);
            served.serving.push(serving);
        }
        served
    }

    fn serve(&self, id: u64, listener: TcpListener) -> Serving {
        let (end, ended) = oneshot::channel();
        let ended = async move { drop(ended.await) };
        let router = tonic::transport::Server::builder()
            .add_service(grpc::service(self.group.registry(id)))
            .serve_with_incoming_shutdown(TcpListenerStream::new(listener), ended);
        (end, tokio::spawn(async move { router.await.unwrap() }))
    }

    /// Serves a member again at the same address.
    async fn restart_server(&mut self, id: u64) {
        let place = usize::try_from(id).unwrap() - 1;
        let addr = self.urls[place].trim_start_matches("http://").to_owned();
        let listener = until(async || TcpListener::bind(&addr).await.ok()).await;
        self.serving[place] = self.serve(id, listener);
    }

    /// Stops a member and restarts it from its directory.
    async fn restart(&mut self, id: u64) {
        self.kill(id).await;
        self.group.restart(id).await;
        self.restart_server(id).await;
    }

    /// Replaces the group with a new, empty one at the same addresses.
    async fn replace(&mut self) {
        let count = self.urls.len() as u64;
        for id in 1..=count {
            self.kill(id).await;
        }
        self.group = Group::of(count).await;
        for id in 1..=count {
            self.restart_server(id).await;
        }
    }

    pub(crate) fn client(&self) -> RemoteRegistry {
        RemoteRegistry::new(self.urls.iter().map(String::as_str)).unwrap().with_timeout(PATIENCE)
    }

    pub(crate) async fn kill(&mut self, id: u64) {
        self.group.kill(id).await;
        let (end, serving) = &mut self.serving[usize::try_from(id).unwrap() - 1];
        *end = oneshot::channel().0;
        timeout(PATIENCE, serving).await.unwrap().unwrap();
    }
}

fn put(key: &str, value: &str) -> Operation {
    Operation::Put(Put { key: key.to_owned().into(), value: value.to_owned().into(), lease: 0 })
}

#[tokio::test]
async fn changes_over_grpc_are_visible_at_the_members() {
    let served = Served::of(3).await;
    let client = served.client();
    assert_eq!(client.execute(put("key", "value")).await.unwrap().answer, Some(Answer::Put(false)));
    let (response, revision) = client.range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap();
    assert_eq!((response.entries[0].value.as_ref(), revision), (&b"value"[..], 1));
    let near = served.group.registry(3).get("key", Consistency::Linearizable).await.unwrap();
    assert_eq!(near, response.entries.into_iter().next());
    let status = client.status().await.unwrap();
    assert_eq!((status.members.len(), status.leader), (3, served.group.leader().await));
}

#[tokio::test]
async fn a_rejection_over_grpc_is_that_of_the_store_and_further_commands_work() {
    let served = Served::of(1).await;
    let client = served.client();
    let grant = Operation::LeaseGrant(LeaseGrant { lease: 5, ttl_ms: 10 });
    let rejected = client.execute(grant).await.unwrap_err();
    assert!(matches!(rejected, RegistryError::Store(StoreError::LeaseTtl { ttl_ms: 10 })), "{rejected:?}");
    client.execute(put("key", "value")).await.unwrap();
    let nothing = TxnStep::Put(Put::default()).into();
    let txn = dunlin_registry::store::Txn { then: vec![nothing], ..Default::default() };
    let rejected = client.execute(Operation::Txn(txn)).await.unwrap_err();
    assert!(matches!(rejected, RegistryError::Store(StoreError::KeyEmpty)), "{rejected:?}");
}

#[tokio::test]
async fn an_unlimited_timeout_does_not_overflow() {
    let served = Served::of(1).await;
    let client = served.client().with_timeout(Duration::MAX);
    client.execute(put("key", "1")).await.unwrap();
}

#[tokio::test]
async fn a_client_switches_to_another_member_when_its_member_fails() {
    let mut served = Served::of(3).await;
    let client = served.client();
    let (writer, first) = (client.clone(), put("key", "1"));
    tokio::spawn(async move { writer.execute(first).await.unwrap() }).await.unwrap();
    let mut watch = client.watch(KeyRange::key("key"), 0).await.unwrap();
    served.kill(1).await;
    client.execute(put("key", "2")).await.unwrap();
    let event = watch.next().await.unwrap();
    assert_eq!((event.kind, event.entry.value.as_ref()), (EventKind::Put, &b"2"[..]));
    client.execute(put("key", "3")).await.unwrap();
    assert_eq!(watch.next().await.unwrap().entry.version, 3, "each command was applied once");
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_stalled_member_takes_only_a_part_of_the_time_of_a_request() {
    let served = Served::of(2).await;
    // The kernel accepts connections here, but nothing ever responds.
    let still = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", still.local_addr().unwrap());
    let urls = std::iter::once(&url).chain(&served.urls).map(String::as_str);
    let client = RemoteRegistry::new(urls).unwrap().with_timeout(Duration::from_secs(15));
    let begin = std::time::Instant::now();
    client.execute(put("key", "value")).await.unwrap();
    assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
    let again = std::time::Instant::now();
    client.range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap();
    assert!(again.elapsed() < Duration::from_secs(5), "the member is avoided now: {:?}", again.elapsed());
}

#[tokio::test]
async fn a_remote_watch_begins_at_a_revision_and_can_be_resumed() {
    let served = Served::of(1).await;
    let client = served.client();
    for n in 1..=20 {
        client.execute(put("key", &n.to_string())).await.unwrap();
    }
    let mut watch = client.watch(KeyRange::all(), 11).await.unwrap();
    for revision in 11..=20 {
        assert_eq!(watch.next().await.unwrap().revision(), revision);
    }
    assert_eq!(watch.resume_revision(), 21);
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn without_a_quorum_a_request_ends_at_its_timeout() {
    let mut served = Served::of(3).await;
    served.kill(2).await;
    served.kill(3).await;
    let client = served.client().with_timeout(Duration::from_millis(800));
    let begin = std::time::Instant::now();
    let late = client.execute(put("key", "value")).await.unwrap_err();
    assert!(matches!(late, RegistryError::TimedOut), "{late:?}");
    assert!(client.last_failure().is_some(), "the cause of the timeout is known");
    assert!(begin.elapsed() < Duration::from_secs(3));
    assert!(matches!(RemoteRegistry::new([]), Err(RemoteError::Nobody)));
    let near = served.group.registry(1).with_timeout(Duration::from_millis(100)).put("k", "", 0).await;
    assert!(matches!(near, Err(RegistryError::TimedOut | RegistryError::NoLeader)));
}

#[tokio::test]
async fn a_new_member_joins_through_any_member_and_learns_the_members() {
    let mut served = Served::of(3).await;
    let leader = served.group.leader().await;
    let follower = usize::try_from(served.group.others(leader)[0]).unwrap() - 1;
    let client = RemoteRegistry::new([&*served.urls[follower]]).unwrap().with_timeout(PATIENCE);
    let listener = crate::group::listener().await;
    let url = format!("http://{}", listener.local_addr().unwrap());
    let me = dunlin_registry::store::Member { id: 4, urls: vec![url], ..Default::default() };
    let (cluster, members) = client.join(&me).await.unwrap();
    assert_eq!((cluster, members.len()), (served.group.cluster(), 4));
    // A retry doesn't change the group again.
    assert_eq!(client.join(&me).await.unwrap().1.len(), 4);
    served.group.start_joined(4, members, listener);
    until(async || {
        let voters = client.status().await.ok()?.members.into_iter().filter(|member| !member.is_learner);
        (voters.count() == 4).then_some(())
    })
    .await;
    client.transfer_leadership(4).await.unwrap();
    until(async || (client.status().await.ok()?.leader == 4).then_some(())).await;
    client.remove_member(4).await.unwrap();
    let gone = client.add_member(&me).await.unwrap_err();
    assert!(matches!(&gone, RegistryError::Refused { reason } if reason.contains("was removed")), "{gone:?}");
}

#[tokio::test]
async fn a_watch_of_a_replaced_group_ends_as_compacted() {
    let mut served = Served::of(1).await;
    let client = served.client();
    let mut watch = client.watch(KeyRange::key("key"), 0).await.unwrap();
    for _ in 0..50 {
        client.put("key", "", 0).await.unwrap();
    }
    while watch.next().await.unwrap().revision() < 50 {}
    served.replace().await;
    let ended = timeout(PATIENCE, watch.next()).await.unwrap();
    assert!(matches!(ended, Err(RegistryError::Compacted(_))), "{ended:?}");
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn nodes_find_each_other_after_the_registry_was_replaced() {
    let mut served = Served::of(1).await;
    let client = || served.client();
    let record = |id| NodeRecord { id, name: format!("node-{id}"), ..NodeRecord::default() };
    let (one, two) = (client(), client());
    let _one = Announced::announce(one.clone(), record(1), Duration::from_secs(1)).await.unwrap();
    // More revisions than the new group will have.
    for _ in 0..100 {
        one.put("busy", "", 0).await.unwrap();
    }
    let nodes = Nodes::watch(one.clone()).await.unwrap();
    served.replace().await;
    let _two = Announced::announce(two, record(2), Duration::from_secs(1)).await.unwrap();
    let mut table = nodes.subscribe();
    let both = table.wait_for(|table| table.len() == 2);
    timeout(PATIENCE, both).await.unwrap().unwrap();
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_request_to_stop_is_noticed_after_all_members_started_again_from_snapshots() {
    let mut served =
        Served::with(3, |config| (config.snapshot_entries, config.snapshot_tail) = (10, 2)).await;
    let client = served.client();
    let waits = client.clone();
    let asked = tokio::spawn(async move { stop_asked(&waits, 1).await });
    for _ in 0..50 {
        client.put("busy", "", 0).await.unwrap();
    }
    for id in 1..=3 {
        served.restart(id).await;
        served.group.leader().await;
    }
    assert!(!asked.is_finished());
    ask_to_stop(&client, 1).await.unwrap();
    timeout(PATIENCE, asked).await.unwrap().unwrap();
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_revision_that_is_longer_than_a_message_is_compacted_and_the_watch_can_begin_after_it() {
    let served = Served::of(1).await;
    let client = served.client();
    let mut watch = client.watch(KeyRange::prefix("long/"), 0).await.unwrap();
    // When all keys are deleted at once, their names alone exceed the message size limit.
    let keys = 18 * 1024 * 1024 / KEY_LEN_MAX;
    let name = |n: usize| format!("long/{n:0width$}", width = KEY_LEN_MAX - 5);
    for first in (0..keys).step_by(100) {
        let put = |n| TxnStep::Put(Put { key: name(n).into(), ..Put::default() }).into();
        let then = (first..keys.min(first + 100)).map(put).collect();
        client.txn(dunlin_registry::store::Txn { then, ..Default::default() }).await.unwrap();
    }
    for _ in 0..keys {
        watch.next().await.unwrap();
    }
    assert_eq!(client.delete(KeyRange::prefix("long/")).await.unwrap(), keys as u64);
    let Err(RegistryError::Compacted(compacted)) = watch.next().await else { panic!() };
    let mut watch = client.watch(KeyRange::prefix("long/"), compacted.compacted + 1).await.unwrap();
    client.put("long/after", "", 0).await.unwrap();
    assert_eq!(watch.next().await.unwrap().entry.key, "long/after");
}

#[tokio::test]
async fn a_watch_detects_a_replaced_group_with_more_revisions() {
    let mut served = Served::of(1).await;
    let identity = |group| Claim { group, ..Claim::default() };
    let client = served.client();
    // When the watch begins, the group has no identity yet.
    let mut watch = client.watch(KeyRange::key("quiet"), 0).await.unwrap();
    served.group.registry(1).claim(&identity(7)).await.unwrap();
    assert!(timeout(Duration::from_millis(500), watch.next()).await.is_err());
    served.replace().await;
    served.group.registry(1).claim(&identity(8)).await.unwrap();
    served.group.registry(1).put("busy", "", 0).await.unwrap();
    let ended = timeout(PATIENCE, watch.next()).await.unwrap();
    assert!(matches!(ended, Err(RegistryError::Compacted(_))), "{ended:?}");
}

#[tokio::test]
async fn a_watch_leaves_a_member_that_is_cut_off_and_misses_nothing() {
    let served = Served::of(3).await;
    let (cut_off, writer) = (served.group.registry(1), served.group.registry(2));
    let mut watch = served.client().watch(KeyRange::key("key"), 0).await.unwrap();
    let transport = served.group.node(1).transport();
    transport.cut(MemberId(2));
    transport.cut(MemberId(3));
    for value in ["1", "2"] {
        writer.execute(put("key", value)).await.unwrap();
    }
    for version in [1, 2] {
        assert_eq!(timeout(PATIENCE, watch.next()).await.unwrap().unwrap().entry.version, version);
    }
    until(async || cut_off.outage_cause().filter(|cause| cause.contains("no contact with a leader"))).await;
    let pinned = RemoteRegistry::new([served.urls[0].as_str()]).unwrap();
    let hasty = pinned.clone().with_timeout(Duration::from_millis(200));
    assert_eq!(hasty.watch(KeyRange::all(), 0).await.unwrap_err(), RegistryError::TimedOut);

    // A new client tries the stalled member first, which accepts a resumed watch but doesn't keep it.
    let mut resumed = served.client().watch(KeyRange::key("key"), 1).await.unwrap();
    for version in [1, 2] {
        assert_eq!(timeout(PATIENCE, resumed.next()).await.unwrap().unwrap().entry.version, version);
    }

    transport.restore(MemberId(2));
    transport.restore(MemberId(3));
    pinned.with_timeout(PATIENCE).watch(KeyRange::all(), 0).await.unwrap();
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_watch_leaves_a_frozen_member_within_seconds() {
    let served = Served::of(1).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", proxy.local_addr().unwrap());
    let client = RemoteRegistry::new([url.as_str(), served.urls[0].as_str()]).unwrap().with_timeout(PATIENCE);
    let mut forwarding = Box::pin(async {
        let (mut near, _) = proxy.accept().await.unwrap();
        let mut far = TcpStream::connect(served.urls[0].trim_start_matches("http://")).await.unwrap();
        copy_bidirectional(&mut near, &mut far).await
    });
    // After this, the proxy keeps its sockets open and forwards nothing.
    let mut watch = tokio::select! {
        watch = client.watch(KeyRange::key("key"), 0) => watch.unwrap(),
        ended = &mut forwarding => panic!("the proxy ended: {ended:?}"),
    };
    served.group.registry(1).execute(put("key", "1")).await.unwrap();
    assert_eq!(timeout(Duration::from_secs(15), watch.next()).await.unwrap().unwrap().entry.version, 1);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_watch_outlasts_a_lost_quorum() {
    let mut served = Served::of(3).await;
    let survivor = served.group.registry(1);
    let client = served.client().with_timeout(REQUEST_TIMEOUT);
    let mut watch = client.watch(KeyRange::key("key"), 0).await.unwrap();
    let mut next = tokio::spawn(async move { watch.next().await });

    served.kill(2).await;
    served.kill(3).await;
    until(async || survivor.outage_cause()).await;
    let outcome = timeout(2 * REQUEST_TIMEOUT, &mut next).await;
    assert!(outcome.is_err(), "the watch ended: {outcome:?}");

    served.group.restart(2).await;
    served.restart_server(2).await;
    served.client().execute(put("key", "after")).await.unwrap();
    let event = timeout(PATIENCE, next).await.unwrap().unwrap().unwrap();
    assert_eq!(event.entry.value, "after");
}
