//! What a GET or HEAD request asks for: its path, conditions, range and acceptable encodings.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use dunlin_wire::ws::{RequestHead, header_values};
use http_range_header::parse_range_header;

static HEADER_NAMES: LazyLock<[String; 8]> = LazyLock::new(|| {
    [
        "accept",
        "accept-encoding",
        "cache-control",
        "connection",
        "if-match",
        "if-none-match",
        "if-range",
        "range",
    ]
    .map(str::to_owned)
});

pub(crate) struct PageRequest<'a> {
    /// Still percent-encoded.
    pub(super) path: &'a str,
    /// Includes the question mark, unless there is none.
    pub(super) query: &'a str,
    head: &'a RequestHead<'a>,
    headers: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WantedRange {
    Whole,
    /// Both offsets are within the body.
    Part {
        first: usize,
        last: usize,
    },
    Unsatisfiable,
}

impl<'a> PageRequest<'a> {
    /// `bytes` is the text from which `head` was parsed.
    pub(crate) fn new(head: &'a RequestHead<'a>, bytes: &[u8]) -> Self {
        let (path, query) = head.path.split_at(head.path_only().len());
        Self { path, query, head, headers: header_values(bytes, &*HEADER_NAMES) }
    }

    pub(crate) fn is_head(&self) -> bool {
        self.head.method == "HEAD"
    }

    /// Whether another request may follow. A body is never read, so it would be mistaken for that request.
    ///
    /// A client that bypasses its cache is looking for a newer version. Behind a TCP load balancer, it can
    /// only reach the nodes that have one through a new connection.
    pub(crate) fn allows_keep_alive(&self) -> bool {
        let asks_to_close = self.items("connection").any(|option| option.eq_ignore_ascii_case("close"));
        let bypasses_cache = self.items("cache-control").any(|item| item.eq_ignore_ascii_case("no-cache"));
        self.head.is_http_1_1 && !self.head.has_body && !asks_to_close && !bypasses_cache
    }

    /// Returns this URL with a slash after its path. It's relative, because a reverse proxy may have stripped
    /// a prefix. Without `./`, a name that contains a colon would be read as a scheme.
    pub(super) fn directory_location(&self) -> String {
        match self.path.rsplit_once('/') {
            Some((_, name)) => format!("./{name}/{}", self.query),
            None => format!("{}/{}", self.path, self.query),
        }
    }

    /// Browsers name HTML when they navigate, but not when they load a script, an image or data.
    pub(super) fn accepts_html(&self) -> bool {
        self.accepts("accept", "text/html")
    }

    pub(super) fn accepts_encoding(&self, name: &str) -> bool {
        self.accepts("accept-encoding", name)
    }

    /// Evaluates `If-None-Match`. A proxy that compresses a response marks its tag as weak.
    pub(super) fn has_cached(&self, etag: &str) -> bool {
        self.items("if-none-match").any(|tag| tag == "*" || tag.trim_start_matches("W/") == etag)
    }

    /// Evaluates `If-Match`.
    pub(super) fn requires_other_than(&self, etag: &str) -> bool {
        self.headers.contains_key("if-match") && !self.items("if-match").any(|tag| tag == "*" || tag == etag)
    }

    /// Evaluates `Range` and `If-Range`. As HTTP permits, this ignores malformed and multiple ranges.
    pub(super) fn range(&self, etag: &str, body_len: usize) -> WantedRange {
        let is_outdated = self.headers.get("if-range").is_some_and(|tag| tag != etag);
        if is_outdated || self.is_head() || body_len == 0 {
            return WantedRange::Whole;
        }

        let ranges = self.headers.get("range").and_then(|header| parse_range_header(header).ok());
        let Some(ranges) = ranges else { return WantedRange::Whole };
        if ranges.len() != 1 {
            return WantedRange::Whole;
        }
        match ranges.validate(body_len as u64).as_deref() {
            Ok([range]) => WantedRange::Part { first: *range.start() as usize, last: *range.end() as usize },
            _ => WantedRange::Unsatisfiable,
        }
    }

    /// Whether a header lists `value` by name, and doesn't exclude it with a weight of zero.
    fn accepts(&self, header: &str, value: &str) -> bool {
        self.items(header).any(|item| {
            let mut parts = item.split(';').map(str::trim);
            let is_named = parts.next().is_some_and(|name| name.eq_ignore_ascii_case(value));
            let weight = parts.find_map(|part| part.strip_prefix(['q', 'Q'])?.strip_prefix('='));
            is_named && weight.is_none_or(|weight| weight.parse::<f32>().is_ok_and(|weight| weight > 0.0))
        })
    }

    /// Splits a comma-separated header.
    fn items(&self, header: &str) -> impl Iterator<Item = &str> {
        self.headers.get(header).into_iter().flat_map(|list| list.split(',')).map(str::trim)
    }
}
