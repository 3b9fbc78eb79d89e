//! A cluster that runs on the sample file, with clients that set no options.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use dunlin::{App, Msg, Node, Session, Uid};
use dunlin_client::Client;
use futures_util::future::join_all;
use tokio::net::TcpStream;

use super::started;
use crate::config::Sources;

/// The client and cluster ports of three nodes.
type Ports = [[SocketAddr; 2]; 3];

async fn node(ports: Ports, index: usize, dir: &Path) -> Node {
    let [clients, cluster] = ports[index];
    let voters = ports
        .iter()
        .zip(1..)
        .map(|([_, port], id)| (format!("cluster.voters.{id}"), format!("http://{port}")));
    let own = [
        ("node.name", format!("node-{index}")),
        ("clients.listen", clients.to_string()),
        ("cluster.listen", cluster.to_string()),
        ("cluster.voter.id", (index + 1).to_string()),
        ("cluster.voter.dir", dir.join(index.to_string()).display().to_string()),
    ];
    let set = voters.chain(own.map(|(key, value)| (key.to_owned(), value))).collect();
    let file = Some(concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/dunlin.toml").into());
    let app = App::new()
        .route(
            "Me.login",
            |session: Session, Msg(uid): Msg<String>| async move { Ok(session.bind(uid).await?) },
        )
        .route("Me.name", |Uid(uid): Uid| async move { Ok(uid.to_string()) });
    started(&Sources { file, set, ..Sources::default() }.load().unwrap(), app).await.unwrap()
}

/// Logs in once through a round-robin balancer, and calls until `is_done`. Returns its number of dials.
async fn user(ports: Ports, index: usize, is_done: &AtomicBool) -> usize {
    let dials = Arc::new(AtomicUsize::new(0));
    let count = dials.clone();
    let dial = move || TcpStream::connect(ports[(index + count.fetch_add(1, Ordering::Relaxed)) % 3][0]);
    let builder = Client::builder("ws://balancer.test/");
    let (client, name) = (builder.dial_with(dial).connect().await.unwrap(), format!("user-{index}"));
    client.request::<_, serde_json::Value>("Me.login", &name).await.unwrap();
    let mut pace = tokio::time::interval(Duration::from_millis(20));
    while !is_done.load(Ordering::Relaxed) {
        pace.tick().await;
        assert_eq!(client.request::<_, String>("Me.name", &()).await.unwrap(), name);
        assert!(client.resumed().is_none_or(|resumed| resumed.lost == 0));
    }
    dials.load(Ordering::Relaxed)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time: runs alone"]
async fn clients_of_the_sample_file_keep_their_sessions_and_calls_through_a_rolling_restart() {
    let dir = tempfile::tempdir().unwrap();
    let ports: Ports = [[(); 2]; 3].map(|pair| pair.map(|()| dunlin_test_ports::reserve().unwrap()));
    let old = join_all((0..3).map(|index| node(ports, index, dir.path()))).await;
    let is_done = AtomicBool::new(false);
    let restarts = async {
        let mut new = Vec::new();
        for (index, old) in old.into_iter().enumerate() {
            let stopped = old.stop().await;
            assert!(stopped.is_clean, "{stopped}");
            drop(old);
            new.push(node(ports, index, dir.path()).await);
        }
        is_done.store(true, Ordering::Relaxed);
        new
    };
    let (dials, _nodes) = tokio::join!(join_all((0..6).map(|index| user(ports, index, &is_done))), restarts);
    assert!(dials.iter().all(|dials| *dials > 1), "{dials:?}");
}
