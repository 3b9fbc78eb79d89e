//! Real processes of the example, killed without warning, and used through their arguments and HTTP API.

#![cfg(test)]

use std::fs;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use dunlin_http::{RequestBody, Transport};
use http_body_util::BodyExt as _;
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
    root: TempDir,
    /// The URL and the API's address of members 1 to 3.
    addresses: [(String, SocketAddr); 3],
}

impl Service {
    fn command(&self, id: usize) -> Command {
        let (url, api) = &self.addresses[id - 1];
        let mut command = Command::new(env!("CARGO_BIN_EXE_jobs"));
        command
            .args([&id.to_string(), url, &api.to_string()])
            .args(self.addresses.iter().map(|(url, _)| url));
        command.current_dir(self.root.path()).stderr(Stdio::null());
        command
    }

    fn start(&self) -> [Process; 3] {
        [1, 2, 3].map(|id| Process(self.command(id).spawn().unwrap()))
    }

    /// Repeats a request until it succeeds, so a job may be put twice. Returns the response's body.
    async fn call(&self, id: usize, line: &str, body: &'static str) -> String {
        let (method, path) = line.split_once(' ').unwrap();
        let url = format!("http://{}{path}", self.addresses[id - 1].1);
        let calling = async {
            loop {
                let request = http::Request::builder().method(method).uri(&url).body(RequestBody::from(body));
                match Transport::default().round_trip(request.unwrap()).await {
                    Ok(response) if response.status() == 200 => break response.into_body().collect().await,
                    Ok(response) => assert!(response.status().is_server_error(), "{line}: {response:?}"),
                    Err(_) => {}
                }
                sleep(Duration::from_millis(50)).await;
            }
        };
        String::from_utf8(timeout(PATIENCE, calling).await.unwrap().unwrap().to_bytes().into()).unwrap()
    }

    async fn put(&self, id: usize, body: &'static str) -> u64 {
        self.call(id, "POST /jobs", body).await.parse().unwrap()
    }
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn a_waiting_worker_gets_a_job_that_survives_a_kill_and_a_restore() {
    let reserve = || dunlin_test_ports::reserve().unwrap();
    let addresses = [(); 3].map(|()| (format!("http://{}", reserve()), reserve()));
    let service = Service { root: TempDir::new().unwrap(), addresses };
    let members = service.start();
    service.call(1, "DELETE /workers/ann", "").await;
    let (job, _) = tokio::join!(service.call(1, "POST /workers/ann", ""), service.put(2, "paint"));
    assert_eq!(job, "paint");

    drop(members);
    let members = service.start();
    assert_eq!(service.call(3, "POST /workers/ann", "").await, "paint");
    service.call(2, "POST /backup", "").await;
    let issued = service.put(1, "lost").await;

    drop(members);
    for id in 1..=3 {
        fs::remove_dir_all(service.root.path().join(format!("jobs-{id}"))).unwrap();
    }
    assert!(service.command(1).args(["--restore", "jobs-2.backup"]).status().unwrap().success());
    let _members = service.start();
    assert_eq!(service.call(2, "POST /workers/ann", "").await, "paint");
    assert!(service.put(3, "new").await > issued);
}
