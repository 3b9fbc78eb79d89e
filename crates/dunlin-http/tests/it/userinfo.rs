//! Credentials in a request's URL.

use dunlin_http::Builder;

use crate::support::{URL, fetch, get, http, read, text};

/// Connects to a server that responds with the request's `Authorization` header.
fn echo() -> Builder {
    let (_net, builder) = http(|request, _| async move {
        text(request.headers().get("authorization").map_or("none", |value| value.to_str().unwrap()))
    });
    builder
}

#[tokio::test(start_paused = true)]
async fn url_credentials_are_not_sent_if_disabled() {
    assert_eq!(
        fetch(&echo().url_credentials(false).build(), "http://ann:secret@host.test/").await.unwrap(),
        "none"
    );
}

#[tokio::test(start_paused = true)]
async fn url_credentials_are_decoded_and_apply_only_to_their_request() {
    let transport = echo().build();
    for (url, expected) in [
        ("http://ann:secret@host.test/", "Basic YW5uOnNlY3JldA=="),
        ("http://ann@host.test/", "Basic YW5uOg=="),
        ("http://a%40b:c%3Ad@host.test/", "Basic YUBiOmM6ZA=="),
        (URL, "none"),
    ] {
        assert_eq!(fetch(&transport, url).await.unwrap(), expected, "{url}");
    }
}

#[tokio::test(start_paused = true)]
async fn authorization_header_takes_precedence_over_url_credentials() {
    let transport = echo().build();
    let mut request = get("http://ann:secret@host.test/");
    request.headers_mut().insert("authorization", "Bearer token".parse().unwrap());
    assert_eq!(read(transport.round_trip(request).await.unwrap()).await.unwrap(), "Bearer token");
}
