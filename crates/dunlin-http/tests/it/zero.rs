//! What zero means for each setting, and how to say "no limit": the cells of the README's table.

use std::sync::Arc;
use std::time::Duration;

use dunlin_http::dial::DialContext;
use dunlin_http::limits::{MAX_WAITING_PER_HOST, UNLIMITED};
use dunlin_http::{Builder, Error, ErrorKind, LimitKind, TimeoutKind, Transport};
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::secure::{Authority, TLS_URL, serve_tls};
use crate::support::{
    Net, OK, URL, connect, fetch, fetch_all, get, net, post, scripted, settle, slow, text, total,
};

/// Longer than every default timeout.
const LONG: Duration = Duration::from_secs(200);

/// Returns the number of connections that a burst of 120 requests opens, and how many stay idle.
async fn burst(builder: Builder) -> (u64, usize) {
    let transport = builder.build();
    fetch_all(&transport, &["http://host.test/1"; 120]).await;
    settle().await;
    (total(&transport).opened, total(&transport).idle)
}

#[tokio::test(start_paused = true)]
async fn zero_lifts_a_connection_limit_but_disables_idle_connections() {
    let keeping = || slow().1.max_idle_conns(None).max_idle_conns_per_host(UNLIMITED);
    for (max, idle) in [(0, 0), (UNLIMITED, 120)] {
        assert_eq!(burst(slow().1.pool_size(max)).await, (120, 120));
        assert_eq!(burst(keeping().max_conns_per_host(max)).await, (120, 120));
        assert_eq!(burst(keeping().max_idle_conns(max)).await, (120, idle));
        assert_eq!(burst(keeping().max_idle_conns_per_host(max)).await, (120, idle));
    }
}

#[tokio::test(start_paused = true)]
async fn zero_waiting_requests_rejects_a_request_without_an_idle_connection() {
    let transport = slow().1.max_waiting_per_host(0).build();
    let error = fetch(&transport, "http://host.test/0").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Limit(LimitKind::Waiting));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn unlimited_queue_holds_more_requests_than_the_default_one() {
    let transport = slow().1.max_conns_per_host(1).max_waiting_per_host(UNLIMITED).build();
    let mut requests = Vec::new();
    for _ in 0..=MAX_WAITING_PER_HOST {
        let mut request = Box::pin(transport.round_trip(get(URL)));
        assert!(request.as_mut().now_or_never().is_none());
        requests.push(request);
    }
    assert_eq!(total(&transport).waiting, MAX_WAITING_PER_HOST + 1);
}

/// A TLS server that takes [`LONG`] for each of the dial, the handshake, reading the body and responding.
fn sluggish() -> Builder {
    let authority = Authority::new();
    let acceptor = authority.server(authority.sign("host.test", 2999), &["http/1.1"], false);
    let dial = move |cx: DialContext| {
        let acceptor = acceptor.clone();
        async move {
            sleep(LONG).await;
            let serve = |peer| {
                let acceptor = acceptor.clone();
                async move {
                    sleep(LONG).await;
                    serve_tls(peer, acceptor, |request, _| async move {
                        sleep(LONG).await;
                        http_body_util::BodyExt::collect(request.into_body()).await.ok();
                        sleep(LONG).await;
                        text("late")
                    })
                    .await;
                }
            };
            Ok::<_, Error>(connect(&Arc::new(Net::default()), &cx, &serve))
        }
    };
    Transport::builder().tls(authority.client(None)).dial_context(dial)
}

#[tokio::test(start_paused = true)]
async fn zero_timeout_fails_a_step_that_has_to_wait_and_none_never_does() {
    type Set = fn(Builder, Option<Duration>) -> Builder;
    let settings: [(Set, _); 5] = [
        (Builder::wait_timeout, TimeoutKind::Wait),
        (Builder::dial_timeout, TimeoutKind::Dial),
        (Builder::tls_handshake_timeout, TimeoutKind::TlsHandshake),
        (Builder::response_header_timeout, TimeoutKind::ResponseHeader),
        (Builder::write_timeout, TimeoutKind::Write),
    ];
    for (set, kind) in settings {
        for (limit, expected) in [(Some(Duration::ZERO), Some(ErrorKind::Timeout(kind))), (None, None)] {
            let patient = sluggish().dial_timeout(None).tls_handshake_timeout(None);
            let transport = set(patient, limit).build();
            let result = transport.round_trip(post(TLS_URL, vec![0; 1 << 20])).await;
            assert_eq!(result.err().map(|error| error.kind()), expected, "{kind:?}, {limit:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn zero_read_timeout_closes_a_new_connection_before_it_can_serve_a_request() {
    let transport = slow().1.read_timeout(Duration::ZERO).build();
    assert!(fetch(&transport, "http://host.test/1").await.is_err());
    settle().await;
    assert_eq!(total(&transport).open(), 0);

    let transport = slow().1.read_timeout(None).build();
    assert_eq!(fetch(&transport, "http://host.test/200").await.unwrap(), "0");
}

#[tokio::test(start_paused = true)]
async fn zero_abandoned_dials_aborts_each_dial_with_its_request() {
    for (max, dialing) in [(0, 0), (UNLIMITED, 50)] {
        let transport = sluggish().max_abandoned_dials_per_host(max).build();
        join_all((0..50).map(|_| timeout(Duration::from_secs(1), transport.round_trip(get(TLS_URL))))).await;
        settle().await;
        assert_eq!(total(&transport).dialing, dialing);
    }
}

#[tokio::test(start_paused = true)]
async fn zero_idle_timeout_or_lifetime_closes_a_connection_after_its_request() {
    for (limit, second) in [(Some(Duration::ZERO), "1"), (None, "0")] {
        for builder in
            [slow().1.idle_conn_timeout(limit), slow().1.idle_conn_timeout(None).max_lifetime(limit)]
        {
            let transport = builder.build();
            fetch(&transport, "http://host.test/0").await.unwrap();
            if limit.is_none() {
                sleep(LONG).await;
            }
            assert_eq!(fetch(&transport, "http://host.test/0").await.unwrap(), second);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn zero_continue_timeout_sends_the_body_at_once_and_the_longest_never() {
    for (limit, waited) in [(Some(Duration::ZERO), Some(0)), (None, Some(0)), (Some(Duration::MAX), None)] {
        let (_net, builder) = net(|mut peer| async move {
            peer.head().await;
            peer.read("body".len()).await;
            peer.write(OK).await;
        });
        let transport = builder.expect_continue_timeout(limit).build();
        let mut request = post(URL, "body");
        request.headers_mut().insert("expect", "100-continue".parse().unwrap());

        let start = Instant::now();
        let response = timeout(LONG, transport.round_trip(request)).await.ok().map(Result::unwrap);
        assert_eq!(response.map(|_| start.elapsed().as_secs()), waited, "{limit:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn zero_header_limit_is_the_minimum_size_or_the_default_count() {
    type Set = fn(Builder, usize) -> Builder;
    let (bytes, fields): (Set, Set) = (Builder::max_response_header_bytes, Builder::max_response_headers);
    for (set, max, count, value_len, is_accepted) in [
        (bytes, 0, 1, 900, true),
        (bytes, 0, 1, 1100, false),
        (bytes, UNLIMITED, 20, 50_000, true),
        (fields, 0, 99, 1, true),
        (fields, 0, 100, 1, false),
        (fields, UNLIMITED, 24_575, 1, true),
        (fields, UNLIMITED, 24_576, 1, false),
    ] {
        let extra = format!("a: {}\r\n", "b".repeat(value_len)).repeat(count);
        let (_net, builder) =
            scripted(move |_| format!("HTTP/1.1 200 OK\r\n{extra}Content-Length: 0\r\n\r\n"));
        let result = fetch(&set(builder, max).build(), URL).await;
        let expected = (!is_accepted).then_some(ErrorKind::Limit(LimitKind::ResponseHeader));
        assert_eq!(result.err().map(|error| error.kind()), expected, "{max}: {count} of {value_len} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn zero_drain_closes_the_connection_of_an_unread_body() {
    const LEN: usize = 1 << 20;
    for (len_max, limit, idle) in
        [(0, Duration::MAX, 0), (u64::MAX, Duration::ZERO, 0), (u64::MAX, Duration::MAX, 1)]
    {
        let (_net, builder) = net(|mut peer| async move {
            peer.head().await;
            peer.write(format!("HTTP/1.1 200 OK\r\nContent-Length: {LEN}\r\n\r\n")).await;
            sleep(LONG).await;
            peer.write(vec![0; LEN]).await;
            peer.closed().await;
        });
        let transport = builder.drain(len_max, limit).build();
        drop(transport.round_trip(get(URL)).await.unwrap());
        sleep(LONG + Duration::from_secs(1)).await;
        assert_eq!(total(&transport).idle, idle, "{len_max} bytes, {limit:?}");
    }
}
