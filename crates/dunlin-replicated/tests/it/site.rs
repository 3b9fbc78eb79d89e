//! The addresses and directories of a test's members, and a state machine for them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use dunlin_replicated::{Builder, Entry, Error, Group, Replicable, Result, Role, StateMachine, Status};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::time::timeout;

/// A timeout that only a hang reaches, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// The timeout of a request that can't succeed.
pub(crate) const BRIEF: Duration = Duration::from_millis(300);

const TICK: Duration = Duration::from_millis(30);

/// Every command with its index and its time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Journal(pub(crate) Vec<(String, u64, SystemTime)>);

impl StateMachine for Journal {
    type Command = String;
    /// The number of lines.
    type Output = usize;

    fn apply(&mut self, line: String, entry: Entry) -> usize {
        assert_ne!(line, "panic", "as requested");
        self.0.push((line, entry.index, entry.time));
        self.0.len()
    }
}

impl Journal {
    pub(crate) fn lines(&self) -> Vec<String> {
        self.0.iter().map(|(line, ..)| line.clone()).collect()
    }
}

pub(crate) type Members<S = Journal> = BTreeMap<u64, Group<S>>;

pub(crate) struct Site {
    root: TempDir,
    pub(crate) urls: BTreeMap<u64, String>,
    founder_count: u64,
}

impl Site {
    /// Reserves ports for the founders, and for two more members.
    pub(crate) fn new(founder_count: u64) -> Self {
        let url = |id| (id, format!("http://{}", dunlin_test_ports::reserve().unwrap()));
        Self {
            root: TempDir::new().unwrap(),
            urls: (1..=founder_count + 2).map(url).collect(),
            founder_count,
        }
    }

    /// Starts three founders, and waits until each of them has recorded its directory in the group.
    pub(crate) async fn with_three() -> (Self, Members) {
        let site = Self::new(3);
        let members = site.start_all(1..=3).await;
        site.wait_recorded(&members).await;
        (site, members)
    }

    pub(crate) fn dir(&self, id: u64) -> PathBuf {
        self.root.path().join(id.to_string())
    }

    pub(crate) fn empty(&self, id: u64) {
        std::fs::remove_dir_all(self.dir(id)).unwrap();
    }

    /// Number of a member's complete snapshots. Once there are two, the first one has shortened the log.
    pub(crate) fn snapshot_count(&self, id: u64) -> usize {
        let files = std::fs::read_dir(self.dir(id).join("snapshots")).unwrap();
        files
            .filter(|file| file.as_ref().unwrap().path().extension().is_some_and(|ending| ending == "db"))
            .count()
    }

    pub(crate) fn founders(&self) -> BTreeMap<u64, String> {
        self.urls.clone().into_iter().filter(|(id, _)| *id <= self.founder_count).collect()
    }

    /// Configures a member without its security. One that is no founder knows no other member.
    pub(crate) fn bare<S: Replicable>(&self, id: u64) -> Builder<S> {
        let builder = Group::builder(id, &self.urls[&id], self.dir(id)).tick(TICK).snapshot_entries(20);
        if id <= self.founder_count { builder.founders(self.founders()) } else { builder }
    }

    pub(crate) fn builder<S: Replicable>(&self, id: u64) -> Builder<S> {
        self.bare(id).plain_text()
    }

    pub(crate) async fn start<S: Replicable>(&self, id: u64) -> Group<S> {
        start(self.builder(id)).await
    }

    /// Starts members one after the other.
    pub(crate) async fn start_all<S: Replicable>(&self, ids: impl IntoIterator<Item = u64>) -> Members<S> {
        let mut members = Members::new();
        for id in ids {
            members.insert(id, self.start(id).await);
        }
        members
    }

    /// Waits until all members have the group's identity on disk, and know each other's directories.
    pub(crate) async fn wait_recorded<S: Replicable>(&self, members: &Members<S>) {
        for id in members.keys() {
            until(async || self.has_recorded(*id, members.len()).await).await;
        }
    }

    async fn has_recorded(&self, id: u64, count: usize) -> bool {
        let identity = std::fs::read_to_string(self.dir(id).join("identity")).unwrap_or_default();
        identity.contains("\ngroup ")
            && self.report(id).await.is_some_and(|report| report.directories.len() >= count)
    }

    /// Asks a member for its report, as another member does.
    async fn report(&self, id: u64) -> Option<dunlin_rafthost::report::Report> {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let addr = self.urls[&id].strip_prefix("http://")?;
        let mut stream = tokio::net::TcpStream::connect(addr).await.ok()?;
        let request = "GET /raft/member HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\
            X-Etcd-Cluster-ID: 64756e6c696e\r\nX-Server-Version: 3.5.0\r\nX-Min-Cluster-Version: 3.0.0\r\n\r\n";
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.ok()?;
        let body = response.windows(4).position(|four| four == b"\r\n\r\n")? + 4;
        prost::Message::decode(&response[body..]).ok()
    }
}

pub(crate) async fn start<S: Replicable>(builder: Builder<S>) -> Group<S> {
    builder.start().await.unwrap().with_timeout(PATIENCE)
}

pub(crate) async fn stop_all<S: Replicable>(members: &Members<S>) {
    for member in members.values() {
        member.stop().await;
    }
}

/// Why a member doesn't run, whether it finds that out during its start or later.
pub(crate) async fn failure<S: Replicable>(builder: Builder<S>) -> String {
    let failing = async {
        match builder.start().await {
            Ok(group) => group.stopped().await,
            Err(error) => error,
        }
    };
    timeout(PATIENCE, failing).await.unwrap().to_string()
}

pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(TICK).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap();
}

pub(crate) async fn wait_status<S: Replicable>(
    group: &Group<S>,
    holds: impl FnMut(&Status) -> bool,
) -> Status {
    let mut status = group.status();
    timeout(PATIENCE, status.wait_for(holds)).await.unwrap().unwrap().clone()
}

pub(crate) async fn wait_role<S: Replicable>(group: &Group<S>, id: u64, role: Role) {
    wait_status(group, |status| status.members.get(&id).is_some_and(|member| member.role == role)).await;
}

pub(crate) async fn leader<S: Replicable>(group: &Group<S>) -> u64 {
    wait_status(group, |status| status.leader.is_some()).await.leader.unwrap()
}

pub(crate) async fn write(group: &Group<Journal>, line: &str) -> usize {
    group.propose(line.to_owned()).await.unwrap()
}

pub(crate) async fn lines(group: &Group<Journal>) -> Vec<String> {
    group.read(Journal::lines).await.unwrap()
}

/// Repeats a change for as long as a running member is too busy to respond to the check before it.
pub(crate) async fn patiently<T>(change: impl AsyncFn() -> Result<T>) -> T {
    let changing = async {
        loop {
            match change().await {
                Ok(done) => return done,
                Err(error)
                    if error.to_string().contains("respond") || error.to_string().contains("active") => {}
                Err(error) => panic!("{error}"),
            }
        }
    };
    timeout(PATIENCE, changing).await.unwrap()
}

pub(crate) fn rejection<T: std::fmt::Debug>(result: Result<T>) -> String {
    match result {
        Err(Error::Rejected(reason)) => reason,
        other => panic!("not rejected: {other:?}"),
    }
}
