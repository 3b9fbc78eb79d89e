//! Members that start with `Node::open`, alone and beside members that don't.

use std::net::SocketAddr;
use std::time::Duration;

use dunlin_rafthttp::{Builder, ClusterId, MemberId};
use dunlin_registry::store::Member;
use dunlin_registry::{Begin, Consistency, GuardError, LocalRegistry, Node, NodeConfig, RegistryExt as _};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::group::until;

struct Site {
    root: TempDir,
    addrs: [SocketAddr; 3],
}

impl Site {
    fn new() -> Self {
        Self { root: TempDir::new().unwrap(), addrs: [(); 3].map(|()| dunlin_test_ports::reserve().unwrap()) }
    }

    async fn parts(&self, id: u64) -> (NodeConfig, Begin, TcpListener) {
        let member = |(id, addr)| Member { id, urls: vec![format!("http://{addr}")], ..Member::default() };
        let members: Vec<Member> = (1..).zip(self.addrs).map(member).collect();
        let place = usize::try_from(id).unwrap() - 1;
        let mut config = NodeConfig::new(MemberId(id), ClusterId(1), self.root.path().join(id.to_string()));
        config.urls.clone_from(&members[place].urls);
        (config, Begin::Bootstrap(members), TcpListener::bind(self.addrs[place]).await.unwrap())
    }

    async fn open(&self, id: u64) -> Result<Node, GuardError> {
        let (config, begin, listener) = self.parts(id).await;
        Node::open(&config, &begin, listener, Builder::plain_text).await
    }

    async fn start(&self, id: u64) -> Node {
        let (config, begin, listener) = self.parts(id).await;
        Node::start_unguarded(&config, &begin, listener, Builder::plain_text).unwrap()
    }
}

fn registry(node: &Node) -> LocalRegistry {
    node.registry().with_timeout(Duration::from_secs(60))
}

#[tokio::test]
async fn a_group_from_before_the_guards_gets_them_and_rejects_an_emptied_member() {
    let site = Site::new();
    let unguarded = [site.start(1).await, site.start(2).await, site.start(3).await];
    registry(&unguarded[0]).put("early", "1", 0).await.unwrap();
    for node in unguarded {
        node.stop().await;
    }

    let nodes = [site.open(1).await.unwrap(), site.open(2).await.unwrap(), site.open(3).await.unwrap()];
    let is_recorded = || nodes[2].registry().known_identities().directories.len() == 3;
    until(async || (is_recorded() && nodes[2].registry().group().is_some()).then_some(())).await;
    assert!(registry(&nodes[2]).get("early", Consistency::Linearizable).await.unwrap().is_some());
    nodes[2].stop().await;
    registry(&nodes[0]).put("acknowledged", "1", 0).await.unwrap();
    for node in nodes {
        node.stop().await;
    }

    std::fs::remove_dir_all(site.root.path().join("2")).unwrap();
    let _behind = site.open(3).await.unwrap();
    let rejected = site.open(2).await.unwrap_err().to_string();
    assert!(rejected.contains("member 2 was started from another directory"), "{rejected}");
    assert!(
        rejected.contains("remove member 2 from its group") && !rejected.contains("dunlin"),
        "{rejected}"
    );
}

#[tokio::test]
async fn a_founder_starts_beside_a_member_that_sends_no_reports() {
    let site = Site::new();
    let other = TcpListener::bind(site.addrs[1]).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = other.accept().await {
            if stream.read(&mut [0; 4096]).await.is_ok() {
                stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n").await.ok();
            }
        }
    });
    let node = tokio::time::timeout(Duration::from_secs(60), site.open(1)).await.unwrap().unwrap();
    until(async || (node.registry().members().len() == 3).then_some(())).await;
}
