//! One static file, and which of its bytes a request receives (RFC 9110, sections 12 to 14).
//!
//! Invariant: a file is hashed and compressed once, when it's added. Responses only share its bytes.

use std::collections::BTreeMap;
use std::io::Write as _;

use bytes::Bytes;
use flate2::write::GzEncoder;
use flate2::{Compression, Crc};

use super::request::{PageRequest, WantedRange};
use super::response::HttpResponse;

/// A shorter body fits in one TCP segment anyway.
const COMPRESSED_LEN_MIN: usize = 1024;

/// How the body of an [`App::compressed_page`](crate::App::compressed_page) was compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ContentEncoding {
    /// A `.br` file. Browsers decode it only over HTTPS, or from `localhost`.
    Brotli,
    /// A `.gz` file.
    Gzip,
}

impl ContentEncoding {
    const fn name(self) -> &'static str {
        match self {
            Self::Brotli => "br",
            Self::Gzip => "gzip",
        }
    }
}

/// It has at least one representation once it is served.
#[derive(Debug)]
pub(super) struct Page {
    content_type: String,
    plain: Option<Representation>,
    /// The preferred encoding comes first.
    compressed: BTreeMap<ContentEncoding, Representation>,
}

/// A file's bytes in one content encoding.
#[derive(Debug)]
struct Representation {
    body: Bytes,
    checksum: u32,
}

impl Page {
    pub(super) fn new(content_type: &str, body: Bytes) -> Self {
        let mut page = Self::without_body(content_type);
        if let Some(gzip) = compress(content_type, &body) {
            page.set_compressed(ContentEncoding::Gzip, gzip);
        }
        page.plain = Some(Representation::new(body));
        page
    }

    pub(super) fn without_body(content_type: &str) -> Self {
        Self { content_type: content_type.to_owned(), plain: None, compressed: BTreeMap::new() }
    }

    pub(super) fn set_compressed(&mut self, encoding: ContentEncoding, body: Bytes) {
        self.compressed.insert(encoding, Representation::new(body));
    }

    pub(super) fn respond(&self, request: &PageRequest<'_>, etag_suffix: &str) -> HttpResponse {
        // Ranges refer to the plain bytes, because a client can't decode a part of a compressed stream.
        let range =
            self.plain.as_ref().map(|plain| request.range(&plain.etag(etag_suffix), plain.body.len()));
        let range = range.unwrap_or(WantedRange::Whole);
        let (encoding, selected) = self.select(request, range);
        let body = &selected.body;
        let etag = &selected.etag(etag_suffix);

        let response = if request.requires_other_than(etag) {
            HttpResponse::new("412 Precondition Failed", Bytes::new())
        } else if request.has_cached(etag) {
            HttpResponse::not_modified()
        } else if let Some(encoding) = encoding {
            self.content(body, range).header("Content-Encoding", encoding.name())
        } else {
            self.content(body, range)
        };

        let ranges = if self.plain.is_some() { "bytes" } else { "none" };
        let response = response.header("ETag", etag).header("Accept-Ranges", ranges);
        if self.compressed.is_empty() { response } else { response.header("Vary", "Accept-Encoding") }
    }

    fn select(
        &self,
        request: &PageRequest<'_>,
        range: WantedRange,
    ) -> (Option<ContentEncoding>, &Representation) {
        let mut compressed = self.compressed.iter().map(|(encoding, selected)| (Some(*encoding), selected));
        let accepted = self.compressed.iter().find(|(encoding, _)| request.accepts_encoding(encoding.name()));
        match (accepted, &self.plain) {
            (Some((encoding, selected)), _) if range == WantedRange::Whole => (Some(*encoding), selected),
            (_, Some(plain)) => (None, plain),
            // An engine's loader explains an encoding that it can't read better than it would a 406.
            (_, None) => compressed.next_back().expect("a page has a representation"),
        }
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
    fn etag(&self, suffix: &str) -> String {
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
    if compressed.len() <= body.len() / 10 * 9 { Some(compressed.into_boxed_slice().into()) } else { None }
}
