//! Static files on the client port: finds the page for a request's path.
//!
//! `request.rs` reads a request's headers, `file.rs` selects the bytes to send, `headers.rs` has the
//! application's own headers, and `response.rs` encodes the result. None of them knows about connections; see
//! `agent/http.rs` for those.

mod file;
mod headers;
mod request;
mod response;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use bytes::Bytes;
use percent_encoding::percent_decode_str;

pub use self::file::ContentEncoding;
use self::file::Page;
use self::headers::{HeaderRules, Headers};
pub(crate) use self::request::PageRequest;
pub(crate) use self::response::{AfterResponse, HttpResponse};

/// A body of this length counts as a download. A new socket accepts a shorter one at once.
pub(super) const DOWNLOAD_LEN_MIN: usize = 16 * 1024;

/// How much of a download may wait in the kernel, which would otherwise copy megabytes for each slow reader.
/// Bytes in flight don't count, so this doesn't slow down a fast link.
pub(super) const KERNEL_UNSENT_LEN_MAX: u32 = 128 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Pages {
    /// By path, as the application spelled it.
    pages: HashMap<String, Page>,
    /// The keys of `pages` by their decoded form, because clients differ in which characters they encode.
    spellings: HashMap<Vec<u8>, String>,
    fallback: Option<Page>,
    /// The `Content-Security-Policy` header for all pages.
    policy: Option<String>,
    headers: HeaderRules,
    pub(crate) health_aliases: HashMap<&'static str, &'static str>,
}

impl Pages {
    pub(crate) fn insert(&mut self, path: &str, content_type: &str, body: Bytes) {
        self.pages.insert(path.to_owned(), Page::new(content_type, body));
        self.spellings.insert(percent_decode_str(path).collect(), path.to_owned());
    }

    pub(crate) fn insert_compressed(
        &mut self,
        path: &str,
        content_type: &str,
        encoding: ContentEncoding,
        body: Bytes,
    ) {
        let page = self.pages.entry(path.to_owned()).or_insert_with(|| Page::without_body(content_type));
        page.set_compressed(encoding, body);
        self.spellings.insert(percent_decode_str(path).collect(), path.to_owned());
    }

    pub(crate) fn add_header(&mut self, prefix: &str, name: &str, value: &str) {
        self.headers.add(prefix, name, value);
    }

    /// Returns the name of the first invalid header, and what is wrong with it.
    pub(crate) fn invalid_header(&self) -> Option<(String, &'static str)> {
        self.headers.mistake.clone()
    }

    pub(crate) fn set_fallback(&mut self, html: Bytes) {
        self.fallback = Some(Page::new("text/html; charset=utf-8", html));
    }

    /// Collapses whitespace, so that the policy can span several lines.
    pub(crate) fn set_policy(&mut self, policy: Option<&str>) {
        self.policy = policy.map(|policy| policy.split_whitespace().collect::<Vec<_>>().join(" "));
    }

    pub(crate) fn contains(&self, path: &str) -> bool {
        self.find(path).is_some()
    }

    /// Whether a path is that of a health check, a page or a page's directory.
    pub(super) fn owns(&self, path: &str) -> bool {
        if matches!(path, "/healthz" | "/readyz") || self.health_aliases.contains_key(path) {
            return true;
        }
        !self.pages.is_empty() && (self.contains(path) || self.contains(&format!("{path}/")))
    }

    /// Responds with the page at the request's path, a redirect to its directory, or the fallback.
    pub(crate) fn respond(&self, request: &PageRequest<'_>) -> Option<HttpResponse> {
        let policy = self.policy.as_deref();
        let respond = |page: &Page, path: &str| {
            let headers = self.headers.for_path(path);
            (page.respond(request, &etag_suffix(policy, &headers)), headers)
        };

        let directory = format!("{}/", request.path);
        let (mut response, mut headers) = if let Some(page) = self.find(request.path) {
            respond(page, request.path)
        } else if self.contains(&directory) {
            // The page's relative links only work with the slash.
            let redirect = HttpResponse::new("301 Moved Permanently", Bytes::new());
            (redirect.header("Location", &request.directory_location()), Headers::NONE)
        } else if request.accepts_html() {
            // It must not be cached like the missing file.
            let (response, headers) = respond(self.fallback.as_ref()?, "/");
            (response.header("Vary", "Accept"), headers)
        } else {
            return None;
        };
        if response.is_error() {
            headers = Headers::NONE;
        }

        let built_in = [("Cache-Control", "no-cache"), ("X-Content-Type-Options", "nosniff")];
        let built_in = built_in.into_iter().chain(policy.map(|policy| ("Content-Security-Policy", policy)));
        for (name, value) in built_in.filter(|(name, _)| !headers.contains(name)).chain(headers.iter()) {
            response = response.header(name, value);
        }
        Some(response)
    }

    fn find(&self, path: &str) -> Option<&Page> {
        self.pages.get(path).or_else(|| {
            let decoded: Vec<u8> = percent_decode_str(path).collect();
            self.pages.get(self.spellings.get(&decoded)?)
        })
    }
}

/// A 304 response can replace a cached header but can't remove it, so a browser would keep enforcing a policy
/// that the application has dropped. A file's tag therefore depends on which headers it has.
fn etag_suffix(policy: Option<&str>, headers: &Headers<'_>) -> String {
    let policy = if policy.is_some() { "-csp" } else { "" };
    headers.checksum().map_or_else(|| policy.to_owned(), |names| format!("{policy}-{names:08x}"))
}
