//! Dials and idle connections: the first available connection serves a request, and no dial is lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin_http::dial::{Connection, DialContext, Target};
use dunlin_http::{
    Builder, CancelOn, CloseCause, Error, ErrorKind, OnCancelDial, RequestBody, TimeoutKind, Transport,
};
use futures_util::future::join_all;
use http::Uri;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::bodies::{Wanted, fed, is_caused_by_test};
use crate::support::{
    Net, OK, URL, connect, fetch, fetch_all, get, net, numbered, post, read, serve_http, settle, text, total,
};

const SLOW: Duration = Duration::from_secs(10);

/// Every dial after the first `quick` takes `delay`, and a request to `/slow` takes a second. Counts the
/// dials started.
fn delayed(quick: usize, delay: Duration) -> (Arc<Net>, Arc<AtomicUsize>, Builder) {
    let (net, begun) = (Arc::new(Net::default()), Arc::new(AtomicUsize::new(0)));
    let (dialed, counted) = (net.clone(), begun.clone());
    let builder = Transport::builder().dial_context(move |cx: DialContext| {
        let (net, number) = (dialed.clone(), counted.fetch_add(1, Ordering::SeqCst));
        async move {
            if number >= quick {
                sleep(delay).await;
            }
            let serve = |peer| {
                serve_http(peer, |request, index| async move {
                    if request.uri().path() == "/slow" {
                        sleep(Duration::from_secs(1)).await;
                    }
                    text(index)
                })
            };
            Ok::<_, Error>(connect(&net, &cx, &serve))
        }
    });
    (net, begun, builder)
}

#[tokio::test(start_paused = true)]
async fn connection_that_becomes_idle_during_a_dial_serves_the_dialing_request_and_the_dial_the_next() {
    let (_net, begun, builder) = delayed(1, SLOW);
    let transport = builder.build();
    let start = Instant::now();
    let (slow, late) = tokio::join!(fetch(&transport, "http://host.test/slow"), async {
        sleep(Duration::from_millis(100)).await;
        fetch(&transport, URL).await
    });
    assert_eq!((slow.unwrap().as_str(), late.unwrap().as_str()), ("0", "0"));
    assert!(start.elapsed() < Duration::from_secs(2), "the second waited for its own dial");
    assert_eq!(begun.load(Ordering::SeqCst), 2);

    sleep(SLOW).await;
    assert_eq!(total(&transport).idle, 2);
    let (slow, third) =
        tokio::join!(fetch(&transport, "http://host.test/slow"), async { fetch(&transport, URL).await });
    let mut served = [slow.unwrap(), third.unwrap()];
    served.sort();
    assert_eq!(served, ["0", "1"]);
    assert_eq!(begun.load(Ordering::SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn dial_of_a_cancelled_request_serves_the_next_one() {
    for by_token in [false, true] {
        let (_net, begun, builder) = delayed(0, SLOW);
        let transport = builder.build();
        let token = CancellationToken::new();
        let mut request = get(URL);
        request.extensions_mut().insert(CancelOn(token.clone()));
        if by_token {
            let (result, ()) = tokio::join!(transport.round_trip(request), async {
                sleep(Duration::from_secs(1)).await;
                token.cancel();
            });
            assert_eq!(result.unwrap_err().kind(), ErrorKind::Cancelled);
        } else {
            let given_up = timeout(Duration::from_secs(1), transport.round_trip(request)).await;
            assert!(given_up.is_err());
        }
        let start = Instant::now();
        assert_eq!(fetch(&transport, URL).await.unwrap(), "0");
        assert!(start.elapsed() < SLOW, "the dial was not reused");
        sleep(SLOW).await;
        let stats = total(&transport);
        assert_eq!((stats.dialing, stats.active, stats.waiting), (0, 0, 0), "by token: {by_token}");
        assert_eq!((begun.load(Ordering::SeqCst), stats.idle), (2, 2), "by token: {by_token}");
    }
}

#[tokio::test(start_paused = true)]
async fn completed_dial_of_a_cancelled_request_becomes_idle() {
    let (_net, begun, builder) = delayed(0, SLOW);
    let transport = builder.build();
    let given_up = timeout(Duration::from_secs(1), transport.round_trip(get(URL))).await;
    assert!(given_up.is_err());
    sleep(SLOW).await;
    assert_eq!(total(&transport).idle, 1);
    assert_eq!(fetch(&transport, URL).await.unwrap(), "0");
    assert_eq!(begun.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn without_keep_alives_the_connection_of_a_cancelled_request_is_closed() {
    let (net, begun, builder) = delayed(0, SLOW);
    let transport = builder.disable_keep_alives(true).build();
    let given_up = timeout(Duration::from_secs(1), transport.round_trip(get(URL))).await;
    assert!(given_up.is_err());
    sleep(SLOW).await;
    assert_eq!((total(&transport).idle, net.dials(), net.open()), (0, 1, 0));
    assert_eq!(fetch(&transport, URL).await.unwrap(), "1");
    assert_eq!(begun.load(Ordering::SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn dial_of_a_cancelled_request_is_aborted_if_configured() {
    let (net, begun, builder) = delayed(0, SLOW);
    let transport = builder.on_cancel_dial(OnCancelDial::Abort).build();
    let given_up = timeout(Duration::from_secs(1), transport.round_trip(get(URL))).await;
    assert!(given_up.is_err());
    settle().await;
    assert_eq!(total(&transport).dialing, 0);
    sleep(SLOW * 2).await;
    assert_eq!((begun.load(Ordering::SeqCst), net.dials()), (1, 0));
}

/// Sends 200 requests, 20 at a time, and gives up on each after 100 ms.
async fn abandon_requests(transport: &Transport) {
    let workers = (0..20).map(|_| async {
        for _ in 0..10 {
            timeout(Duration::from_millis(100), transport.round_trip(get(URL))).await.unwrap_err();
        }
    });
    join_all(workers).await;
    settle().await;
}

#[tokio::test(start_paused = true)]
async fn dials_of_canceled_requests_pile_up_only_to_their_limit() {
    for (on_cancel, max, dialing) in
        [(OnCancelDial::Keep, None, 200), (OnCancelDial::Keep, Some(4), 4), (OnCancelDial::Abort, Some(4), 4)]
    {
        let (_net, _begun, builder) = delayed(0, SLOW);
        let transport = builder.on_cancel_dial(on_cancel).max_abandoned_dials_per_host(max).build();
        abandon_requests(&transport).await;
        assert_eq!(total(&transport).dialing, dialing, "{on_cancel:?}, {max:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_dials_are_bounded_by_default() {
    let transport = delayed(0, SLOW).2.build();
    abandon_requests(&transport).await;
    assert_eq!(total(&transport).dialing, 16);
}

#[tokio::test(start_paused = true)]
async fn oldest_abandoned_dials_complete_and_make_room_for_others() {
    let (_net, _begun, builder) = delayed(0, SLOW);
    let transport = builder.max_abandoned_dials_per_host(2).build();
    for _ in 0..2 {
        let start = Instant::now();
        abandon_requests(&transport).await;
        sleep_until(start + SLOW + Duration::from_millis(50)).await;
        assert_eq!((total(&transport).idle, total(&transport).dialing), (2, 0));
        transport.close_idle();
    }
}

#[tokio::test(start_paused = true)]
async fn dials_of_requests_that_got_another_connection_are_limited_and_aborted_by_close_idle() {
    let (_net, begun, builder) = delayed(1, SLOW);
    let transport = builder.max_abandoned_dials_per_host(4).build();
    assert_eq!(fetch_all(&transport, &[URL; 20]).await, ["0"; 20]);
    settle().await;
    assert!(begun.load(Ordering::SeqCst) > 4);
    assert_eq!(total(&transport).dialing, 4);

    transport.close_idle();
    settle().await;
    assert_eq!(total(&transport).dialing, 0);
}

#[tokio::test(start_paused = true)]
async fn request_at_the_idle_timeout_uses_the_old_connection_or_a_new_one() {
    for early in [2, 1, 0] {
        let (_net, builder) = numbered();
        let transport = builder.idle_conn_timeout(SLOW).build();
        assert_eq!(transport.warm(&Uri::from_static(URL), 1).await.unwrap(), 1);
        sleep(SLOW - Duration::from_millis(early)).await;
        let (feeder, body, _) = fed();
        feeder.send(Ok("once".into())).unwrap();
        drop(feeder);
        let response = transport.round_trip(post(URL, RequestBody::stream(body))).await.unwrap();
        read(response).await.unwrap();
        assert_eq!(total(&transport).retries, 0, "{early} ms before");
    }
}

#[tokio::test(start_paused = true)]
async fn request_succeeds_while_the_server_closes_an_unused_connection() {
    for polls in 0..12 {
        let closes = CancellationToken::new();
        let shared = closes.clone();
        let (net, builder) = net(move |mut peer| {
            let shared = shared.clone();
            async move {
                if peer.index == 0 {
                    return shared.cancelled().await;
                }
                while peer.head().await.is_some() {
                    peer.write(OK).await;
                }
            }
        });
        let transport = builder.build();
        transport.warm(&Uri::from_static(URL), 1).await.unwrap();
        closes.cancel();
        for _ in 0..polls {
            tokio::task::yield_now().await;
        }
        assert_eq!(fetch(&transport, URL).await.unwrap(), "ok", "after {polls} turns");
        assert_eq!(net.dials(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn connections_that_become_idle_after_close_idle_are_closed_until_the_next_request() {
    let (net, builder) = numbered();
    let transport = builder.build();
    let response = transport.round_trip(get(URL)).await.unwrap();
    // A body this short arrives with the headers, so the connection is already idle or about to be.
    let other = transport.round_trip(get("http://other.test/")).await.unwrap();
    transport.close_idle();
    read(response).await.unwrap();
    read(other).await.unwrap();
    settle().await;
    assert_eq!((total(&transport).idle, net.open()), (0, 0));
    assert_eq!(total(&transport).closed.count(CloseCause::CloseIdle), 2);
    fetch(&transport, URL).await.unwrap();
    assert_eq!(total(&transport).idle, 1);
}

#[tokio::test(start_paused = true)]
async fn close_idle_aborts_dials_without_a_waiting_request() {
    let (net, _begun, builder) = delayed(0, SLOW);
    let transport = builder.build();
    let given_up = timeout(Duration::from_secs(1), transport.round_trip(get(URL))).await;
    assert!(given_up.is_err());
    assert_eq!(total(&transport).dialing, 1);
    transport.close_idle();
    settle().await;
    assert_eq!(total(&transport).dialing, 0);
    sleep(SLOW * 2).await;
    assert_eq!(net.dials(), 0);
}

#[tokio::test(start_paused = true)]
async fn idle_connection_is_reused_until_its_timeout_and_then_closed() {
    let (net, builder) = numbered();
    let transport = builder.idle_conn_timeout(SLOW).build();
    fetch(&transport, URL).await.unwrap();
    sleep(SLOW - Duration::from_millis(5)).await;
    assert_eq!(fetch(&transport, URL).await.unwrap(), "0");
    assert_eq!(net.open(), 1);
    sleep(SLOW + Duration::from_millis(5)).await;
    settle().await;
    assert_eq!((net.open(), total(&transport).closed.count(CloseCause::IdleTimeout)), (0, 1));
    assert_eq!(fetch(&transport, URL).await.unwrap(), "1");
}

#[derive(Debug, Clone, PartialEq)]
struct Tenant(&'static str);

#[tokio::test(start_paused = true)]
async fn dial_receives_the_target_and_the_extensions_of_its_request() {
    let seen = Arc::new(std::sync::Mutex::new(Vec::new()));
    let shared = seen.clone();
    let transport = Transport::builder()
        .dial(|_: Target| async { Err::<Connection, _>("the plain hook was asked") })
        .dial_context(move |cx: DialContext| {
            let tenant = cx.values.get::<Tenant>().cloned();
            shared.lock().unwrap().push((tenant, cx.target.host.clone(), cx.target.port));
            async { Err::<Connection, _>(Wanted) }
        })
        .build();
    let mut request = get("http://[::1]:8080/");
    request.extensions_mut().insert(Tenant("ann"));
    let error = transport.round_trip(request).await.unwrap_err();
    assert!(is_caused_by_test(&error), "the hook without context was called");
    let expected = (Some(Tenant("ann")), "::1".to_owned(), 8080);
    assert_eq!(*seen.lock().unwrap(), [expected]);
}

#[tokio::test(start_paused = true)]
async fn dial_error_has_its_source_and_reports_that_nothing_was_sent() {
    let failing = || |_: DialContext| async { Err::<Connection, _>(Wanted) };
    let plain = Transport::builder().dial_context(failing()).build();
    let tls = Transport::builder().dial_tls(failing()).build();
    for (transport, url) in [(plain, URL), (tls, "https://host.test/")] {
        let error = transport.round_trip(get(url)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Dial);
        assert!(error.is_connect() && !error.has_sent_bytes() && is_caused_by_test(&error));
        assert_eq!(error.target(), Some(&transport.key(&url.parse().unwrap()).unwrap()));
        let stats = total(&transport);
        assert_eq!((stats.dials_failed, stats.dialing, stats.open()), (1, 0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn dial_timeout_has_its_own_kind_and_drops_the_socket() {
    let (net, _begun, builder) = delayed(0, SLOW);
    let transport = builder.dial_timeout(Duration::from_secs(3)).build();
    let start = Instant::now();
    let error = transport.round_trip(get(URL)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout(TimeoutKind::Dial));
    assert!(start.elapsed() < Duration::from_secs(4));
    sleep(SLOW).await;
    assert_eq!(net.dials(), 0);

    let rejected =
        |_: DialContext| async { Err::<Connection, _>(std::io::Error::from(std::io::ErrorKind::TimedOut)) };
    let transport = Transport::builder().dial_context(rejected).build();
    let error = transport.round_trip(get(URL)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout(TimeoutKind::Dial), "the system's own timeout is one too");
}
