//! Connections lost mid-request: retries, and the errors when a retry isn't possible.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use dunlin_http::dial::{Connection, DialContext};
use dunlin_http::{Builder, Error, ErrorKind, RequestBody, Transport};
use http::Request;
use http_body_util::Full;

use crate::bodies::{Breaks, Fragile};
use crate::support::{Net, OK, Peer, URL, fetch, net, read, settle, total};

/// How the first connection ends during its second request.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Death {
    /// No byte of the request is read.
    Unwritten,
    /// The request is read, and the connection is closed.
    NoResponse,
    /// The same, after a few bytes of a response.
    MidResponse,
}

/// The first connection serves one request and fails at the second. The others respond with the request body.
fn dying(death: Death) -> (Arc<Net>, Builder) {
    let net = Arc::new(Net::default());
    let counted = net.clone();
    let builder = Transport::builder().dial_context(move |cx: DialContext| {
        let breaks = Arc::new(Breaks::default());
        let server_signal = breaks.clone();
        let index = counted.dials();
        let (client, server) = tokio::io::duplex(64 * 1024);
        let serve = move |peer: Peer| serve_dying(Peer { io: server, ..peer }, death, server_signal);
        let serve = std::sync::Mutex::new(Some(serve));
        // Swap in a pipe that the test can break.
        let start = |peer| {
            let serve = serve.lock().unwrap().take().unwrap();
            serve(peer)
        };
        drop(crate::support::connect(&counted, &cx, &start));
        let connection = if index == 0 {
            Connection::new(Fragile { io: client, breaks })
        } else {
            Connection::new(client)
        };
        async move { Ok::<_, Error>(connection) }
    });
    (net, builder)
}

async fn serve_dying(mut peer: Peer, death: Death, breaks: Arc<Breaks>) {
    if peer.index == 0 {
        peer.head().await.unwrap();
        if death == Death::Unwritten {
            breaks.break_writes();
        }
        peer.write(OK).await;
        if peer.head().await.is_some() && death == Death::MidResponse {
            peer.write("HTTP/1.1 2").await;
        }
        return;
    }
    while let Some(head) = peer.head().await {
        let head = head.to_lowercase();
        let len = head.split("content-length: ").nth(1).and_then(|rest| rest.lines().next()?.parse().ok());
        let body = match len {
            Some(len) => peer.read(len).await,
            None if head.contains("transfer-encoding") => peer.read("4\r\nbody\r\n0\r\n\r\n".len()).await,
            None => Some(Vec::new()),
        };
        let Some(body) = body else { return };
        let body = if body.starts_with(b"4\r\n") { b"body".to_vec() } else { body };
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
        // A response to HEAD has no body.
        peer.write([head.as_bytes(), &body].concat()).await;
    }
}

fn request(method: &str, header: Option<&'static str>, body: impl Into<RequestBody>) -> Request<RequestBody> {
    let mut builder = Request::builder().method(method).uri(URL);
    if let Some(name) = header {
        builder = builder.header(name, "1");
    }
    builder.body(body.into()).unwrap()
}

fn stream() -> RequestBody {
    RequestBody::stream(Full::new(Bytes::from_static(b"body")))
}

fn replay() -> RequestBody {
    RequestBody::replay(|| Full::new(Bytes::from_static(b"body")))
}

/// Sends the request on a reused connection that fails as `death` specifies. If the request is retried,
/// returns the body that the next connection received.
async fn second(death: Death, request: Request<RequestBody>) -> Result<String, Error> {
    let (net, builder) = dying(death);
    let transport = builder.build();
    fetch(&transport, URL).await.unwrap();
    let result = match transport.round_trip(request).await {
        Ok(response) => read(response).await,
        Err(error) => Err(error),
    };
    settle().await;
    let stats = total(&transport);
    assert_eq!((stats.active, stats.waiting, stats.dialing), (0, 0, 0));
    assert_eq!(stats.retries, u64::from(result.is_ok()));
    assert_eq!(net.dials(), 1 + usize::from(result.is_ok()));
    result
}

#[tokio::test(start_paused = true)]
async fn unwritten_request_is_retried_for_any_method() {
    for request in [
        request("GET", None, ()),
        request("POST", None, ()),
        request("POST", None, "body"),
        request("PUT", None, replay()),
        request("DELETE", None, ()),
    ] {
        let what = format!("{request:?}");
        let expected = if request.body().can_be_made_again() && what.contains("Empty") { "" } else { "body" };
        assert_eq!(second(Death::Unwritten, request).await.unwrap(), expected, "{what}");
    }
}

#[tokio::test(start_paused = true)]
async fn written_idempotent_request_is_retried_if_its_body_can_be_sent_again() {
    for (request, expected) in [
        (request("GET", None, ()), ""),
        (request("OPTIONS", None, ()), ""),
        (request("TRACE", None, ()), ""),
        (request("GET", None, "body"), "body"),
        (request("GET", None, replay()), "body"),
        (request("POST", Some("idempotency-key"), "body"), "body"),
        (request("POST", Some("x-idempotency-key"), replay()), "body"),
        (request("HEAD", None, ()), ""),
    ] {
        let what = format!("{request:?}");
        assert_eq!(second(Death::NoResponse, request).await.unwrap(), expected, "{what}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_written_requests_are_not_retried_and_report_that_they_were_sent() {
    for request in [
        request("POST", None, ()),
        request("POST", None, "body"),
        request("PUT", None, "body"),
        request("DELETE", None, ()),
        request("PATCH", None, replay()),
        request("GET", None, stream()),
        request("POST", Some("idempotency-key"), stream()),
    ] {
        let what = format!("{request:?}");
        let error = second(Death::NoResponse, request).await.unwrap_err();
        assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::ClosedByPeer, true), "{what}");
    }
}

#[tokio::test(start_paused = true)]
async fn request_with_a_partial_response_is_never_retried() {
    for request in [request("GET", None, ()), request("POST", Some("idempotency-key"), "body")] {
        let error = second(Death::MidResponse, request).await.unwrap_err();
        assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::ClosedByPeer, true));
    }
}

#[tokio::test(start_paused = true)]
async fn request_with_a_partly_read_stream_is_not_retried_even_if_nothing_was_written() {
    let error = second(Death::Unwritten, request("POST", None, stream())).await.unwrap_err();
    assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::ClosedByPeer, false));
}

#[tokio::test(start_paused = true)]
async fn unread_stream_is_used_by_the_next_attempt() {
    let mut request = request("POST", None, stream());
    request.headers_mut().insert("expect", "100-continue".parse().unwrap());
    assert_eq!(second(Death::Unwritten, request).await.unwrap(), "body");
}

#[tokio::test(start_paused = true)]
async fn replay_function_is_called_exactly_once_per_attempt() {
    let made = Arc::new(AtomicUsize::new(0));
    for (death, expected) in [(Death::NoResponse, 2), (Death::MidResponse, 1)] {
        made.store(0, Ordering::SeqCst);
        let counted = made.clone();
        let body = RequestBody::replay(move || {
            counted.fetch_add(1, Ordering::SeqCst);
            Full::new(Bytes::from_static(b"body"))
        });
        let result = second(death, request("POST", Some("idempotency-key"), body)).await;
        assert_eq!((made.load(Ordering::SeqCst), result.is_ok()), (expected, expected == 2), "{death:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn request_on_a_new_connection_is_not_retried() {
    let (net, builder) = net(|mut peer| async move { drop(peer.head().await) });
    let transport = builder.build();
    let error = fetch(&transport, URL).await.unwrap_err();
    assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::ClosedByPeer, true));
    assert_eq!((net.dials(), total(&transport).retries), (1, 0));
}
