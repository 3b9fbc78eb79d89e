//! Requests for pages, and the responses that HTTP prescribes.

use std::io::Read as _;

use dunlin_wire::ws::parse_request;
use flate2::read::GzDecoder;

use super::*;
use crate::edge::Output;

struct Received {
    head: String,
    body: Vec<u8>,
}

impl Received {
    fn status(&self) -> &str {
        self.head.split(' ').nth(1).unwrap()
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

fn digits() -> String {
    "0123456789".repeat(200)
}

fn serving(body: String) -> Pages {
    let mut pages = Pages::default();
    pages.insert("/", "text/plain", body.into());
    pages
}

fn get(pages: &Pages, target: &str, headers: &[&str]) -> Option<Received> {
    let text = format!("GET {target} HTTP/1.1\r\n{}\r\n\r\n", headers.join("\r\n"));
    let (head, _) = parse_request(text.as_bytes()).unwrap().unwrap();
    let mut out = Output::default();
    pages.respond(&PageRequest::new(&head, text.as_bytes()))?.encode(AfterResponse::Close, &mut out);

    let head_len = out.bytes.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
    let body = out.bytes.split_off(head_len);
    Some(Received { head: String::from_utf8(out.bytes).unwrap(), body })
}

#[test]
fn a_tag_holds_on_every_node_until_the_file_changes() {
    let first = get(&serving(digits()), "/", &[]).unwrap();
    let etag = first.header("ETag").unwrap();
    for (condition, if_same, if_edited) in [
        (format!("If-None-Match: {etag}"), "304", "200"),
        (format!("If-None-Match: \"other\", W/{etag}"), "304", "200"),
        (format!("If-None-Match: {etag}\r\nRange: bytes=1-"), "304", "206"),
        (format!("If-Match: {etag}"), "200", "412"),
        (format!("If-Range: {etag}\r\nRange: bytes=1-"), "206", "200"),
        (format!("If-Range: W/{etag}\r\nRange: bytes=1-"), "200", "200"),
    ] {
        let same = get(&serving(digits()), "/", &[&condition]).unwrap();
        let edited = get(&serving(digits().replacen('0', "1", 1)), "/", &[&condition]).unwrap();
        assert_eq!([same.status(), edited.status()], [if_same, if_edited], "{condition}");
        assert_eq!(same.body.is_empty(), if_same == "304");
    }
}

#[test]
fn only_clients_that_accept_gzip_receive_it() {
    let pages = serving(digits());
    let compressed = get(&pages, "/", &["Accept-Encoding: br, GZIP;q=0.5"]).unwrap();
    let mut text = String::new();
    GzDecoder::new(&*compressed.body).read_to_string(&mut text).unwrap();
    assert_eq!(text, digits());
    assert_eq!(compressed.header("Content-Encoding"), Some("gzip"));

    for header in ["Host: x", "Accept-Encoding: br", "Accept-Encoding: gzip; q=0.0"] {
        let plain = get(&pages, "/", &[header]).unwrap();
        assert_eq!(plain.body, digits().as_bytes());
        assert_eq!(plain.header("Vary"), Some("Accept-Encoding"));
        assert_ne!(plain.header("ETag"), compressed.header("ETag"));
    }
}

#[test]
fn a_range_selects_plain_bytes_and_an_unsupported_one_is_ignored() {
    let pages = serving(digits());
    for (range, status, content_range, body) in [
        ("2-4", "206", "bytes 2-4/2000", "234"),
        ("1998-", "206", "bytes 1998-1999/2000", "89"),
        ("-1", "206", "bytes 1999-1999/2000", "9"),
        ("1999-99999999999999999999", "206", "bytes 1999-1999/2000", "9"),
        ("-5000", "206", "bytes 0-1999/2000", &digits()),
        ("2000-", "416", "bytes */2000", ""),
        ("-0", "416", "bytes */2000", ""),
    ] {
        let response =
            get(&pages, "/", &[&format!("Range: bytes={range}"), "Accept-Encoding: gzip"]).unwrap();
        assert_eq!((response.status(), response.header("Content-Range")), (status, Some(content_range)));
        assert_eq!(response.body, body.as_bytes());
    }

    for header in ["Range: bytes=4-2", "Range: bytes=0-1,5-6", "Range: lines=1-2", "Range: bytes=é"] {
        assert_eq!(get(&pages, "/", &[header]).unwrap().status(), "200", "{header}");
    }
    assert_eq!(get(&serving(String::new()), "/", &["Range: bytes=0-"]).unwrap().status(), "200");
}

#[test]
fn every_spelling_of_a_path_finds_its_page_and_the_exact_one_wins() {
    let mut pages = Pages::default();
    for path in ["/a@2x", "/a%5Eb", "/é", "/100%25", "/x/y", "/x%2Fy"] {
        pages.insert(path, "text/plain", path.into());
    }

    for (target, path) in
        [("/a%402x", "/a@2x"), ("/a^b", "/a%5Eb"), ("/%c3%a9", "/é"), ("/100%", "/100%25"), ("/x/y", "/x/y")]
    {
        assert_eq!(get(&pages, target, &[]).unwrap().body, path.as_bytes());
    }
    assert!(get(&pages, "/a%25402x", &[]).is_none());
}

#[test]
fn a_directory_redirects_and_only_other_navigations_get_the_fallback() {
    let navigation = ["Accept: text/html,*/*;q=0.8"];
    let mut pages = Pages::default();
    pages.insert("/sub/", "text/html", "sub".into());
    assert!(get(&pages, "/game/7", &navigation).is_none());

    pages.set_fallback("app".into());
    assert_eq!(get(&pages, "/sub?a=1", &navigation).unwrap().header("Location"), Some("./sub/?a=1"));
    assert_eq!(get(&pages, "/game/v1.7", &navigation).unwrap().body, b"app");
    assert!(get(&pages, "/missing.js", &["Accept: */*"]).is_none());
}

#[test]
fn a_redirect_is_relative_to_keep_a_proxy_prefix() {
    let mut pages = Pages::default();
    for path in ["/help/", "/docs/help/", "/a:b/", "/é/"] {
        pages.insert(path, "text/html", "page".into());
    }

    for (target, location) in [
        ("/help", "./help/"),
        ("/docs/help?from=/a/b", "./help/?from=/a/b"),
        ("/a:b", "./a:b/"),
        ("/%C3%A9", "./%C3%A9/"),
    ] {
        let response = get(&pages, target, &[]).unwrap();
        assert_eq!(response.status(), "301");
        assert_eq!(response.header("Location"), Some(location));
    }
}

#[test]
fn dropping_the_policy_invalidates_cached_pages() {
    let mut pages = serving(digits());
    pages.set_policy(Some("img-src *"));
    let cached = get(&pages, "/", &[]).unwrap();
    let condition = format!("If-None-Match: {}", cached.header("ETag").unwrap());

    pages.set_policy(None);
    assert_eq!(get(&pages, "/", &[&condition]).unwrap().status(), "200");
}

#[test]
fn a_client_gets_the_best_encoding_that_it_accepts() {
    let mut pages = serving(digits());
    pages.insert_compressed("/", "text/plain", ContentEncoding::Brotli, "in br".into());
    let cases = [
        (&["Accept-Encoding: gzip, br"][..], Some("br")),
        (&["Accept-Encoding: gzip, br;q=0"], Some("gzip")),
        (&["Accept-Encoding: br", "Range: bytes=0-1"], None),
        (&["Accept: */*"], None),
    ];
    for (headers, encoding) in cases {
        let received = get(&pages, "/", headers).unwrap();
        assert_eq!(received.header("Content-Encoding"), encoding, "{headers:?}");
        assert_eq!(received.body == b"in br", encoding == Some("br"));
        assert_eq!(received.header("Vary"), Some("Accept-Encoding"));
    }
}

#[test]
fn a_file_without_a_plain_form_is_always_sent_whole_with_its_encoding() {
    let mut pages = Pages::default();
    pages.insert_compressed("/a b.wasm.br", "application/wasm", ContentEncoding::Brotli, "in br".into());
    for header in ["Accept-Encoding: br", "Accept-Encoding: gzip", "Range: bytes=0-1"] {
        let received = get(&pages, "/a%20b.wasm.br", &[header]).unwrap();
        assert_eq!((received.status(), &*received.body), ("200", &b"in br"[..]));
        assert_eq!(received.header("Content-Encoding"), Some("br"));
        assert_eq!(received.header("Content-Type"), Some("application/wasm"));
    }
}

#[test]
fn the_longest_prefix_decides_each_header() {
    let mut pages = serving(digits());
    pages.insert("/my%20art/a", "text/plain", digits().into());
    pages.set_fallback("app".into());
    pages.add_header("/my art/", "cache-control", "max-age=60,\n  immutable");
    pages.add_header("/my art/", "X-Isolated", "");
    pages.add_header("/", "X-Isolated", "yes");
    let sent = |path, header| {
        let received = get(&pages, path, &[header]).unwrap();
        let lines = received.head.lines().map(str::to_ascii_lowercase);
        lines.filter(|line| line.starts_with("cache-") || line.starts_with("x-iso")).collect::<Vec<_>>()
    };

    let isolated = ["cache-control: no-cache", "x-isolated: yes"];
    assert_eq!(sent("/", "Accept: */*"), isolated);
    assert_eq!(sent("/", "If-None-Match: *"), isolated);
    assert_eq!(sent("/my%20%61rt/a", "Accept: */*"), ["cache-control: max-age=60, immutable"]);
    assert_eq!(sent("/my%20art/missing", "Accept: text/html"), isolated);
    assert_eq!(sent("/my%20art/a", "Range: bytes=9999-"), ["cache-control: no-cache"]);
}

#[test]
fn a_browser_loads_a_file_again_once_it_has_lost_a_header() {
    let mut pages = serving(digits());
    pages.add_header("/", "Cross-Origin-Embedder-Policy", "require-corp");
    let cached =
        format!("If-None-Match: {}", get(&pages, "/", &["Accept: */*"]).unwrap().header("ETag").unwrap());

    assert_eq!(get(&pages, "/", &[&cached]).unwrap().status(), "304");
    assert_eq!(get(&serving(digits()), "/", &[&cached]).unwrap().status(), "200");
}

#[test]
fn a_header_cannot_corrupt_a_response() {
    let mistakes = [
        ("/", "A: b", "c"),
        ("/", "", "c"),
        ("/", "A", "b\rC: d"),
        ("/", "content-LENGTH", "1"),
        ("a", "A", "b"),
    ];
    for (prefix, name, value) in mistakes {
        let mut pages = Pages::default();
        pages.add_header(prefix, name, value);
        assert_eq!(pages.invalid_header().unwrap().0, name);
    }
}
