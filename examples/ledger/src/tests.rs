//! Members on real sockets and directories, used through their flags and HTTP API.
//!
//! Like any client, the tests retry while a member is unavailable, so they don't depend on timing or on who
//! leads. They never retry a wrong result.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use axum::http::{Request, StatusCode};
use clap::Parser;
use dunlin_http::{RequestBody, Transport};
use dunlin_raft::{Application, Recovered, Write};
use dunlin_rafthost::log::Identity;
use dunlin_rafthttp::raftpb::{HardState, Snapshot, SnapshotMetadata};
use dunlin_rafthttp::{ClusterId, Critical, MemberId};
use futures_util::future::join_all;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::peers::Peers;
use super::service::Service;
use super::storage::Storage;
use super::{Arguments, serve};

/// A timeout that only a hang reaches, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

struct Member {
    dir: TempDir,
    url: String,
    api: SocketAddr,
}

struct Running {
    /// Dropping it kills the member.
    kill: oneshot::Sender<()>,
    task: JoinHandle<anyhow::Result<()>>,
}

struct Response {
    status: StatusCode,
    body: String,
}

struct Group {
    running: BTreeMap<u64, Running>,
    members: BTreeMap<u64, Member>,
    founder_count: u64,
    client: Transport,
}

impl Group {
    /// Starts the founders, and reserves ports for one more member.
    fn found(founder_count: u64) -> Self {
        let mut members = BTreeMap::new();
        for id in 1..=founder_count + 1 {
            let url = format!("http://{}", dunlin_test_ports::reserve().unwrap());
            let api = dunlin_test_ports::reserve().unwrap();
            members.insert(id, Member { dir: TempDir::new().unwrap(), url, api });
        }

        let client = Transport::builder().disable_keep_alives(true).build();
        let mut group = Self { running: BTreeMap::new(), members, founder_count, client };
        group.start(1..=founder_count);
        group
    }

    fn start(&mut self, ids: impl IntoIterator<Item = u64>) {
        for id in ids {
            let Member { dir, url, api } = &self.members[&id];
            let mut flags = format!("ledger --id {id} --url {url} --api {api} --snapshot-entries 20");
            if id <= self.founder_count {
                let urls: Vec<_> =
                    (1..=self.founder_count).map(|id| self.members[&id].url.as_str()).collect();
                flags = format!("{flags} --founders {}", urls.join(","));
            }
            let flags = flags.split(' ').chain(["--dir", dir.path().to_str().unwrap()]);

            let (kill, killed) = oneshot::channel();
            let task = tokio::spawn(serve(Arguments::try_parse_from(flags).unwrap(), async {
                killed.await.ok();
            }));
            self.running.insert(id, Running { kill, task });
        }
    }

    /// Kills the members all at once. They lose their memory, with no final write or handover.
    async fn kill(&mut self, ids: impl IntoIterator<Item = u64>) {
        let mut tasks = Vec::new();
        for id in ids {
            let Running { kill, task } = self.running.remove(&id).unwrap();
            drop(kill);
            tasks.push(task);
        }

        for task in tasks {
            timeout(PATIENCE, task).await.unwrap().unwrap().unwrap();
        }
    }

    /// Sends one request, such as `GET /`. Returns `None` if the member isn't listening yet.
    async fn try_call(&self, id: u64, line: &str, body: &str) -> Option<Response> {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", self.members[&id].api))
            .header("content-type", "application/json")
            .body(RequestBody::from(body.to_owned()));

        let response = self.client.round_trip(request.unwrap()).await.ok()?;
        let status = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        Some(Response { status, body: String::from_utf8(body.into()).unwrap() })
    }

    async fn call(&self, id: u64, line: &str, body: &str) -> Response {
        let retrying = async {
            loop {
                assert!(!self.running[&id].task.is_finished(), "member {id} has stopped");
                match self.try_call(id, line, body).await {
                    Some(response) if response.status != StatusCode::SERVICE_UNAVAILABLE => return response,
                    _ => sleep(Duration::from_millis(50)).await,
                }
            }
        };
        timeout(PATIENCE, retrying).await.unwrap_or_else(|_| panic!("member {id} never served {line}"))
    }

    async fn ok(&self, id: u64, line: &str, body: &str) -> Value {
        let Response { status, body } = self.call(id, line, body).await;
        assert_eq!(status, StatusCode::OK, "{line}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    async fn command(&self, id: u64, command: Value) -> Value {
        self.ok(id, "POST /", &command.to_string()).await
    }

    /// Concurrently deposits 1 in Ann's account for each transfer ID.
    async fn deposit(&self, id: u64, transfers: std::ops::Range<u64>) {
        let commands = transfers.map(|number| json!({"id": number.to_string(), "to": "ann", "amount": 1}));
        for outcome in join_all(commands.map(|command| self.command(id, command))).await {
            assert_eq!(outcome, "done");
        }
    }

    /// Checks Ann's balance on every running member.
    async fn assert_balance(&self, expected: u64) {
        for id in self.running.keys() {
            assert_eq!(self.ok(*id, "GET /?account=ann", "").await, expected, "member {id}");
        }
    }

    fn snapshot_count(&self, id: u64) -> usize {
        let paths = self.members[&id].dir.path().read_dir().unwrap().map(|file| file.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "snapshot")).count()
    }
}

/// A ledger from before `dunlin-replicated` wrote these files, with five deposits. Never change them.
#[tokio::test]
async fn a_stored_ledger_keeps_its_snapshot_and_its_log() {
    let mut group = Group::found(1);
    group.kill([1]).await;
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("5.snapshot"), include_bytes!("../tests/data/5.snapshot")).unwrap();
    // The segment is stored without the zeros at its end.
    let mut segment = include_bytes!("../tests/data/first.log").to_vec();
    segment.resize(262_224, 0);
    std::fs::create_dir(dir.path().join("log")).unwrap();
    std::fs::write(dir.path().join("log/0000000000000000-0000000000000001.log"), segment).unwrap();
    group.members.get_mut(&1).unwrap().dir = dir;

    group.start([1]);
    group.assert_balance(5).await;
    group.deposit(1, 5..7).await;
    group.assert_balance(6).await;
    group.kill([1]).await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_group_survives_the_death_of_all_members_and_adds_one_after_a_snapshot() {
    let mut group = Group::found(3);
    group.deposit(1, 0..2).await;
    group.kill(1..=3).await;
    group.start(1..=3);
    group.assert_balance(2).await;

    group.deposit(2, 2..25).await;
    group.deposit(3, 25..50).await;
    group.assert_balance(50).await;
    group.kill(1..=3).await;
    assert_eq!([1, 2, 3].map(|id| group.snapshot_count(id)), [1; 3]);

    // The logs now start after snapshots that don't list the new member.
    group.start(1..=4);
    group.ok(1, "PUT /members/4", &group.members[&4].url).await;
    group.assert_balance(50).await;

    // Without member 1, a quorum needs the new member. Five of these deposits are retries.
    group.kill(1..=4).await;
    group.start(2..=4);
    group.deposit(4, 45..55).await;
    group.assert_balance(55).await;
    group.kill(2..=4).await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_member_follows_a_leader_whose_addition_it_missed() {
    let mut group = Group::found(3);
    group.assert_balance(0).await;
    group.kill([3]).await;
    group.start([4]);
    group.ok(1, "PUT /members/4", &group.members[&4].url).await;
    group.assert_balance(0).await;

    group.ok(2, "DELETE /members/1", "").await;
    let removed = group.running.remove(&1).unwrap();
    let error = timeout(PATIENCE, removed.task).await.unwrap().unwrap().unwrap_err();
    assert!(error.is::<Critical>(), "{error}");
    let reused = group.call(2, "PUT /members/1", &group.members[&1].url).await;
    assert_eq!(reused.body, "member 1 was removed; use a new ID");

    // A member without a quorum can't know whether its state is current.
    group.deposit(4, 0..30).await;
    group.kill([2]).await;
    let read = group.try_call(4, "GET /?account=ann", "").await.unwrap();
    assert_eq!(read.status, StatusCode::SERVICE_UNAVAILABLE);

    // Member 3 has an outdated log, so only member 4 can lead.
    group.start([3]);
    group.assert_balance(30).await;
    group.kill([3, 4]).await;
}

#[tokio::test]
async fn rejected_requests_change_nothing() {
    let mut group = Group::found(1);
    group.deposit(1, 0..5).await;

    let overdraft = json!({"id": "a", "from": "ann", "to": "bob", "amount": 6});
    assert_eq!(group.command(1, overdraft).await, "insufficient_funds");
    assert_eq!(group.command(1, json!({"id": "b", "to": "ann", "amount": u64::MAX})).await, "overflow");
    for (line, body) in [
        ("POST /", "{"),
        ("PUT /members/2", "nowhere"),
        ("PUT /members/0", &group.members[&2].url),
        ("PUT /members/1", &group.members[&2].url),
        ("PUT /members/2", &group.members[&1].url),
        ("DELETE /members/1", ""),
        ("DELETE /members/2", ""),
    ] {
        assert_eq!(group.call(1, line, body).await.status, StatusCode::BAD_REQUEST, "{line} {body}");
    }

    assert_eq!(group.command(1, json!({"id": "c", "from": "ann", "to": "bob", "amount": 2})).await, "done");
    assert_eq!(group.ok(1, "GET /?account=bob", "").await, 2);
    group.assert_balance(3).await;
    group.kill([1]).await;
}

#[tokio::test]
async fn a_member_reports_its_view_of_the_group_even_without_a_leader() {
    let mut group = Group::found(1);
    group.assert_balance(0).await;
    let expected = json!({"leader": 1, "members": {"1": group.members[&1].url}});
    assert_eq!(group.ok(1, "GET /members", "").await, expected);

    group.start([2]);
    assert_eq!(group.ok(2, "GET /members", "").await, json!({"leader": null, "members": {}}));
    group.kill([1, 2]).await;
}

#[tokio::test]
async fn a_leaders_snapshot_that_does_not_decode_is_not_stored() {
    let dir = TempDir::new().unwrap();
    let open = || Storage::open(dir.path(), Identity { cluster_id: 1, member_id: 1 }).unwrap();
    let (storage, _) = open();
    let builder = dunlin_rafthttp::Transport::builder(MemberId(1), ClusterId(1));
    let (peers, _inbox) = Peers::start(builder.plain_text()).unwrap();

    let metadata = SnapshotMetadata { index: 5, term: 1, ..SnapshotMetadata::default() };
    let mut write = Write::default();
    write.snapshot = Some(Snapshot { metadata, data: "another format".into() });
    write.hard_state = Some(HardState { term: 1, vote: 0, commit: 5 });
    let error = Service::new(storage, peers).persist(&write).unwrap_err();
    assert_eq!(error.to_string(), "cannot decode a snapshot");

    let (_, recovered) = open();
    assert_eq!(recovered, Recovered::default());
}
