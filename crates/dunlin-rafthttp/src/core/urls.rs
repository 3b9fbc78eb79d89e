//! A peer's addresses: one or more URLs, each used until it fails.

use std::fmt;

use dunlin_net::masked_url;
use http::Uri;
use http::uri::Scheme;

use crate::limits::{PEER_URL_LEN_MAX, PEER_URLS_MAX};

/// The URLs of a peer, validated and sorted. One of them is in use at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerUrls {
    urls: Vec<Uri>,
    picked: usize,
}

/// Why a list of URLs was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The list is empty.
    #[error("a peer needs at least one URL")]
    None,
    /// The list has more than [`PEER_URLS_MAX`] entries.
    #[error("a peer has {urls} URLs, over the limit of {PEER_URLS_MAX}")]
    TooMany {
        /// The number of URLs seen when parsing stopped.
        urls: usize,
    },
    /// A URL is longer than [`PEER_URL_LEN_MAX`].
    #[error("peer URL of {url_len} bytes is over the limit of {PEER_URL_LEN_MAX}")]
    TooLong {
        /// The length of the URL in bytes.
        url_len: usize,
    },
    /// A URL does not parse.
    #[error("invalid peer URL: {url}")]
    Syntax {
        /// The URL, with secrets redacted.
        url: String,
    },
    /// The scheme of a URL is neither `http` nor `https`.
    #[error("a peer's URL must begin with http:// or https://: {url}")]
    Scheme {
        /// The URL, with secrets redacted.
        url: String,
    },
    /// A URL lacks a host or a port, or contains a username.
    #[error("a peer's URL must include a host and a port: {url}")]
    Authority {
        /// The URL, with secrets redacted.
        url: String,
    },
    /// The scheme of a URL differs from the one that this node uses for its peers.
    #[error("this node connects to its peers only over {scheme}: {url}")]
    Security {
        /// The scheme that this node uses.
        scheme: &'static str,
        /// The URL, with secrets redacted.
        url: String,
    },
    /// A URL has a path or a query.
    #[error("a peer's URL must have no path: {url}")]
    Path {
        /// The URL, with secrets redacted.
        url: String,
    },
}

impl PeerUrls {
    /// Validates and sorts the URLs. The first one in order is used first.
    ///
    /// # Errors
    ///
    /// Returns [`UrlError`] for the first URL that is not valid.
    pub fn new<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Self, UrlError> {
        let mut urls = Vec::new();
        for (index, text) in texts.into_iter().enumerate() {
            if index >= PEER_URLS_MAX {
                return Err(UrlError::TooMany { urls: index + 1 });
            }
            urls.push(parse(text)?);
        }
        if urls.is_empty() {
            return Err(UrlError::None);
        }
        urls.sort_by_key(ToString::to_string);
        urls.dedup();
        Ok(Self { urls, picked: 0 })
    }

    /// Parses a header value of comma-separated URLs.
    ///
    /// # Errors
    ///
    /// Same as [`PeerUrls::new`].
    pub fn from_header(text: &str) -> Result<Self, UrlError> {
        Self::new(text.split(',').map(str::trim))
    }

    /// The URL in use.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "the list is never empty")]
    pub fn picked(&self) -> &Uri {
        // The list is never empty and `picked` is always a valid index.
        self.urls.get(self.picked).unwrap_or_else(|| self.urls.first().expect("a list has at least one URL"))
    }

    /// Records that `url` was unreachable. If it is the one in use, fails over to the next.
    pub fn handle_unreachable(&mut self, url: &Uri) {
        if self.picked() == url {
            self.picked = (self.picked + 1) % self.urls.len();
        }
    }

    /// All URLs, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Uri> {
        self.urls.iter()
    }
}

/// Formats the list as a header value.
impl fmt::Display for PeerUrls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, url) in self.urls.iter().enumerate() {
            if index > 0 {
                f.write_str(",")?;
            }
            // `Uri` writes an empty path as a slash, which etcd does not do.
            f.write_str(url.to_string().trim_end_matches('/'))?;
        }
        Ok(())
    }
}

fn parse(text: &str) -> Result<Uri, UrlError> {
    if text.len() > PEER_URL_LEN_MAX {
        return Err(UrlError::TooLong { url_len: text.len() });
    }

    let url = || masked_url(text);
    let uri: Uri = text.parse().map_err(|_| UrlError::Syntax { url: url() })?;
    let scheme = uri.scheme().ok_or_else(|| UrlError::Scheme { url: url() })?;
    if *scheme != Scheme::HTTP && *scheme != Scheme::HTTPS {
        return Err(UrlError::Scheme { url: url() });
    }

    if uri.host().is_none_or(str::is_empty) || uri.port_u16().is_none_or(|port| port == 0) {
        return Err(UrlError::Authority { url: url() });
    }
    if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return Err(UrlError::Authority { url: url() });
    }

    if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
        return Err(UrlError::Path { url: url() });
    }
    Ok(uri)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(texts: &[&str]) -> PeerUrls {
        PeerUrls::new(texts.iter().copied()).unwrap()
    }

    #[test]
    fn one_url_is_used_until_it_fails_and_then_the_next() {
        let mut urls = urls(&["http://127.0.0.1:7001", "http://127.0.0.1:2380"]);
        let first = urls.picked().clone();
        assert_eq!((urls.picked(), first.to_string().as_str()), (&first, "http://127.0.0.1:2380/"));
        urls.handle_unreachable(&first);
        let second = urls.picked().clone();
        assert_ne!(second, first);
        urls.handle_unreachable(&first);
        assert_eq!(urls.picked(), &second, "the one that failed is no longer in use");
        urls.handle_unreachable(&second);
        assert_eq!(urls.picked(), &first);
    }

    #[test]
    fn a_list_survives_a_round_trip_through_a_header() {
        let urls = urls(&["https://b.test:2", "http://a.test:1"]);
        assert_eq!(urls.to_string(), "http://a.test:1,https://b.test:2");
        assert_eq!(PeerUrls::from_header(&urls.to_string()), Ok(urls));
    }

    #[test]
    fn a_url_that_cannot_address_a_peer_is_rejected() {
        let long = format!("http://{}:1", "a".repeat(PEER_URL_LEN_MAX));
        for bad in [
            "",
            "127.0.0.1:1",
            "ftp://a:1",
            "http://a",
            "http://:1",
            "http://a:0",
            "http://a:1/raft",
            "http://a:1/?q",
            "http://user@a:1",
            "unix://a:1",
            "http://a:99999",
            "http://a b:1",
            &long,
        ] {
            assert!(PeerUrls::new([bad]).is_err(), "{bad}");
        }
        assert_eq!(PeerUrls::new([]), Err(UrlError::None));
        assert!(PeerUrls::new(std::iter::repeat_n("http://a:1", PEER_URLS_MAX + 1)).is_err());
    }
}
