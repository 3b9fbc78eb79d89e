//! Connections that are lost while idle, under concurrent load, or to a socket error.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_http::dial::{Connection, DialContext};
use dunlin_http::{Error, ErrorKind, RequestBody, Transport};
use http_body_util::Full;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::bodies::{Breaks, Fragile, fed, is_caused_by_test};
use crate::support::{OK, Peer, URL, fetch, net, post, read, settle, total};

fn stream() -> RequestBody {
    RequestBody::stream(Full::new(Bytes::from_static(b"body")))
}

#[tokio::test(start_paused = true)]
async fn post_is_never_sent_on_a_connection_that_was_closed_while_idle() {
    let (net, builder) = net(|mut peer| async move {
        peer.head().await;
        peer.write(OK).await;
        sleep(Duration::from_secs(1)).await;
    });
    let transport = builder.build();
    fetch(&transport, URL).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    let response = transport.round_trip(post(URL, stream())).await.unwrap();
    read(response).await.unwrap();
    assert_eq!((net.dials(), total(&transport).retries), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn get_succeeds_after_all_idle_connections_are_closed_at_once() {
    for turns in 0..12 {
        let (closes, dead) = (CancellationToken::new(), Arc::new(AtomicUsize::new(3)));
        let server_signal = closes.clone();
        let (_net, builder) = net(move |mut peer| {
            let closes = if peer.index < dead.load(Ordering::SeqCst) {
                server_signal.clone()
            } else {
                CancellationToken::new()
            };
            async move {
                let serving = async {
                    while peer.head().await.is_some() {
                        sleep(Duration::from_millis(1)).await;
                        peer.write(OK).await;
                    }
                };
                closes.run_until_cancelled(serving).await;
            }
        });
        let transport = builder.max_idle_conns_per_host(3).build();
        let (a, b, c) = tokio::join!(fetch(&transport, URL), fetch(&transport, URL), fetch(&transport, URL));
        assert!(a.is_ok() && b.is_ok() && c.is_ok());
        assert_eq!(total(&transport).idle, 3);
        closes.cancel();
        for _ in 0..turns {
            tokio::task::yield_now().await;
        }
        assert_eq!(fetch(&transport, URL).await.unwrap(), "ok", "after {turns} turns");
    }
}

#[tokio::test(start_paused = true)]
async fn five_hundred_requests_to_a_server_that_often_closes_connections_all_complete() {
    let (net, builder) = net(|mut peer| async move {
        // Each connection serves one to five requests. Every other one closes before the next response, and
        // the rest after one.
        for _ in 0..=peer.index * 7 % 5 {
            if peer.head().await.is_none() {
                return;
            }
            tokio::task::yield_now().await;
            peer.write(OK).await;
        }
        if peer.index % 2 == 0 {
            peer.head().await;
        }
    });
    let transport = builder.max_idle_conns_per_host(20).build();
    let workers = (0..20).map(|_| {
        let transport = transport.clone();
        tokio::spawn(async move {
            for _ in 0..25 {
                assert_eq!(fetch(&transport, URL).await.unwrap(), "ok");
            }
        })
    });
    for worker in workers.collect::<Vec<_>>() {
        worker.await.unwrap();
    }
    settle().await;
    let stats = total(&transport);
    assert!(stats.retries > 0 && net.dials() > 20, "no connection was lost during a request");
    assert_eq!((stats.active, stats.waiting, stats.dialing), (0, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn error_of_a_socket_is_returned_unchanged() {
    let breaks = Arc::new(Breaks::default());
    let server_signal = breaks.clone();
    let transport = Transport::builder()
        .dial_context(move |_: DialContext| {
            let (client, server) = tokio::io::duplex(1024);
            let breaks = server_signal.clone();
            tokio::spawn(async move {
                let mut peer = Peer { io: server, index: 0, host: String::new() };
                peer.head().await;
                breaks.break_reads();
                peer.write("H").await;
                peer.closed().await;
            });
            let breaks = server_signal.clone();
            async move { Ok::<_, Error>(Connection::new(Fragile { io: client, breaks })) }
        })
        .build();
    let error = fetch(&transport, URL).await.unwrap_err();
    assert!(is_caused_by_test(&error), "{error:?}");
    assert!(error.has_sent_bytes());
}

#[tokio::test(start_paused = true)]
async fn failed_first_write_drops_the_body_once_and_reports_that_nothing_was_sent() {
    let breaks = Arc::new(Breaks::default());
    breaks.break_writes();
    let transport = Transport::builder()
        .dial_context(move |_: DialContext| {
            let (client, server) = tokio::io::duplex(1024);
            let breaks = breaks.clone();
            tokio::spawn(async move {
                sleep(Duration::from_secs(60)).await;
                drop(server);
            });
            async move { Ok::<_, Error>(Connection::new(Fragile { io: client, breaks })) }
        })
        .build();
    let (feeder, body, seen) = fed();
    let error = transport.round_trip(post(URL, RequestBody::stream(body))).await.unwrap_err();
    assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::ClosedByPeer, false));
    assert!(is_caused_by_test(&error), "{error:?}");
    settle().await;
    assert_eq!(seen.drops(), 1);
    assert!(feeder.is_closed());
    assert_eq!(total(&transport).open(), 0);
}

#[tokio::test(start_paused = true)]
async fn response_is_valid_if_the_server_closes_without_announcing_it() {
    let (net, builder) = net(|mut peer| async move {
        peer.head().await;
        peer.write(OK).await;
    });
    let transport = builder.build();
    for _ in 0..5 {
        assert_eq!(fetch(&transport, URL).await.unwrap(), "ok");
    }
    settle().await;
    assert_eq!((net.dials(), net.open(), total(&transport).open()), (5, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn get_on_a_dead_connection_is_retried_on_the_next_idle_one_before_a_dial() {
    let (net, builder) = net(|mut peer| async move {
        let (index, mut served) = (peer.index, 0);
        while peer.head().await.is_some() {
            served += 1;
            if index == 1 && served == 2 {
                return;
            }
            sleep(Duration::from_millis(1 + index as u64)).await;
            peer.write(OK).await;
        }
    });
    let transport = builder.build();
    let (a, b) = tokio::join!(fetch(&transport, URL), fetch(&transport, URL));
    assert!(a.is_ok() && b.is_ok());
    fetch(&transport, URL).await.unwrap();
    assert_eq!((net.dials(), total(&transport).retries), (2, 1));
}
