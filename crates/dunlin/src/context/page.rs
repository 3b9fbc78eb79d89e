//! Static files on the client port: finds the page for a request's path.
//!
//! `request.rs` reads a request's headers, `file.rs` selects the bytes to send, and `response.rs` encodes
//! them. None of them knows about connections; see `edge/agent/http.rs` for those.

mod file;
mod request;
mod response;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use bytes::Bytes;
use percent_encoding::percent_decode_str;

use self::file::Page;
pub(crate) use self::request::PageRequest;
pub(crate) use self::response::{AfterResponse, HttpResponse};
use crate::compat::Legacy;

/// For [`Legacy::pages_have_same_host_policy`]: pages can load resources only from their own host.
const SAME_HOST_POLICY: &str = "default-src 'self'; connect-src 'self' ws: wss:; img-src 'self' data:; \
                                style-src 'self' 'unsafe-inline'; base-uri 'none'; frame-ancestors 'none'";

#[derive(Debug, Default)]
pub(crate) struct Pages {
    /// By path, as the application spelled it.
    pages: HashMap<String, Page>,
    /// The keys of `pages` by their decoded form, because clients differ in which characters they encode.
    spellings: HashMap<Vec<u8>, String>,
    fallback: Option<Page>,
    policy: Policy,
    pub(crate) health_aliases: HashMap<&'static str, &'static str>,
}

/// The `Content-Security-Policy` header for all pages.
#[derive(Debug, Default)]
enum Policy {
    /// The application's defaults decide.
    #[default]
    Unset,
    Omitted,
    Custom(String),
}

impl Pages {
    pub(crate) fn insert(&mut self, path: &str, content_type: &str, body: Bytes) {
        self.pages.insert(path.to_owned(), Page::new(content_type, body));
        self.spellings.insert(percent_decode_str(path).collect(), path.to_owned());
    }

    pub(crate) fn set_fallback(&mut self, html: Bytes) {
        self.fallback = Some(Page::new("text/html; charset=utf-8", html));
    }

    /// Collapses whitespace, so that the policy can span several lines.
    pub(crate) fn set_policy(&mut self, policy: Option<&str>) {
        self.policy = match policy {
            Some(policy) => Policy::Custom(policy.split_whitespace().collect::<Vec<_>>().join(" ")),
            None => Policy::Omitted,
        };
    }

    pub(crate) fn contains(&self, path: &str) -> bool {
        self.find(path).is_some()
    }

    /// Responds with the page at the request's path, a redirect to its directory, or the fallback.
    pub(crate) fn respond(&self, request: &PageRequest<'_>, legacy: Legacy) -> Option<HttpResponse> {
        let policy = self.policy(legacy);
        let directory = format!("{}/", request.path);
        let response = if let Some(page) = self.find(request.path) {
            page.respond(request, policy)
        } else if self.contains(&directory) {
            // The page's relative links only work with the slash.
            HttpResponse::new("301 Moved Permanently", Bytes::new())
                .header("Location", &request.directory_location())
        } else if request.accepts_html() {
            self.fallback.as_ref()?.respond(request, policy).header("Vary", "Accept")
        } else {
            return None;
        };

        let response =
            response.header("Cache-Control", "no-cache").header("X-Content-Type-Options", "nosniff");
        Some(match policy {
            Some(policy) => response.header("Content-Security-Policy", policy),
            None => response,
        })
    }

    fn find(&self, path: &str) -> Option<&Page> {
        self.pages.get(path).or_else(|| {
            let decoded: Vec<u8> = percent_decode_str(path).collect();
            self.pages.get(self.spellings.get(&decoded)?)
        })
    }

    fn policy(&self, legacy: Legacy) -> Option<&str> {
        match &self.policy {
            Policy::Unset if legacy.pages_have_same_host_policy => Some(SAME_HOST_POLICY),
            Policy::Unset | Policy::Omitted => None,
            Policy::Custom(policy) => Some(policy),
        }
    }
}
