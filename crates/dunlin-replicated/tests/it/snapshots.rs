//! A large state on a slow link.

use std::net::SocketAddr;
use std::time::Duration;

use dunlin_replicated::{Group, Role};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::site::{Journal, Site, start, wait_role, write};

/// Forwards each connection to `target`, at 400 kB/s toward it.
async fn throttle(listener: TcpListener, target: SocketAddr) {
    while let Ok((mut near, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut far = TcpStream::connect(target).await?;
            let ((mut from_near, mut to_near), (mut from_far, mut to_far)) = (near.split(), far.split());
            let slowly = async {
                let mut buffer = [0; 20_000];
                while let len @ 1.. = from_near.read(&mut buffer).await? {
                    to_far.write_all(&buffer[..len]).await?;
                    tokio::time::sleep(Duration::from_nanos(2_500 * len as u64)).await;
                }
                std::io::Result::Ok(())
            };

            tokio::select! {
                sent = slowly => sent,
                received = tokio::io::copy(&mut from_far, &mut to_near) => received.map(drop),
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time: runs alone"]
async fn a_snapshot_that_takes_longer_than_any_timeout_arrives() {
    let site = Site::new(1);
    let first: Group<Journal> = site.start(1).await;
    for _ in 0..16 {
        write(&first, &"x".repeat(1 << 20)).await;
    }
    while site.snapshot_count(1) < 2 {
        write(&first, "filler").await;
    }

    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", proxy.local_addr().unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    tokio::spawn(throttle(proxy, listener.local_addr().unwrap()));
    let second = start(Group::<Journal>::builder(2, &url, site.dir(2)).listener(listener).plain_text()).await;
    first.add_member(2, &url).await.unwrap();
    wait_role(&first, 2, Role::Voter).await;
    assert_eq!(second.read(|journal| journal.0[15].0.len()).await, Ok(1 << 20));
}
