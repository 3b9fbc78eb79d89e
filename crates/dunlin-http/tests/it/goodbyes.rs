//! HTTP/2 connections that close with or without GOAWAY, and rejected streams.

use std::time::Duration;

use bytes::Bytes;
use dunlin_http::{CloseCause, ErrorKind, Http2Ping, Protocols};
use http::Response;
use tokio::time::{Instant, sleep};

use crate::http2::{SLOW_URL, numbered};
use crate::secure::serve_http2;
use crate::support::{Log, URL, fetch, net, post, read, settle, total};

/// The handle that a hand-written server uses to respond to a request.
type Respond = h2::server::SendResponse<Bytes>;

fn send_body(mut respond: Respond, body: &'static str) {
    let mut stream = respond.send_response(Response::new(()), false).unwrap();
    stream.send_data(Bytes::from_static(body.as_bytes()), true).unwrap();
}

#[tokio::test(start_paused = true)]
async fn refused_stream_is_retried_a_limited_number_of_times() {
    for rejected in [1, usize::MAX] {
        let log = Log::default();
        let server_log = log.clone();
        let (net, builder) = net(move |peer| {
            let server_log = server_log.clone();
            async move {
                let mut server = h2::server::handshake(peer.io).await.unwrap();
                let mut left = None;
                while let Some(Ok((request, mut respond))) = server.accept().await {
                    server_log.add(request.method());
                    match left {
                        Some(0) | None => send_body(respond, "ok"),
                        Some(_) => respond.send_reset(h2::Reason::REFUSED_STREAM),
                    }
                    left = Some(left.map_or(rejected, |left: usize| left.saturating_sub(1)));
                }
            }
        });
        let transport = builder.protocols(Protocols::Http2PriorKnowledge).build();
        fetch(&transport, URL).await.unwrap();
        let result = transport.round_trip(post(URL, "body")).await;
        if rejected == 1 {
            assert_eq!(read(result.unwrap()).await.unwrap(), "ok");
            assert_eq!((log.all().len(), total(&transport).retries), (3, 1));
        } else {
            assert_eq!(result.unwrap_err().kind(), ErrorKind::ClosedByPeer);
            assert!(log.all().len() < 20, "{} attempts", log.all().len());
        }
        assert_eq!(net.dials(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn connection_after_goaway_completes_its_streams_and_gets_no_new_ones() {
    let (net, builder) = net(|peer| async move {
        let index = peer.index;
        let mut server = h2::server::handshake(peer.io).await.unwrap();
        while let Some(Ok((request, respond))) = server.accept().await {
            match request.uri().path() {
                "/slow" => drop(tokio::spawn(async move {
                    sleep(Duration::from_secs(1)).await;
                    send_body(respond, "slow");
                })),
                "/last" => {
                    send_body(respond, "last");
                    server.graceful_shutdown();
                }
                _ => send_body(respond, if index == 0 { "0" } else { "1" }),
            }
        }
    });
    let transport = builder.protocols(Protocols::Http2PriorKnowledge).build();
    fetch(&transport, URL).await.unwrap();
    let (slow, next) = tokio::join!(fetch(&transport, SLOW_URL), async {
        fetch(&transport, "http://host.test/last").await.unwrap();
        sleep(Duration::from_millis(100)).await;
        let next = fetch(&transport, URL).await;
        (next, total(&transport))
    });
    assert_eq!(next.0.unwrap(), "1");
    assert_eq!(slow.unwrap(), "slow", "the connection was closed during the request");
    assert!(next.1.retries <= 1, "at most one retry");
    sleep(Duration::from_secs(1)).await;
    assert_eq!((net.dials(), net.open(), total(&transport).idle), (2, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn request_after_the_last_stream_of_a_goaway_is_retried_for_any_method() {
    let (net, builder) = net(|peer| async move {
        let index = peer.index;
        let mut server = h2::server::handshake(peer.io).await.unwrap();
        while let Some(Ok((_, respond))) = server.accept().await {
            send_body(respond, "ok");
            if index == 0 {
                // The GOAWAY correctly names this stream as the last one.
                for _ in 0..3 {
                    std::future::poll_fn(|cx| std::task::Poll::Ready(server.poll_closed(cx).is_ready()))
                        .await;
                    tokio::task::yield_now().await;
                }
                sleep(Duration::from_secs(1)).await;
                server.abrupt_shutdown(h2::Reason::NO_ERROR);
            }
        }
    });
    let transport = builder.protocols(Protocols::Http2PriorKnowledge).build();
    fetch(&transport, URL).await.unwrap();
    sleep(Duration::from_millis(500)).await;
    let response = transport.round_trip(post(URL, "body")).await.unwrap();
    assert_eq!(read(response).await.unwrap(), "ok");
    assert_eq!((net.dials(), total(&transport).retries), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn server_that_does_not_reply_to_pings_is_dead_whether_busy_or_idle() {
    for is_idle in [false, true] {
        let (net, builder) = net(move |peer| async move {
            let mut server = h2::server::handshake(peer.io).await.unwrap();
            if let Some(Ok((_, respond))) = server.accept().await
                && is_idle
            {
                send_body(respond, "ok");
                let serve = async { while server.accept().await.is_some() {} };
                tokio::time::timeout(Duration::from_secs(1), serve).await.ok();
            }
            sleep(Duration::from_secs(60)).await;
        });
        let ping = Http2Ping { interval: Duration::from_secs(5), timeout: Duration::from_secs(3) };
        let transport = builder.protocols(Protocols::Http2PriorKnowledge).http2_ping(ping).build();
        let start = Instant::now();
        let result = fetch(&transport, URL).await;
        if is_idle {
            assert_eq!((result.unwrap().as_str(), total(&transport).idle), ("ok", 1));
            sleep(Duration::from_secs(20)).await;
        } else {
            assert_eq!(result.unwrap_err().kind(), ErrorKind::ClosedByPeer);
            assert!((8..10).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
            settle().await;
        }
        assert_eq!((total(&transport).open(), net.dials()), (0, 1), "idle: {is_idle}");
        assert_eq!(total(&transport).closed.count(CloseCause::Peer), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn broken_connections_are_closed_and_the_working_one_is_kept() {
    let (net, builder) = net(|peer| async move {
        if peer.index == 4 {
            serve_http2(peer.io, peer.index, 100, numbered).await;
        }
    });
    let transport = builder.protocols(Protocols::Http2PriorKnowledge).build();
    for _ in 0..4 {
        let error = fetch(&transport, URL).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ClosedByPeer);
        assert_eq!(total(&transport).idle, 0);
    }
    for _ in 0..2 {
        assert_eq!(fetch(&transport, URL).await.unwrap(), "4");
    }
    assert_eq!((net.dials(), total(&transport).idle), (5, 1));
}

#[tokio::test(start_paused = true)]
async fn request_not_processed_on_a_new_connection_is_retried_on_another_one() {
    let (net, builder) = net(|mut peer| async move {
        if peer.index == 0 {
            // Instead of responding, send SETTINGS and then a GOAWAY that reports no processed streams.
            peer.read(PREFACE_LEN).await;
            peer.write([0, 0, 0, 4, 0, 0, 0, 0, 0]).await;
            sleep(Duration::from_millis(10)).await;
            peer.write([0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]).await;
            return peer.closed().await;
        }
        serve_http2(peer.io, peer.index, 100, numbered).await;
    });
    let transport = builder.protocols(Protocols::Http2PriorKnowledge).build();
    let response = transport.round_trip(post(URL, "body")).await.unwrap();
    assert_eq!(read(response).await.unwrap(), "1");
    assert_eq!((net.dials(), total(&transport).retries), (2, 1));
}

/// Length of the HTTP/2 client preface, which precedes SETTINGS.
const PREFACE_LEN: usize = 24;

#[tokio::test(start_paused = true)]
async fn retries_of_a_rejected_request_have_growing_delays() {
    let (_net, builder) = net(|peer| async move {
        let mut server = h2::server::handshake(peer.io).await.unwrap();
        while let Some(Ok((_, mut respond))) = server.accept().await {
            respond.send_reset(h2::Reason::REFUSED_STREAM);
        }
    });
    let transport = builder.protocols(Protocols::Http2PriorKnowledge).build();
    let start = Instant::now();
    fetch(&transport, URL).await.unwrap_err();
    // The second attempt is immediate. The rest follow after 1, 2, 4, 8 and 16 s, minus up to 10% jitter.
    let took = start.elapsed().as_secs_f64();
    assert!((27.9..=31.1).contains(&took), "{took}");
    assert_eq!(total(&transport).retries, 6);
}

#[tokio::test(start_paused = true)]
async fn connection_dropped_by_a_firewall_fails_only_one_request() {
    // The first connection responds once, and then discards all data.
    let (net, builder) = net(|peer| async move {
        if peer.index > 0 {
            return serve_http2(peer.io, peer.index, 100, numbered).await;
        }
        let mut server = h2::server::handshake(peer.io).await.unwrap();
        if let Some(Ok((_, respond))) = server.accept().await {
            send_body(respond, "0");
        }
        let serving = async { while server.accept().await.is_some() {} };
        tokio::time::timeout(Duration::from_millis(100), serving).await.ok();
        sleep(Duration::from_secs(3600)).await;
    });
    let transport = builder
        .protocols(Protocols::Http2PriorKnowledge)
        .response_header_timeout(Duration::from_secs(1))
        .build();
    assert_eq!(fetch(&transport, URL).await.unwrap(), "0");
    sleep(Duration::from_secs(1)).await;
    let mut lost = 0;
    for _ in 0..10 {
        lost += u32::from(fetch(&transport, URL).await.is_err());
    }
    assert_eq!((lost, net.dials()), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn dead_idle_connection_is_detected_by_default() {
    let (_net, builder) = net(|peer| async move {
        let mut server = h2::server::handshake(peer.io).await.unwrap();
        if let Some(Ok((_, respond))) = server.accept().await {
            send_body(respond, "ok");
        }
        let serving = async { while server.accept().await.is_some() {} };
        tokio::time::timeout(Duration::from_secs(1), serving).await.ok();
        sleep(Duration::from_secs(3600)).await;
    });
    let transport = builder.protocols(Protocols::Http2PriorKnowledge).build();
    fetch(&transport, URL).await.unwrap();
    assert_eq!(total(&transport).idle, 1);
    sleep(Duration::from_secs(50)).await;
    assert_eq!(total(&transport).open(), 0);
}
