//! tower integration: the transport as a service, deadlines and retry policies.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin_http::dial::{Connection, DialContext};
use dunlin_http::layer::{DeadlineLayer, RetryPolicy};
use dunlin_http::{
    BoxRoundTripper, Error, ErrorKind, RequestBody, ResponseBody, RoundTripper, TimeoutKind, Transport,
};
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::time::{Instant, sleep};
use tower::retry::RetryLayer;
use tower::{Layer, Service, ServiceExt};

use crate::bodies::{Wanted, fed};
use crate::support::{OK, URL, get, net, numbered, post, read, settle, total};

#[tokio::test(start_paused = true)]
async fn transport_is_a_service_that_is_always_ready() {
    let (net, builder) = numbered();
    let mut service = builder.build();
    for _ in 0..2 {
        let response = service.ready().await.unwrap().call(get(URL)).await.unwrap();
        assert_eq!(read(response).await.unwrap(), "0");
    }
    assert_eq!(net.dials(), 1);
}

#[tokio::test(start_paused = true)]
async fn deadline_applies_to_the_response_header_and_to_the_body() {
    let (net, builder) = net(|mut peer| async move {
        while let Some(head) = peer.head().await {
            match head.split(' ').nth(1) {
                Some("/silent") => sleep(Duration::from_secs(60)).await,
                Some("/half") => {
                    peer.write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no").await;
                    sleep(Duration::from_secs(60)).await;
                }
                _ => peer.write(OK).await,
            }
        }
    });
    let transport = builder.build();
    let mut service = DeadlineLayer::new(Duration::from_secs(5)).layer(transport.clone());
    let start = Instant::now();
    let error = service.call(get("http://host.test/silent")).await.unwrap_err();
    assert_eq!((error.kind(), start.elapsed().as_secs()), (ErrorKind::Timeout(TimeoutKind::Deadline), 5));

    let start = Instant::now();
    let mut body = service.call(get("http://host.test/half")).await.unwrap().into_body();
    assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "o");
    let error = body.frame().await.unwrap().unwrap_err();
    assert_eq!((error.kind(), start.elapsed().as_secs()), (ErrorKind::Timeout(TimeoutKind::Deadline), 5));
    assert!(body.frame().await.is_none());

    let response = service.call(get(URL)).await.unwrap();
    sleep(Duration::from_secs(9)).await;
    let text = response.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(text, "ok", "received data is kept");
    sleep(Duration::from_secs(60)).await;
    assert_eq!((net.dials(), net.open(), total(&transport).idle), (3, 1, 1));
}

/// Dials that fail a number of times and then connect to a server.
fn failing(times: usize) -> (Arc<AtomicUsize>, Transport) {
    let dials = Arc::new(AtomicUsize::new(0));
    let counted = dials.clone();
    let transport = Transport::builder()
        .dial_context(move |_: DialContext| {
            let is_failing = counted.fetch_add(1, Ordering::SeqCst) < times;
            async move {
                if is_failing {
                    return Err(Wanted);
                }
                let (client, server) = tokio::io::duplex(1024);
                tokio::spawn(async move {
                    let mut peer = crate::support::Peer { io: server, index: 0, host: String::new() };
                    peer.head().await;
                    peer.write(OK).await;
                });
                Ok(Connection::new(client))
            }
        })
        .build();
    (dials, transport)
}

#[tokio::test(start_paused = true)]
async fn policy_retries_unsent_requests_with_growing_delays_up_to_its_limit() {
    for (failures, dials_expected) in [(2, 3), (9, 4)] {
        let (dials, transport) = failing(failures);
        let policy = RetryPolicy::new(3, Duration::from_secs(1));
        let mut service = RetryLayer::new(policy).layer(transport);
        let start = Instant::now();
        let result = service.ready().await.unwrap().call(post(URL, "body")).await;
        assert_eq!((dials.load(Ordering::SeqCst), result.is_ok()), (dials_expected, failures == 2));
        // The delays are 1, 2 and 4 seconds, minus up to 50% jitter.
        let most = if failures == 2 { 3.0 } else { 7.0 };
        let took = start.elapsed().as_secs_f64();
        assert!((most / 2.0..=most + 0.1).contains(&took), "{took}");
    }
}

#[tokio::test(start_paused = true)]
async fn policy_retries_neither_streams_nor_sent_requests() {
    let policy = RetryPolicy::new(3, Duration::from_secs(1));
    let (dials, transport) = failing(1);
    let mut service = RetryLayer::new(policy.clone()).layer(transport);
    let (_feeder, body, _) = fed();
    let result = service.ready().await.unwrap().call(post(URL, RequestBody::stream(body))).await;
    assert_eq!((result.unwrap_err().kind(), dials.load(Ordering::SeqCst)), (ErrorKind::Dial, 1));

    let (net, builder) = net(|mut peer| async move { drop(peer.head().await) });
    let mut service = RetryLayer::new(policy).layer(builder.build());
    let error = service.ready().await.unwrap().call(get(URL)).await.unwrap_err();
    assert_eq!((error.kind(), net.dials()), (ErrorKind::ClosedByPeer, 1));
}

#[tokio::test(start_paused = true)]
async fn policy_retries_on_a_configured_status() {
    for (is_configured, expected) in [(true, 200), (false, 503)] {
        let (_net, builder) = net(|mut peer| async move {
            for _ in 0..2 {
                peer.head().await;
                peer.write("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n").await;
            }
            peer.head().await;
            peer.write(OK).await;
        });
        let mut policy = RetryPolicy::new(5, Duration::from_millis(10));
        if is_configured {
            policy = policy.on_status(|status| status == 503);
        }
        let mut service = RetryLayer::new(policy).layer(builder.build());
        let response = service.ready().await.unwrap().call(get(URL)).await.unwrap();
        assert_eq!(response.status(), expected);
    }
}

/// A test implementation of the trait.
struct Played;

impl RoundTripper for Played {
    async fn round_trip(&self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        let path = request.uri().path().to_owned();
        Ok(Response::new(bytes::Bytes::from(path).into()))
    }
}

#[tokio::test(start_paused = true)]
async fn transport_can_be_replaced_in_tests() {
    let played = Arc::new(Played);
    let response = played.round_trip(get("http://host.test/path")).await.unwrap();
    assert!(response.body().conn().is_none());
    assert_eq!(read(response).await.unwrap(), "/path");
    played.close_idle();
}

/// Fails before or after the response's headers, depending on the path.
struct Broken;

impl RoundTripper for Broken {
    async fn round_trip(&self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        if request.uri().path() == "/dial" {
            return Err(Error::new(ErrorKind::Dial).with_source("no route"));
        }
        let cut = Error::new(ErrorKind::ClosedByPeer).with_sent_bytes(true);
        let frames = futures_util::stream::iter([Ok(http_body::Frame::data("half".into())), Err(cut)]);
        Ok(Response::new(ResponseBody::wrap(http_body_util::StreamBody::new(frames))))
    }
}

#[tokio::test(start_paused = true)]
async fn boxed_round_trippers_of_different_types_respond_and_fail() {
    let (net, builder) = numbered();
    let [real, played, broken] =
        [BoxRoundTripper::new(builder.build()), BoxRoundTripper::new(Played), BoxRoundTripper::new(Broken)];
    assert_eq!(read(played.round_trip(get("http://host.test/a")).await.unwrap()).await.unwrap(), "/a");
    assert_eq!(read(real.round_trip(get(URL)).await.unwrap()).await.unwrap(), "0");
    real.clone().close_idle();
    settle().await;
    assert_eq!(net.open(), 0);

    let error = broken.round_trip(get("http://host.test/dial")).await.unwrap_err();
    assert_eq!((error.is_connect(), error.has_sent_bytes()), (true, false));
    let error = read(broken.round_trip(get(URL)).await.unwrap()).await.unwrap_err();
    assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::ClosedByPeer, true));
}
