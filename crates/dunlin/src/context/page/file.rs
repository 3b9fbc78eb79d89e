//! One static file, and which of its bytes a request receives (RFC 9110, sections 12 to 14).
//!
//! Invariant: a file is hashed and compressed once, when it's added. Responses only share its bytes.

use std::io::Write as _;

use bytes::Bytes;
use flate2::write::GzEncoder;
use flate2::{Compression, Crc};

use super::request::{PageRequest, WantedRange};
use super::response::HttpResponse;

/// A shorter body fits in one TCP segment anyway.
const COMPRESSED_LEN_MIN: usize = 1024;

#[derive(Debug)]
pub(super) struct Page {
    content_type: String,
    plain: Representation,
    gzip: Option<Representation>,
}

/// A file's bytes in one content encoding.
#[derive(Debug)]
struct Representation {
    body: Bytes,
    checksum: u32,
}

impl Page {
    pub(super) fn new(content_type: &str, body: Bytes) -> Self {
        let gzip = compress(content_type, &body).map(Representation::new);
        Self { content_type: content_type.to_owned(), plain: Representation::new(body), gzip }
    }

    pub(super) fn respond(&self, request: &PageRequest<'_>, policy: Option<&str>) -> HttpResponse {
        // Ranges refer to the plain bytes, because a client can't decode a part of a gzip stream.
        let range = request.range(&self.plain.etag(policy), self.plain.body.len());
        let gzip = self.gzip.as_ref().filter(|_| range == WantedRange::Whole && request.accepts_gzip());
        let selected = gzip.unwrap_or(&self.plain);
        let body = &selected.body;
        let etag = &selected.etag(policy);

        let response = if request.requires_other_than(etag) {
            HttpResponse::new("412 Precondition Failed", Bytes::new())
        } else if request.has_cached(etag) {
            HttpResponse::not_modified()
        } else if gzip.is_some() {
            self.content(body, range).header("Content-Encoding", "gzip")
        } else {
            self.content(body, range)
        };

        let response = response.header("ETag", etag).header("Accept-Ranges", "bytes");
        if self.gzip.is_some() { response.header("Vary", "Accept-Encoding") } else { response }
    }

    fn content(&self, body: &Bytes, range: WantedRange) -> HttpResponse {
        let len = body.len();
        match range {
            WantedRange::Whole => {
                HttpResponse::new("200 OK", body.clone()).header("Content-Type", &self.content_type)
            }
            WantedRange::Part { first, last } => {
                HttpResponse::new("206 Partial Content", body.slice(first..=last))
                    .header("Content-Type", &self.content_type)
                    .header("Content-Range", &format!("bytes {first}-{last}/{len}"))
            }
            WantedRange::Unsatisfiable => HttpResponse::new("416 Range Not Satisfiable", Bytes::new())
                .header("Content-Range", &format!("bytes */{len}")),
        }
    }
}

impl Representation {
    fn new(body: Bytes) -> Self {
        // The tag only distinguishes versions of one trusted file, so a checksum is enough.
        let mut checksum = Crc::new();
        checksum.update(&body);
        Self { body, checksum: checksum.sum() }
    }

    /// Returns a tag that stays valid across nodes and restarts.
    fn etag(&self, policy: Option<&str>) -> String {
        // A 304 response can replace a cached header but can't remove it, so a browser would keep enforcing a
        // policy that the application has dropped.
        let suffix = if policy.is_some() { "-csp" } else { "" };
        format!("\"{:x}-{:08x}{suffix}\"", self.body.len(), self.checksum)
    }
}

/// Returns the body in gzip, if that saves at least a tenth.
fn compress(content_type: &str, body: &[u8]) -> Option<Bytes> {
    // Nearly all media formats are already compressed, and trying would delay the startup.
    let is_media = ["image/", "audio/", "video/"].iter().any(|family| content_type.starts_with(family));
    if body.len() < COMPRESSED_LEN_MIN || (is_media && !content_type.starts_with("image/svg")) {
        return None;
    }

    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(body).expect("writing to a vector cannot fail");
    let compressed = encoder.finish().expect("writing to a vector cannot fail");
    (compressed.len() <= body.len() / 10 * 9).then(|| compressed.into_boxed_slice().into())
}
