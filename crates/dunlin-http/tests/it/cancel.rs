//! However and whenever a request is canceled, it returns the right error and leaks nothing.

use std::time::Duration;

use dunlin_http::layer::DeadlineLayer;
use dunlin_http::{
    CancelOn, CloseCause, Error, ErrorKind, InvalidRequest, RequestBody, TimeoutKind, Transport,
};
use http::{Request, Uri};
use http_body_util::BodyExt;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tower::{Layer, Service};

use crate::bodies::{fed, given_up_after};
use crate::support::{OK, Peer, URL, fetch, get, net, numbered, post, read, settle, total};

/// The three ways to cancel a request.
#[derive(Debug, Clone, Copy)]
enum Means {
    Token,
    Drop,
    Deadline,
}

const ALL: [Means; 3] = [Means::Token, Means::Drop, Means::Deadline];
const LATER: Duration = Duration::from_secs(1);

/// Sends a request, reads its response, and cancels after a second. Returns the error if there is one.
async fn give_up(means: Means, transport: &Transport, mut request: Request<RequestBody>) -> Option<Error> {
    match means {
        Means::Token => {
            let token = CancellationToken::new();
            request.extensions_mut().insert(CancelOn(token.clone()));
            let (result, ()) =
                tokio::join!(async { read(transport.round_trip(request).await?).await }, async {
                    sleep(LATER).await;
                    token.cancel();
                });
            Some(result.unwrap_err())
        }
        Means::Drop => {
            let sending = async { read(transport.round_trip(request).await?).await };
            assert!(timeout(LATER, sending).await.is_err());
            None
        }
        Means::Deadline => {
            let mut service = DeadlineLayer::new(LATER).layer(transport.clone());
            let result = match service.call(request).await {
                Ok(response) => response.into_body().collect().await.map(drop),
                Err(error) => Err(error),
            };
            Some(result.unwrap_err())
        }
    }
}

fn check(means: Means, error: Option<&Error>) {
    let kind = error.map(Error::kind);
    match means {
        Means::Token => assert_eq!(kind, Some(ErrorKind::Cancelled)),
        Means::Drop => assert!(error.is_none()),
        Means::Deadline => assert_eq!(kind, Some(ErrorKind::Timeout(TimeoutKind::Deadline))),
    }
}

/// How the server handles the first request. It responds normally to later ones.
type Script = &'static [&'static str];

const NO_RESPONSE: Script = &[];
const HALF_A_HEAD: Script = &["HTTP/1.1 200 OK\r\nContent-"];
const HALF_A_BODY: Script = &["HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n", "o"];

async fn serve(mut peer: Peer, script: Script) {
    peer.head().await;
    if peer.index > 0 {
        return peer.write(OK).await;
    }
    for part in script {
        peer.write(part).await;
    }
    peer.closed().await;
}

#[tokio::test(start_paused = true)]
async fn cancelled_request_closes_its_connection_and_the_server_detects_it() {
    for means in ALL {
        for script in [NO_RESPONSE, HALF_A_HEAD, HALF_A_BODY] {
            let (net, builder) = net(move |peer| serve(peer, script));
            let transport = builder.max_conns_per_host(1).build();
            let error = give_up(means, &transport, get(URL)).await;
            check(means, error.as_ref());
            if let (Means::Token, Some(error)) = (means, &error) {
                assert!(error.has_sent_bytes() && error.is_cancelled());
            }
            // A dropped body may be drained for a moment.
            sleep(Duration::from_millis(60)).await;
            assert_eq!((net.open(), total(&transport).open()), (0, 0), "{means:?} {script:?}");
            assert_eq!(total(&transport).closed.count(CloseCause::Cancelled), 1, "{means:?} {script:?}");
            assert_eq!(fetch(&transport, URL).await.unwrap(), "ok");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_upload_drops_its_body() {
    for means in ALL {
        let (net, builder) = net(move |peer| serve(peer, NO_RESPONSE));
        let transport = builder.build();
        let (feeder, body, seen) = fed();
        feeder.send(Ok("some".into())).unwrap();
        let error = give_up(means, &transport, post(URL, RequestBody::stream(body))).await;
        check(means, error.as_ref());
        settle().await;
        assert_eq!((seen.drops(), net.open(), total(&transport).open()), (1, 0, 0), "{means:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn request_cancelled_in_the_queue_affects_no_other_request() {
    for means in ALL {
        let (net, builder) = net(|mut peer| async move {
            while peer.head().await.is_some() {
                sleep(Duration::from_secs(3)).await;
                peer.write(OK).await;
            }
        });
        let transport = builder.max_conns_per_host(1).build();
        let (first, error, third) = tokio::join!(
            fetch(&transport, URL),
            async {
                tokio::task::yield_now().await;
                let (_feeder, body, seen) = fed();
                let error = give_up(means, &transport, post(URL, RequestBody::stream(body))).await;
                assert_eq!(seen.drops(), 1);
                error
            },
            async {
                sleep(Duration::from_millis(10)).await;
                fetch(&transport, URL).await
            },
        );
        check(means, error.as_ref());
        assert!(first.is_ok() && third.is_ok(), "{means:?}");
        assert_eq!((net.dials(), total(&transport).waiting), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn request_cancelled_before_its_start_does_not_dial_and_drops_its_body() {
    let (net, builder) = numbered();
    let transport = builder.build();
    let token = CancellationToken::new();
    token.cancel();
    let (_feeder, body, seen) = fed();
    let mut request = post(URL, RequestBody::stream(body));
    request.extensions_mut().insert(CancelOn(token));
    let error = transport.round_trip(request).await.unwrap_err();
    assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::Cancelled, false));
    assert_eq!((net.dials(), seen.drops(), total(&transport).open()), (0, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn token_cancelled_after_the_response_does_not_affect_the_connection() {
    let (net, builder) = net(|mut peer| async move {
        while peer.head().await.is_some() {
            sleep(Duration::from_secs(1)).await;
            peer.write(OK).await;
        }
    });
    let transport = builder.build();
    let token = CancellationToken::new();
    let mut request = get(URL);
    request.extensions_mut().insert(CancelOn(token.clone()));
    read(transport.round_trip(request).await.unwrap()).await.unwrap();
    let (next, ()) = tokio::join!(fetch(&transport, URL), async {
        sleep(Duration::from_millis(500)).await;
        token.cancel();
    });
    assert_eq!(next.unwrap(), "ok");
    assert_eq!(net.dials(), 1);
}

#[tokio::test(start_paused = true)]
async fn request_dropped_at_any_poll_leaks_nothing_and_the_next_one_succeeds() {
    for polls in 0..32 {
        let (net, builder) = net(|mut peer| async move {
            while peer.head().await.is_some() {
                peer.write("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").await;
                tokio::task::yield_now().await;
                peer.write("2\r\nok\r\n0\r\n\r\n").await;
            }
        });
        let transport = builder.max_conns_per_host(1).build();
        drop(given_up_after(polls, fetch(&transport, URL)).await);
        assert_eq!(fetch(&transport, URL).await.unwrap(), "ok", "after {polls} polls");
        settle().await;
        let stats = total(&transport);
        assert_eq!((stats.active, stats.waiting, stats.idle), (0, 0, 1), "after {polls} polls");
        assert!(net.dials() <= 2);
    }
}

#[tokio::test(start_paused = true)]
async fn token_cancelled_at_any_time_results_in_the_response_or_a_cancelled_error() {
    let (mut response, mut cancelled) = (0, 0);
    for turns in 0..32 {
        let (_net, builder) = net(|mut peer| async move {
            peer.head().await;
            peer.write(OK).await;
            peer.closed().await;
        });
        let transport = builder.build();
        let token = CancellationToken::new();
        let mut request = get(URL);
        request.extensions_mut().insert(CancelOn(token.clone()));
        let (result, ()) = tokio::join!(async { read(transport.round_trip(request).await?).await }, async {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            token.cancel();
        });
        match result {
            Ok(text) => response += usize::from(text == "ok"),
            Err(error) => cancelled += usize::from(error.is_cancelled()),
        }
    }
    assert_eq!(response + cancelled, 32);
    assert!(response > 0 && cancelled > 0, "{response} were answered, {cancelled} cancelled");
}

#[tokio::test(start_paused = true)]
async fn invalid_request_fails_without_a_dial_and_drops_its_body() {
    let (net, builder) = numbered();
    let transport = builder.build();
    for (method, uri, header, expected) in [
        ("POST", "/path", None, InvalidRequest::Scheme),
        ("POST", "ftp://host.test/", None, InvalidRequest::Scheme),
        ("POST", "host.test:80", None, InvalidRequest::Scheme),
        ("POST", "http://:80/", None, InvalidRequest::Host),
        ("POST", URL, Some(("content-length", "many")), InvalidRequest::ContentLength),
        ("POST", URL, Some(("content-length", "-1")), InvalidRequest::ContentLength),
        ("CONNECT", URL, Some(("host", "not a host")), InvalidRequest::Authority),
    ] {
        let Ok(uri) = uri.parse::<Uri>() else { panic!("{uri} is no URI, so it says nothing") };
        let (_feeder, body, seen) = fed();
        let mut builder = Request::builder().method(method).uri(uri.clone());
        if let Some((name, value)) = header {
            builder = builder.header(name, value);
        }
        let error = transport.round_trip(builder.body(RequestBody::stream(body)).unwrap()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidRequest(expected), "{uri} {header:?}");
        assert_eq!((seen.drops(), seen.frames(), error.has_sent_bytes()), (1, 0, false));
    }
    let mut request = post(URL, "four");
    request.headers_mut().insert("content-length", "5".parse().unwrap());
    let error = transport.round_trip(request).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidRequest(InvalidRequest::ContentLength));
    assert_eq!((net.dials(), total(&transport).dialing), (0, 0));
}
