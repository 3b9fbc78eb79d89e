//! Real processes of the example, killed without warning, and used through their arguments and HTTP API.
//!
//! Like any client, the tests retry while a member is unavailable. They never retry a wrong result.

#![cfg(test)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use dunlin_http::{RequestBody, Transport};
use http_body_util::BodyExt as _;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// A timeout that only a hang reaches, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

struct Service {
    running: BTreeMap<u64, Process>,
    root: TempDir,
    /// The URL and the API's address of each member.
    addresses: BTreeMap<u64, (String, SocketAddr)>,
    client: Transport,
}

async fn until<T>(mut find: impl AsyncFnMut() -> Option<T>) -> T {
    let waiting = async {
        loop {
            match find().await {
                Some(found) => return found,
                None => sleep(Duration::from_millis(50)).await,
            }
        }
    };
    timeout(PATIENCE, waiting).await.unwrap()
}

impl Service {
    /// Starts three founders, and lets each of them take a lock.
    async fn found() -> Self {
        let reserve = || dunlin_test_ports::reserve().unwrap();
        let addresses = (1..=4).map(|id| (id, (format!("http://{}", reserve()), reserve()))).collect();
        let client = Transport::builder().disable_keep_alives(true).build();
        let mut service = Self { running: BTreeMap::new(), root: TempDir::new().unwrap(), addresses, client };
        service.start(1..=3);
        for id in 1..=3 {
            service.acquire(id, &format!("first-{id}")).await;
        }
        service
    }

    fn dir(&self, id: u64) -> PathBuf {
        self.root.path().join(format!("locks-{id}"))
    }

    fn start(&mut self, ids: impl IntoIterator<Item = u64>) {
        for id in ids {
            let (url, api) = &self.addresses[&id];
            let mut command = Command::new(env!("CARGO_BIN_EXE_locks"));
            command.args([&id.to_string(), url, &api.to_string()]).current_dir(self.root.path());
            command.args((1..=3).map(|founder| &self.addresses[&founder].0));
            command.stderr(File::create(self.dir(id).with_extension("log")).unwrap());
            self.running.insert(id, Process(command.spawn().unwrap()));
        }
    }

    fn kill(&mut self, ids: impl IntoIterator<Item = u64>) {
        ids.into_iter().for_each(|id| drop(self.running.remove(&id).unwrap()));
    }

    /// Waits until a member exits. Returns whether it succeeded, and its log.
    async fn exit_of(&mut self, id: u64) -> (bool, String) {
        let mut process = self.running.remove(&id).unwrap();
        let status = until(async || process.0.try_wait().unwrap()).await;
        (status.success(), fs::read_to_string(self.dir(id).with_extension("log")).unwrap())
    }

    /// Sends one request, such as `GET /status`. Returns `None` if the member isn't listening.
    async fn try_call(&self, id: u64, line: &str, body: &str) -> Option<(u16, String)> {
        let (method, path) = line.split_once(' ').unwrap();
        let request =
            http::Request::builder().method(method).uri(format!("http://{}{path}", self.addresses[&id].1));
        let request =
            request.header("content-type", "application/json").body(RequestBody::from(body.to_owned()));
        let response = self.client.round_trip(request.unwrap()).await.ok()?;
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.ok()?.to_bytes();
        Some((status, String::from_utf8(body.to_vec()).unwrap()))
    }

    /// Repeats a request while the group is unavailable, or a running member is too busy to respond.
    async fn call(&self, id: u64, line: &str, body: &str) -> Value {
        let succeeds = async || match self.try_call(id, line, body).await? {
            (200, body) => Some(serde_json::from_str(&body).unwrap()),
            (503 | 504, _) => None,
            (409, reason) if reason.contains("respond") || reason.contains("active") => None,
            other => panic!("{line}: {other:?}"),
        };
        until(succeeds).await
    }

    /// Takes a lock, and returns its token. A retry after a timeout finds the lock taken by the first
    /// attempt.
    async fn acquire(&self, id: u64, name: &str) -> u64 {
        self.call(id, "POST /locks", &json!({"acquire": {"name": name, "seconds": 3600}}).to_string()).await;
        self.token(id, name).await.unwrap()
    }

    async fn token(&self, id: u64, name: &str) -> Option<u64> {
        self.call(id, &format!("GET /locks/{name}"), "").await[0].as_u64()
    }

    async fn wait_status<T>(&self, id: u64, find: impl Fn(&Value) -> Option<T>) -> T {
        until(async || find(&self.call(id, "GET /status", "").await)).await
    }
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn a_lock_has_one_holder_until_it_is_released_or_expires() {
    let service = Service::found().await;
    let command = async |id, command: Value| service.call(id, "POST /locks", &command.to_string()).await;
    let token = service.acquire(1, "door").await;
    assert_eq!(command(2, json!({"acquire": {"name": "door", "seconds": 1}})).await, Value::Null);
    assert_eq!(command(3, json!({"release": {"name": "door", "token": token + 1}})).await, Value::Null);
    command(3, json!({"release": {"name": "door", "token": token}})).await;
    assert_eq!(service.token(1, "door").await, None);

    command(2, json!({"acquire": {"name": "door", "seconds": 0}})).await;
    let expired = service.token(1, "door").await.unwrap();
    assert!(token < expired && expired < service.acquire(1, "door").await);
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn locks_survive_the_death_of_the_leader_and_then_of_all_members() {
    let mut service = Service::found().await;
    let leader = service.wait_status(1, |status| status["leader"].as_u64()).await;
    service.kill([leader]);
    let token = service.acquire(leader % 3 + 1, "door").await;

    service.running.clear();
    service.start(1..=3);
    assert_eq!(service.token(leader, "door").await, Some(token));
    kill_process(Pid::from_child(&service.running[&1].0), Signal::TERM).unwrap();
    assert!(service.exit_of(1).await.0);
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn no_change_costs_the_quorum_while_a_member_is_down() {
    let mut service = Service::found().await;
    service.kill([3]);
    let rejection = until(async || {
        service.try_call(1, "DELETE /members/2", "").await.filter(|(status, _)| *status != 503)
    });
    let (status, reason) = rejection.await;
    assert!(status == 409 && reason.contains("would have no quorum"), "{status} {reason}");

    service.call(2, "PUT /members/4", &service.addresses[&4].0).await;
    let token = service.acquire(1, "door").await;
    service.start([4]);
    service.wait_status(1, |status| (status["members"]["4"]["role"] == "voter").then_some(())).await;
    assert_eq!(service.token(4, "door").await, Some(token));
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn an_emptied_member_exits_with_a_cure_that_works() {
    let mut service = Service::found().await;
    service.kill([3]);
    let token = service.acquire(1, "door").await;
    service.kill([1, 2]);
    fs::remove_dir_all(service.dir(2)).unwrap();
    service.start([2, 3]);
    let (is_success, log) = service.exit_of(2).await;
    assert!(!is_success && log.contains("run `curl -X POST OTHER_MEMBER/members/2/replace`"), "{log}");

    service.start([1]);
    assert_eq!(service.call(3, "POST /members/2/replace", "").await, 4);
    service.start([2]);
    assert_eq!(service.token(2, "door").await, Some(token));
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn a_member_with_another_groups_directory_exits() {
    let (mut own, mut other) = (Service::found().await, Service::found().await);
    own.kill([2]);
    other.kill([2]);
    fs::remove_dir_all(own.dir(2)).unwrap();
    fs::rename(other.dir(2), own.dir(2)).unwrap();
    own.start([2]);
    let (is_success, log) = own.exit_of(2).await;
    assert!(!is_success && log.contains("the directory belongs to a member at"), "{log}");
}
