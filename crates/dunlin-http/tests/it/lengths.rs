//! Request headers that describe the body, and bodies that do not match them.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use dunlin_http::{ErrorKind, Protocols, RequestBody};
use futures_util::stream;
use http::{HeaderValue, Request};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use tokio::time::timeout;

use crate::bodies::fed;
use crate::secure::serve_http2;
use crate::support::{Log, URL, get, http, net, post, read, scripted, text};

/// Creates a body of unknown length that yields `frames`.
fn frames(frames: &[&'static str]) -> RequestBody {
    let frames: Vec<_> = frames
        .iter()
        .map(|frame| Ok::<_, Infallible>(Frame::data(Bytes::from_static(frame.as_bytes()))))
        .collect();
    RequestBody::stream(StreamBody::new(stream::iter(frames)))
}

fn announced(len: &'static str, body: RequestBody) -> Request<RequestBody> {
    let mut request = post(URL, body);
    request.headers_mut().insert("content-length", HeaderValue::from_static(len));
    request
}

#[tokio::test(start_paused = true)]
async fn body_that_does_not_match_its_content_length_fails_the_request() {
    let replay = || RequestBody::replay(|| Full::new(Bytes::from_static(b"hello world")));
    for is_http2 in [false, true] {
        for (len, body) in [
            ("5", replay()),
            ("5", frames(&["hello", " world"])),
            ("8", frames(&["hello", " world"])),
            ("5", frames(&["hello", "", "!"])),
            ("12", frames(&["hello", " world"])),
            ("12", replay()),
        ] {
            let respond = |request: Request<hyper::body::Incoming>, _| async move {
                text(request.into_body().collect().await.map_or(0, |body| body.to_bytes().len()))
            };
            let (_net, builder) = if is_http2 {
                let (net, builder) = net(move |peer| serve_http2(peer.io, peer.index, 100, respond));
                (net, builder.protocols(Protocols::Http2PriorKnowledge))
            } else {
                http(respond)
            };
            let what = format!("{len} for {body:?}, HTTP/2: {is_http2}");
            let transport = builder.build();
            let result = timeout(Duration::from_secs(60), transport.round_trip(announced(len, body))).await;
            let error = result.unwrap_or_else(|_| panic!("{what}: no end")).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Body, "{what}: {error:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn streamed_body_that_matches_its_content_length_arrives_completely() {
    let (_net, builder) = http(|request, _| async move {
        let body = request.into_body().collect().await.unwrap().to_bytes();
        text(String::from_utf8(body.to_vec()).unwrap())
    });
    let transport = builder.build();
    for body in [frames(&["hello", " world"]), frames(&["hello world", "", ""]), frames(&["", "hello world"])]
    {
        let response = transport.round_trip(announced("11", body)).await.unwrap();
        assert_eq!(read(response).await.unwrap(), "hello world");
    }
    // The end of this body is known only after its last frame.
    let (feed, body, _) = fed();
    let request = transport.round_trip(announced("5", RequestBody::stream(body)));
    let feeding = async move {
        feed.send(Ok(Bytes::from_static(b"hello"))).unwrap();
        tokio::task::yield_now().await;
        drop(feed);
    };
    let (response, ()) = tokio::join!(request, feeding);
    assert_eq!(read(response.unwrap()).await.unwrap(), "hello");
}

#[tokio::test(start_paused = true)]
async fn post_put_and_patch_without_a_body_have_content_length_zero() {
    let heads = Log::default();
    let server_log = heads.clone();
    let (_net, builder) = scripted(move |head| {
        server_log.add(head.to_lowercase().contains("\r\ncontent-length: 0\r\n"));
        crate::support::OK.to_owned()
    });
    let transport = builder.build();
    for (method, expected) in [
        ("POST", true),
        ("PUT", true),
        ("PATCH", true),
        ("GET", false),
        ("DELETE", false),
        ("OPTIONS", false),
    ] {
        for body in [RequestBody::empty(), RequestBody::from("")] {
            let request = Request::builder().method(method).uri(URL).body(body).unwrap();
            read(transport.round_trip(request).await.unwrap()).await.unwrap();
            assert_eq!(heads.all().last().unwrap(), &expected.to_string(), "{method}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn user_agent_of_the_request_takes_precedence_over_that_of_the_transport() {
    let (_net, builder) = http(|request, _| async move {
        let agent = request.headers().get("user-agent");
        text(agent.map_or("none", |agent| agent.to_str().unwrap()).to_owned())
    });
    let transport = builder.user_agent(HeaderValue::from_static("game/1.2")).build();
    let mut own = get(URL);
    own.headers_mut().insert("user-agent", HeaderValue::from_static("tool"));
    for (request, expected) in [(get(URL), "game/1.2"), (own, "tool")] {
        assert_eq!(read(transport.round_trip(request).await.unwrap()).await.unwrap(), expected);
    }
    let (_net, builder) =
        http(|request, _| async move { text(request.headers().contains_key("user-agent")) });
    assert_eq!(read(builder.build().round_trip(get(URL)).await.unwrap()).await.unwrap(), "false");
}
