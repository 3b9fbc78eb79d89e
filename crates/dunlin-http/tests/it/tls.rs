//! TLS: trusted certificates, client certificates, and ALPN.

use std::sync::Arc;
use std::time::Duration;

use dunlin_http::dial::AuthorityError;
use dunlin_http::{Builder, Error, ErrorKind, Protocol, Protocols, TimeoutKind, Transport};
use http::Version;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep};

use crate::secure::{Authority, Identity, TLS_URL, serve_tls};
use crate::support::{Net, fetch, get, net, read, settle, text, total};

/// A server that presents `identity` and responds with the request's HTTP version.
fn server(authority: &Authority, identity: Identity, protocols: &[&str], asks: bool) -> (Arc<Net>, Builder) {
    let acceptor = authority.server(identity, protocols, asks);
    net(move |peer| {
        serve_tls(
            peer,
            acceptor.clone(),
            |request, _| async move { text(format!("{:?}", request.version())) },
        )
    })
}

fn is_of_tls(error: &Error) -> bool {
    let mut next: Option<&(dyn std::error::Error + 'static)> = Some(error);
    while let Some(error) = next {
        let inner = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        if inner.is_some_and(|inner| inner.is::<rustls::Error>()) {
            return true;
        }
        next = error.source();
    }
    false
}

#[tokio::test(start_paused = true)]
async fn certificate_of_a_trusted_authority_is_accepted() {
    let authority = Authority::new();
    let (net, builder) = server(&authority, authority.sign("host.test", 2999), &[], false);
    let transport = builder.tls(authority.client(None)).build();
    for _ in 0..2 {
        assert_eq!(fetch(&transport, TLS_URL).await.unwrap(), "HTTP/1.1");
    }
    assert_eq!(net.dials(), 1);
}

#[tokio::test(start_paused = true)]
async fn certificate_with_wrong_name_unknown_authority_or_expired_is_rejected() {
    let (authority, outsider) = (Authority::new(), Authority::new());
    for (what, identity) in [
        ("name", authority.sign("other.test", 2999)),
        ("authority", outsider.sign("host.test", 2999)),
        ("expired", authority.sign("host.test", 2001)),
    ] {
        let (net, builder) = server(&authority, identity, &["h2", "http/1.1"], false);
        let transport = builder.tls(authority.client(None)).build();
        let error = fetch(&transport, TLS_URL).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Tls, "{what}");
        assert!(error.is_connect() && !error.has_sent_bytes() && is_of_tls(&error), "{what}: {error:?}");
        settle().await;
        assert_eq!((net.open(), total(&transport).dials_failed), (0, 1), "{what}");
    }
}

#[tokio::test(start_paused = true)]
async fn public_authorities_are_trusted_by_default() {
    let authority = Authority::new();
    let (_net, builder) = server(&authority, authority.sign("host.test", 2999), &[], false);
    let error = fetch(&builder.build(), TLS_URL).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Tls);
}

#[tokio::test(start_paused = true)]
async fn protocol_is_selected_by_alpn() {
    let authority = Authority::new();
    for (offers, protocols, version) in [
        (&["h2", "http/1.1"][..], Protocols::Negotiated, Version::HTTP_2),
        (&["http/1.1"][..], Protocols::Negotiated, Version::HTTP_11),
        (&[][..], Protocols::Negotiated, Version::HTTP_11),
        (&["h2", "http/1.1"][..], Protocols::Http1, Version::HTTP_11),
        (&["h2", "http/1.1"][..], Protocols::Http2PriorKnowledge, Version::HTTP_2),
    ] {
        let (_net, builder) = server(&authority, authority.sign("host.test", 2999), offers, false);
        let transport = builder.tls(authority.client(None)).protocols(protocols).build();
        let response = transport.round_trip(get(TLS_URL)).await.unwrap();
        assert_eq!(response.version(), version, "{offers:?} {protocols:?}");
        let protocol = response.body().conn().unwrap().protocol;
        assert_eq!(protocol == Protocol::Http2, version == Version::HTTP_2);
        assert_eq!(read(response).await.unwrap(), format!("{version:?}"));
    }
}

#[tokio::test(start_paused = true)]
async fn upgrade_request_uses_an_http1_connection() {
    let authority = Authority::new();
    let (net, builder) = server(&authority, authority.sign("host.test", 2999), &["h2", "http/1.1"], false);
    let transport = builder.tls(authority.client(None)).build();
    assert_eq!(fetch(&transport, TLS_URL).await.unwrap(), "HTTP/2.0");
    let mut request = get(TLS_URL);
    request.headers_mut().insert("connection", "upgrade".parse().unwrap());
    request.headers_mut().insert("upgrade", "websocket".parse().unwrap());
    let response = transport.round_trip(request).await.unwrap();
    assert_eq!(read(response).await.unwrap(), "HTTP/1.1");
    assert_eq!(net.dials(), 2);
}

#[tokio::test(start_paused = true)]
async fn server_with_client_authentication_accepts_only_certificates_of_its_authority() {
    let (authority, outsider) = (Authority::new(), Authority::new());
    for protocols in [&["h2"][..], &["http/1.1"][..]] {
        let (_net, builder) = server(&authority, authority.sign("host.test", 2999), protocols, true);
        let known = authority.client(Some(authority.sign("client", 2999)));
        assert!(fetch(&builder.tls(known).build(), TLS_URL).await.is_ok());

        for identity in [None, Some(outsider.sign("client", 2999)), Some(authority.sign("client", 2001))] {
            let (net, builder) = server(&authority, authority.sign("host.test", 2999), protocols, true);
            let transport = builder.tls(authority.client(identity)).build();
            // In TLS 1.3 the client completes its handshake before the server checks its certificate, so the
            // rejection arrives in place of the response.
            let error = fetch(&transport, TLS_URL).await.unwrap_err();
            assert!(matches!(error.kind(), ErrorKind::Tls | ErrorKind::ClosedByPeer), "{error:?}");
            settle().await;
            assert_eq!((net.open(), total(&transport).open()), (0, 0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn tls_handshake_timeout_has_its_own_error_kind() {
    let (net, builder) = net(|mut peer| async move {
        sleep(Duration::from_secs(60)).await;
        peer.closed().await;
    });
    let transport = builder
        .dial_timeout(Duration::from_secs(3))
        .tls_handshake_timeout(Duration::from_secs(7))
        .tls(Authority::new().client(None))
        .build();
    let start = Instant::now();
    let error = fetch(&transport, TLS_URL).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout(TimeoutKind::TlsHandshake));
    assert!(error.is_connect() && !error.has_sent_bytes());
    assert_eq!(start.elapsed().as_secs(), 7);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(net.open(), 0);
}

#[tokio::test(start_paused = true)]
async fn server_without_tls_is_a_tls_error_and_not_a_dial_error() {
    let (_net, builder) = net(|mut peer| async move { peer.write("HTTP/1.1 400 Bad Request\r\n\r\n").await });
    let transport = builder.tls(Authority::new().client(None)).build();
    assert_eq!(fetch(&transport, TLS_URL).await.unwrap_err().kind(), ErrorKind::Tls);
}

#[tokio::test(start_paused = true)]
async fn response_may_end_with_its_connection_without_close_notify() {
    let authority = Authority::new();
    for (head, body, expected) in [
        ("Connection: close", "hello", Ok("hello")),
        ("Content-Length: 9", "hello", Err(ErrorKind::ClosedByPeer)),
        ("Transfer-Encoding: chunked", "5\r\nhello\r\n", Err(ErrorKind::ClosedByPeer)),
    ] {
        let acceptor = authority.server(authority.sign("host.test", 2999), &[], false);
        let (_net, builder) = net(move |peer| {
            let acceptor = acceptor.clone();
            async move {
                let mut stream = acceptor.accept(peer.io).await.unwrap();
                let response = format!("HTTP/1.1 200 OK\r\n{head}\r\n\r\n{body}");
                stream.read_u8().await.unwrap();
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
                // Closes the socket without a `close_notify`.
                drop(stream);
            }
        });
        let result = fetch(&builder.tls(authority.client(None)).build(), TLS_URL).await;
        assert_eq!(result.as_deref().map_err(Error::kind), expected, "{head}");
    }
}

#[tokio::test(start_paused = true)]
async fn authorities_of_a_pem_file_are_trusted_with_any_line_ends_and_byte_order_mark() {
    let authority = Authority::new();
    let pem = authority.pem();
    let comment = format!("# The company's own authority\n\n{pem}");
    let texts = [pem.clone(), format!("\u{feff}{pem}"), pem.replace('\n', "\r\n"), comment];
    let utf16 = format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        let (_net, builder) = server(&authority, authority.sign("host.test", 2999), &[], false);
        let transport = builder.add_authorities(&bytes).unwrap().build();
        assert_eq!(fetch(&transport, TLS_URL).await.unwrap(), "HTTP/1.1", "{}", bytes.escape_ascii());
    }
}

#[test]
fn error_for_a_file_without_valid_authorities_does_not_contain_its_text() {
    let secret = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n";
    let broken = "-----BEGIN CERTIFICATE-----\nc2VjcmV0";
    let other = "-----BEGIN CERTIFICATE-----\nc2VjcmV0\n-----END CERTIFICATE-----\n";
    for (text, expected) in [
        ("", AuthorityError::NoCertificate),
        (secret, AuthorityError::NoCertificate),
        (broken, AuthorityError::InvalidPem { position: 1 }),
        (other, AuthorityError::InvalidCertificate { position: 1 }),
    ] {
        let error = Transport::builder().add_authorities(text.as_bytes()).unwrap_err();
        assert_eq!(error, expected, "{text}");
        assert!(!format!("{error} {error:?}").contains("c2VjcmV0"));
    }
}
