//! A group of members for tests, each with its own socket and directory.

use std::path::PathBuf;
use std::time::Duration;

use dunlin_rafthttp::{ClusterId, MemberId};
use dunlin_registry::store::Member;
use dunlin_registry::{Begin, LocalRegistry, Node, NodeConfig, Restore, RestoreError, Restored};
use tokio::net::TcpListener;
use tokio::time::timeout;

const CLUSTER: ClusterId = ClusterId(0x77);

/// Timeout for conditions and requests. Only a hang reaches it, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct Group {
    pub(crate) nodes: Vec<Option<Node>>,
    pub(crate) members: Vec<Member>,
    dir: tempfile::TempDir,
    set: fn(&mut NodeConfig),
}

/// A listener whose address isn't reused by other tests after it closes, because members restart there and
/// their peers keep connecting.
pub(crate) async fn listener() -> TcpListener {
    TcpListener::bind(dunlin_test_ports::reserve().unwrap()).await.unwrap()
}

fn member(id: u64, listener: &TcpListener) -> Member {
    let url = format!("http://{}", listener.local_addr().unwrap());
    Member { id, name: format!("member-{id}"), urls: vec![url], ..Member::default() }
}

impl Group {
    /// Starts a new group and waits for its leader.
    pub(crate) async fn of(count: u64) -> Self {
        Self::with(count, |_| {}).await
    }

    pub(crate) async fn with(count: u64, set: fn(&mut NodeConfig)) -> Self {
        // The log is shown if a test fails, filtered by `RUST_LOG`. Another test may have installed a
        // subscriber already.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        tracing_subscriber::fmt().with_test_writer().with_env_filter(filter).try_init().ok();
        let mut listeners = Vec::new();
        for _ in 0..count {
            listeners.push(listener().await);
        }
        let members: Vec<Member> = (1..).zip(&listeners).map(|(id, listener)| member(id, listener)).collect();
        let dir = tempfile::tempdir().unwrap();
        let mut group = Self { nodes: Vec::new(), members: members.clone(), dir, set };
        for (id, listener) in (1..).zip(listeners) {
            let node = group.start(id, &Begin::Bootstrap(members.clone()), listener);
            group.nodes.push(Some(node));
        }
        group.leader().await;
        group
    }

    /// Starts a new three-member group. The first member is restored, and the others have empty directories.
    pub(crate) async fn restored(restore: impl FnOnce(&Restore) -> Result<Restored, RestoreError>) -> Self {
        let mut listeners = Vec::new();
        for _ in 0..3 {
            listeners.push(listener().await);
        }
        let members: Vec<Member> = (1..).zip(&listeners).map(|(id, listener)| member(id, listener)).collect();
        let dir = tempfile::tempdir().unwrap();
        let mut group = Self { nodes: Vec::new(), members: members.clone(), dir, set: |_| {} };
        restore(&Restore::new(MemberId(1), CLUSTER, group.dir_of(1), members.clone())).unwrap();
        for (id, listener) in (1..).zip(listeners) {
            let begin = if id == 1 { Begin::Restart } else { Begin::Join(members.clone()) };
            let node = group.start(id, &begin, listener);
            group.nodes.push(Some(node));
        }
        group.leader().await;
        group
    }

    fn start(&self, id: u64, begin: &Begin, listener: TcpListener) -> Node {
        let mut config = NodeConfig::new(MemberId(id), CLUSTER, self.dir_of(id));
        config.urls = vec![format!("http://{}", listener.local_addr().unwrap())];
        config.tick = Duration::from_millis(20);
        config.seed = 7;
        (self.set)(&mut config);
        Node::start_unguarded(&config, begin, listener, dunlin_rafthttp::Builder::plain_text).unwrap()
    }

    pub(crate) fn dir_of(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        self.nodes[usize::try_from(id).unwrap() - 1].as_ref().unwrap()
    }

    pub(crate) fn registry(&self, id: u64) -> LocalRegistry {
        self.node(id).registry().with_timeout(PATIENCE)
    }

    /// Simulates a crash by stopping a member without further writes.
    pub(crate) async fn kill(&mut self, id: u64) {
        let node = self.nodes[usize::try_from(id).unwrap() - 1].take().unwrap();
        node.stop().await;
    }

    /// Restarts a member from its directory, at the same address.
    pub(crate) async fn restart(&mut self, id: u64) {
        let place = usize::try_from(id).unwrap() - 1;
        let addr = self.members[place].urls[0].trim_start_matches("http://").to_owned();
        let listener = until(async || TcpListener::bind(&addr).await.ok()).await;
        self.nodes[place] = Some(self.start(id, &Begin::Join(Vec::new()), listener));
    }

    /// Takes back a member that a test has started itself.
    pub(crate) fn put_back(&mut self, id: u64, node: Node) {
        self.nodes[usize::try_from(id).unwrap() - 1] = Some(node);
    }

    /// Adds a member with an empty directory.
    pub(crate) async fn join(&mut self) -> u64 {
        let leader = self.leader().await;
        self.join_through(leader).await
    }

    /// Adds a member with an empty directory through the member `asked`.
    pub(crate) async fn join_through(&mut self, asked: u64) -> u64 {
        let listener = listener().await;
        let id = self.members.len() as u64 + 1;
        let newcomer = member(id, &listener);
        self.registry(asked).add_member(&newcomer).await.unwrap();
        let node = self.start(id, &Begin::Join(self.members.clone()), listener);
        self.members.push(newcomer);
        self.nodes.push(Some(node));
        id
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        CLUSTER
    }

    /// Starts a member that has already been added to the group.
    pub(crate) fn start_joined(&mut self, id: u64, members: Vec<Member>, listener: TcpListener) {
        let node = self.start(id, &Begin::Join(members), listener);
        self.nodes.push(Some(node));
    }

    /// Returns the leader as soon as all running members agree on it.
    pub(crate) async fn leader(&self) -> u64 {
        until(async || {
            let states = self.nodes.iter().flatten().map(|node| node.state().borrow().clone());
            let mut leaders: Vec<u64> = states.map(|state| state.leader).collect();
            leaders.dedup();
            let [leader] = leaders[..] else { return None };
            let runs = |id: u64| self.nodes[usize::try_from(id).unwrap() - 1].is_some();
            (leader != 0 && runs(leader)).then_some(leader)
        })
        .await
    }

    pub(crate) fn others(&self, id: u64) -> Vec<u64> {
        (1..=self.nodes.len() as u64).filter(|other| *other != id).collect()
    }
}

pub(crate) async fn until<T>(mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let waiting = async {
        loop {
            if let Some(seen) = look().await {
                return seen;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap()
}
