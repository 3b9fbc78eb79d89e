//! An HTTP response whose body is in memory, and its encoding.

use std::time::SystemTime;

use bytes::Bytes;

use crate::edge::Output;

pub(crate) struct HttpResponse {
    /// The status line and the headers so far.
    head: String,
    body: Bytes,
}

/// What happens to a connection once its response is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterResponse {
    Close,
    KeepAlive,
}

impl HttpResponse {
    pub(super) fn new(status: &str, body: Bytes) -> Self {
        Self { head: format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n", body.len()), body }
    }

    /// Has no `Content-Length`, which would describe the cached body.
    pub(super) fn not_modified() -> Self {
        Self { head: "HTTP/1.1 304 Not Modified\r\n".to_owned(), body: Bytes::new() }
    }

    /// Creates a plain-text response that must not be cached.
    pub(crate) fn text(status: &str, text: &'static str) -> Self {
        Self::new(status, text.into())
            .header("Content-Type", "text/plain; charset=utf-8")
            .header("Cache-Control", "no-store")
    }

    pub(super) fn header(mut self, name: &str, value: &str) -> Self {
        self.head.extend([name, ": ", value, "\r\n"]);
        self
    }

    /// Caches need this header to tell a response's age.
    pub(crate) fn dated(self, now: SystemTime) -> Self {
        self.header("Date", &httpdate::fmt_http_date(now))
    }

    pub(super) fn is_error(&self) -> bool {
        self.head.starts_with("HTTP/1.1 4")
    }

    /// Turns this into the response to a HEAD request, which has the same headers.
    pub(crate) fn omit_body(&mut self) {
        self.body.clear();
    }

    pub(crate) fn body_len(&self) -> usize {
        self.body.len()
    }

    pub(crate) fn encode(&self, after: AfterResponse, out: &mut Output) {
        out.bytes.extend_from_slice(self.head.as_bytes());
        if after == AfterResponse::Close {
            out.bytes.extend_from_slice(b"Connection: close\r\n");
        }
        out.bytes.extend_from_slice(b"\r\n");
        out.put(&self.body);
    }
}
