//! A client that keeps up receives a message of any legal size, and one that doesn't holds only one.

use dunlin::{App, Msg, PushError, Raw, Result, Session, TestCluster};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::task::yield_now;

/// Close to the protocol's limit of 16 MiB, and far above a send queue's.
const LARGEST_LEN: usize = 16_000_000;

async fn replay(session: Session, Msg(len): Msg<usize>) -> Result<()> {
    session.push_raw("onJoined", "{}")?;
    session.push_raw("onLog", vec![b'x'; len])?;
    session.push_raw("onTick", "{}")?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_receives_a_large_push_among_small_ones_from_any_node() {
    let mut cluster = TestCluster::new();
    cluster.start("backend", App::for_tests().route("Match.replay", replay)).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();

    for node in ["backend", "gate"] {
        let client = cluster.connect(node).await.unwrap();
        for len in [1_200_000, LARGEST_LEN] {
            client.request::<()>("Match.replay", len).await.unwrap();
            for route in ["onJoined", "onLog", "onTick"] {
                assert_eq!(client.next_push().await.unwrap().route, route, "{len} bytes on the {node}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pushes_behind_a_large_response_do_not_disconnect_its_client() {
    let download = |session: Session| async move {
        tokio::spawn(async move {
            for _ in 0..100 {
                yield_now().await;
                session.push_raw("onTick", "{}").unwrap();
            }
        });
        Ok(Raw(vec![b'x'; LARGEST_LEN].into()))
    };
    let app = App::for_tests().route("Match.download", download);
    let client = app.connect().await.unwrap();

    assert_eq!(client.request_raw("Match.download", "").await.unwrap().len(), LARGEST_LEN);
    for _ in 0..100 {
        assert_eq!(client.next_push().await.unwrap().route, "onTick");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_nothing_holds_one_large_push() {
    let (opened, mut sessions) = mpsc::unbounded_channel();
    let app = App::for_tests().on_opened(move |session| drop(opened.send(session.clone())));
    let node = app.local().await.unwrap();
    let mut stream = node.connect_stream().unwrap();
    stream.write_all(b"\x01\x00\x00\x02{}").await.unwrap();
    assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
    stream.write_all(&dunlin_wire::ACK_PACKET).await.unwrap();
    let session = sessions.recv().await.unwrap();

    session.push_raw("onLog", vec![b'x'; 2_000_000]).unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    session.push_raw("onTick", "{}").unwrap();
    let second = session.push_raw("onLog", vec![b'x'; 2_000_000]);
    assert_eq!(second, Err(PushError::QueueFull { disconnecting: true }));
}
