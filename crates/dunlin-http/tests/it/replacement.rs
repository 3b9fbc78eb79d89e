//! Requests move to another connection when theirs is too old, is blocked, or has lost its runtime.

use std::time::Duration;

use dunlin_http::{Builder, ErrorKind, Protocols, Transport};
use tokio::time::{sleep, timeout};

use crate::http2::{SLOW_URL, numbered};
use crate::secure::serve_http2;
use crate::support::{URL, fetch, get, http, net, post, read, settle};

const SECOND: Duration = Duration::from_secs(1);

fn builder(is_http2: bool) -> Builder {
    if !is_http2 {
        return http(numbered).1;
    }
    let (_net, builder) = net(|peer| serve_http2(peer.io, peer.index, 100, numbered));
    builder.protocols(Protocols::Http2PriorKnowledge)
}

#[tokio::test(start_paused = true)]
async fn busy_connections_are_replaced_after_their_lifetime_without_a_failure() {
    for is_http2 in [false, true] {
        let transport = &builder(is_http2).max_lifetime(30 * SECOND).max_conns_per_host(2).build();
        // The callers overlap, so no connection is ever idle.
        let callers = (0..4_u32).map(|caller| async move {
            sleep(SECOND * caller / 4).await;
            let mut conns = Vec::new();
            for _ in 0..35 {
                let response = transport.round_trip(post(SLOW_URL, "")).await.unwrap();
                conns.push(read(response).await.unwrap());
            }
            conns
        });
        let callers = futures_util::future::join_all(callers).await;
        for conns in &callers {
            assert!(callers.iter().all(|other| other.first() != conns.last()), "{callers:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn blocked_http2_connection_takes_no_requests_until_it_recovers() {
    let dials = std::sync::atomic::AtomicUsize::new(0);
    let builder = Transport::builder().protocols(Protocols::Http2PriorKnowledge).dial(move |_| {
        let index = dials.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let (client, server) = tokio::io::duplex(1024);
        tokio::spawn(async move {
            if index == 0 {
                sleep(10 * SECOND).await;
            }
            serve_http2(server, index, 100, numbered).await;
        });
        async move { Ok::<_, std::io::Error>(dunlin_http::dial::Connection::new(client)) }
    });
    let transport = builder.build();
    let upload = transport.round_trip(post(SLOW_URL, bytes::Bytes::from(vec![0_u8; 8192])));
    let (upload, other) = tokio::join!(upload, async {
        sleep(SECOND).await;
        timeout(SECOND, fetch(&transport, URL)).await
    });
    assert_eq!(other.unwrap().unwrap(), "1");
    assert_eq!(read(upload.unwrap()).await.unwrap(), "0");
    assert_eq!(fetch(&transport, URL).await.unwrap(), "0");
}

#[test]
fn request_whose_connection_loses_its_runtime_is_retried_if_idempotent() {
    let runtime =
        || tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    for (is_http2, is_get) in [(false, false), (false, true), (true, false), (true, true)] {
        let (ending, lasting, transport) = (runtime(), runtime(), builder(is_http2).build());
        ending.block_on(fetch(&transport, URL)).unwrap();
        let request = if is_get { get(SLOW_URL) } else { post(SLOW_URL, "body") };
        let pending = lasting.spawn(async move { read(transport.round_trip(request).await?).await });
        lasting.block_on(settle());
        ending.block_on(settle());
        drop(ending);
        let result = lasting.block_on(pending).unwrap().map_err(|error| error.kind());
        let expected = if is_get { Ok("1".to_owned()) } else { Err(ErrorKind::ClosedByPeer) };
        assert_eq!(result, expected, "HTTP/2: {is_http2}");
    }
}
