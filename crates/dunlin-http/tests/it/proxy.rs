//! Proxies, each implemented by the test at the other end of a pipe.

use std::error::Error as _;
use std::process::Command;
use std::sync::Arc;

use dunlin_http::{Builder, ErrorKind, Proxies, ProxyError};

use crate::secure::{Authority, TLS_URL, serve_tls};
use crate::support::{Log, Net, OK, Peer, fetch, get, net, read, text, total};

const PLAIN: &str = "http://far.test/path?query";

fn through(proxy: &str) -> Proxies {
    Proxies::default().all(proxy).unwrap().except("near.test")
}

/// A proxy that logs its own name and the request headers, and responds itself.
fn plain() -> (Log, Arc<Net>, Builder) {
    let log = Log::default();
    let logged = log.clone();
    let (net, builder) = net(move |mut peer| {
        let logged = logged.clone();
        async move {
            while let Some(head) = peer.head().await {
                logged.add(format!("{} {}", peer.host, head.to_lowercase()));
                peer.write(OK).await;
            }
        }
    });
    (log, net, builder)
}

#[tokio::test(start_paused = true)]
async fn request_without_tls_is_sent_to_the_proxy_without_its_password() {
    let (log, net, builder) = plain();
    let transport = builder.proxies(through("http://ann:secret@proxy.test:3128")).build();
    fetch(&transport, PLAIN).await.unwrap();
    fetch(&transport, "http://bob:word@other.test:8080/").await.unwrap();
    let logged = log.all();
    assert!(logged[0].starts_with("proxy.test get http://far.test/path?query http/1.1\r\n"), "{logged:?}");
    assert!(logged[0].contains("\r\nhost: far.test\r\n"), "{logged:?}");
    // `ann:secret`, in lower case like the whole header.
    assert!(logged[0].contains("\r\nproxy-authorization: basic yw5uonnly3jlda==\r\n"), "{logged:?}");
    assert!(logged[1].starts_with("proxy.test get http://other.test:8080/ http/1.1\r\n"), "{logged:?}");
    assert_eq!(net.dials(), 1, "one connection to the proxy serves all hosts");
}

#[tokio::test(start_paused = true)]
async fn proxy_is_used_only_if_configured_and_not_for_excluded_hosts() {
    let (log, _net, builder) = plain();
    let transport = builder.build();
    fetch(&transport, PLAIN).await.unwrap();
    assert!(log.all()[0].starts_with("far.test get /path?query http/1.1\r\n"));

    let (log, _net, builder) = plain();
    let transport = builder.proxies(through("http://proxy.test:3128")).build();
    fetch(&transport, "http://near.test/").await.unwrap();
    assert!(log.all()[0].starts_with("near.test get / http/1.1\r\n"));
}

/// Serves `https` after `opens` has established the tunnel.
async fn serve_behind(peer: Peer, authority: Arc<Authority>) {
    let acceptor = authority.server(authority.sign("host.test", 2999), &["h2"], false);
    serve_tls(peer, acceptor, |request, _| async move { text(format!("{:?}", request.version())) }).await;
}

#[tokio::test(start_paused = true)]
async fn https_uses_a_tunnel_with_the_password_of_the_proxy() {
    let (authority, log) = (Arc::new(Authority::new()), Log::default());
    let (served, logged) = (authority.clone(), log.clone());
    let (net, builder) = net(move |mut peer| {
        let (authority, logged) = (served.clone(), logged.clone());
        async move {
            logged.add(peer.head().await.unwrap());
            peer.write("HTTP/1.1 200 Connection established\r\n\r\n").await;
            serve_behind(peer, authority).await;
        }
    });
    let proxies = through("http://ann:secret@proxy.test:3128");
    let transport = builder.tls(authority.client(None)).proxies(proxies).build();
    for _ in 0..2 {
        assert_eq!(fetch(&transport, TLS_URL).await.unwrap(), "HTTP/2.0");
    }
    assert_eq!(net.dials(), 1);
    let logged = log.all();
    assert!(logged[0].starts_with("CONNECT host.test:443 HTTP/1.1\r\n"), "{logged:?}");
    assert!(logged[0].contains("Proxy-Authorization: Basic YW5uOnNlY3JldA==\r\n"), "{logged:?}");
    let key = transport.key(&TLS_URL.parse().unwrap()).unwrap();
    assert!(!key.to_string().contains("secret"), "{key}");
}

#[tokio::test(start_paused = true)]
async fn rejected_tunnel_is_a_proxy_error() {
    for response in
        ["HTTP/1.1 407 Proxy Authentication Required\r\n\r\n", "HTTP/1.1 502 Bad Gateway\r\n\r\n", ""]
    {
        let (net, builder) = net(move |mut peer| async move {
            peer.head().await;
            peer.write(response).await;
        });
        let transport = builder.proxies(through("http://proxy.test:3128")).build();
        let error = fetch(&transport, TLS_URL).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Proxy, "{response}");
        assert!(error.is_connect() && !error.has_sent_bytes());
        assert_eq!((net.dials(), total(&transport).dials_failed), (1, 1));
    }
}

/// The server's side of SOCKS 5 (RFC 1928), with a password (RFC 1929) if there is one.
async fn socks(peer: &mut Peer, log: &Log, password: Option<&[u8]>) {
    let greeting = peer.read(2).await.unwrap();
    let methods = peer.read(usize::from(greeting[1])).await.unwrap();
    let method = if password.is_some() { 2 } else { 0 };
    assert!(greeting[0] == 5 && methods.contains(&method), "{methods:?}");
    peer.write([5, method]).await;
    if let Some(password) = password {
        assert_eq!(peer.read(password.len()).await.unwrap(), password);
        peer.write([1, 0]).await;
    }
    let request = peer.read(5).await.unwrap();
    assert_eq!(request[..4], [5, 1, 0, 3], "a connect by name");
    let name = peer.read(usize::from(request[4])).await.unwrap();
    let port = peer.read(2).await.unwrap();
    let port = u16::from_be_bytes([port[0], port[1]]);
    log.add(format!("{} asks for {}:{port}", peer.host, String::from_utf8(name).unwrap()));
    peer.write([5, 0, 0, 1, 127, 0, 0, 1, 0, 80]).await;
}

#[tokio::test(start_paused = true)]
async fn socks_proxy_connects_http_and_https_requests() {
    let (authority, log) = (Arc::new(Authority::new()), Log::default());
    for (url, proxy, password) in [
        (PLAIN, "socks5h://proxy.test:1080", None),
        (PLAIN, "socks5h://ann:secret@proxy.test", Some(&b"\x01\x03ann\x06secret"[..])),
        (TLS_URL, "socks5h://proxy.test:1080", None),
    ] {
        let (served, logged) = (authority.clone(), log.clone());
        let (_net, builder) = net(move |mut peer| {
            let (authority, log) = (served.clone(), logged.clone());
            async move {
                socks(&mut peer, &log, password).await;
                if url == TLS_URL {
                    return serve_behind(peer, authority).await;
                }
                let head = peer.head().await.unwrap();
                assert!(head.starts_with("GET /path?query HTTP/1.1\r\n"), "{head}");
                peer.write(OK).await;
            }
        });
        let transport = builder.tls(authority.client(None)).proxies(through(proxy)).build();
        let response = transport.round_trip(get(url)).await.unwrap();
        assert_eq!(read(response).await.unwrap(), if url == TLS_URL { "HTTP/2.0" } else { "ok" });
    }
    let far = "proxy.test asks for far.test:80";
    assert_eq!(log.all(), [far, far, "proxy.test asks for host.test:443"]);
}

#[tokio::test(start_paused = true)]
async fn proxy_can_use_tls_itself() {
    let authority = Arc::new(Authority::new());
    let served = authority.clone();
    let (_net, builder) = net(move |peer| {
        let acceptor = served.server(served.sign("proxy.test", 2999), &["http/1.1"], false);
        serve_tls(peer, acceptor, |request, _| async move { text(request.uri()) })
    });
    let transport = builder.tls(authority.client(None)).proxies(through("https://proxy.test")).build();
    assert_eq!(fetch(&transport, PLAIN).await.unwrap(), PLAIN);
}

#[test]
fn mistyped_proxy_url_is_rejected_without_showing_its_password() {
    for (url, expected) in [
        ("htp://ann:secret@proxy.test:3128", ProxyError::Scheme("htp".to_owned())),
        ("socks4://ann:secret@proxy.test", ProxyError::Scheme("socks4".to_owned())),
        ("http:/ann:secret@proxy.test", ProxyError::Malformed),
        ("http//ann:secret@proxy.test", ProxyError::Malformed),
        (" http://ann:secret@proxy.test", ProxyError::Malformed),
        ("http://ann:12/secret@proxy.test", ProxyError::Malformed),
        ("http://ann:secret@:3128", ProxyError::Malformed),
        ("http://", ProxyError::Malformed),
        ("", ProxyError::Malformed),
        ("http://ann:secret", ProxyError::Port),
        ("http://ann:secret@proxy.test:31x8", ProxyError::Port),
        ("http://ann:secret@proxy.test:65536", ProxyError::Port),
        ("http://ann:secret@proxy.test:0", ProxyError::Port),
    ] {
        for set in [Proxies::all, Proxies::http, Proxies::https] {
            let error = set(Proxies::default(), url).unwrap_err();
            assert_eq!(error, expected, "{url}");
            assert!(!format!("{error} {error:?}").contains("secret"), "{error}");
        }
    }
}

#[test]
fn valid_proxy_url_is_accepted_and_debug_output_hides_its_password() {
    for url in [
        "proxy.test",
        "ann:secret@proxy.test:3128",
        "HTTP://proxy.test:/",
        "https://[::1]",
        "socks5://[::1]:1080",
        "socks5h://ann:secret@proxy.test",
    ] {
        let proxies = Proxies::default().all(url).unwrap_or_else(|error| panic!("{url}: {error}"));
        assert!(!format!("{proxies:?}").contains("secret"), "{proxies:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn proxy_of_a_scheme_takes_precedence_and_excepted_hosts_are_reached_directly() {
    let proxies = Proxies::default().http("ann:secret@plain.test").unwrap().all("all.test").unwrap();
    let (log, _net, builder) = plain();
    let transport = builder.proxies(proxies.except("near.test")).build();
    fetch(&transport, PLAIN).await.unwrap();
    fetch(&transport, "http://near.test/").await.unwrap();

    let logged = log.all();
    assert!(logged[0].starts_with("plain.test get http://far.test/path?query "), "{logged:?}");
    assert!(logged[0].contains("\r\nproxy-authorization: basic yw5uonnly3jlda==\r\n"), "{logged:?}");
    assert!(logged[1].starts_with("near.test get / "), "{logged:?}");
    assert_eq!(transport.key(&TLS_URL.parse().unwrap()).unwrap().proxy(), Some("http://all.test/"));
}

#[tokio::test(start_paused = true)]
async fn mistyped_proxy_variable_fails_its_requests_without_a_dial() {
    const MISTYPED: &str = "htp://ann:secret@proxy.test:3128";

    // A test can't safely change its own environment, so it runs itself again with another one.
    if !std::env::var("HTTP_PROXY").is_ok_and(|url| url == MISTYPED) {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.arg("mistyped_proxy_variable_fails_its_requests_without_a_dial");
        command.env("HTTP_PROXY", MISTYPED).env("NO_PROXY", "near.test").env_remove("REQUEST_METHOD");
        let report = String::from_utf8(command.output().unwrap().stdout).unwrap();
        return assert!(report.contains("ok. 1 passed"), "{report}");
    }

    let (_log, net, builder) = plain();
    let transport = builder.proxy_from_environment().build();
    let error = fetch(&transport, PLAIN).await.unwrap_err();
    assert_eq!((error.kind(), error.has_sent_bytes()), (ErrorKind::Proxy, false));
    let variable = error.source().unwrap();
    assert_eq!(variable.to_string(), "the environment variable HTTP_PROXY is invalid");
    let cause = variable.source().unwrap().to_string();
    assert_eq!(cause, "the proxy URL's scheme `htp` is not http, https, socks5 or socks5h");
    assert!(!format!("{error:?} {transport:?}").contains("secret"));

    let uri = PLAIN.parse().unwrap();
    assert_eq!(transport.warm(&uri, 1).await.unwrap_err().kind(), ErrorKind::Proxy);
    assert_eq!(transport.client_conn(&uri).await.unwrap_err().kind(), ErrorKind::Proxy);
    assert_eq!(net.dials(), 0);

    for url in ["http://near.test/", "http://localhost/"] {
        assert_eq!(fetch(&transport, url).await.unwrap(), "ok");
    }
}
