//! A web application's URL, which is used as given and displayed with secrets redacted.
//!
//! Invariant: `Display` and `Debug` never show a password or a query value.

use std::fmt;

use bytes::Bytes;
use dunlin_net::{masked_query, masked_url};
use http::Uri;
use http::uri::{PathAndQuery, Scheme};

use crate::http_services::SetupError;

/// The placeholder for the method name in a service's URL.
const METHOD: &str = "{method}";
/// Maximum length of a method name.
const METHOD_LEN_MAX: usize = 128;

/// A validated URL.
#[derive(Clone)]
pub(crate) struct Url(Uri);

impl Url {
    pub(crate) fn parse(text: &str) -> Result<Self, SetupError> {
        checked(text.trim()).map(Self).map_err(|_| SetupError::Url { url: masked_url(text.trim()) })
    }

    pub(crate) const fn uri(&self) -> &Uri {
        &self.0
    }

    /// The URL for one of this service's methods, or `None` if the name could point elsewhere.
    pub(crate) fn of_method(&self, method: &str) -> Option<Self> {
        if !is_method(method) {
            return None;
        }
        let whole = self.0.path_and_query()?.as_str();
        let path = self.0.path().trim_end_matches('/');
        let target = match self.0.query() {
            _ if whole.contains(METHOD) => whole.replace(METHOD, method),
            Some(query) => [path, "/", method, "?", query].concat(),
            None => [path, "/", method].concat(),
        };
        let mut parts = self.0.clone().into_parts();
        parts.path_and_query = Some(PathAndQuery::from_maybe_shared(Bytes::from(target)).ok()?);
        Uri::from_parts(parts).ok().map(Self)
    }

    /// Redacts query values from a response body. Frameworks echo the URL in their errors, and the query may
    /// hold a key.
    pub(crate) fn hidden_in(&self, body: &[u8]) -> String {
        let pairs = self.0.query().into_iter().flat_map(|query| query.split('&'));
        let text = encoding_rs::UTF_8.decode(body).0.into_owned();
        pairs.filter(|pair| !pair.is_empty()).fold(text, |text, pair| text.replace(pair, &masked_query(pair)))
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&masked_url(&self.0.to_string()))
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Whether clients can call a method of this name.
pub(crate) fn is_method(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    (1..=METHOD_LEN_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Explains why a URL was rejected. If the redacted URL is valid, the problem is in its secrets.
pub(crate) fn fault(shown: &str) -> &'static str {
    checked(shown).err().unwrap_or("its query has a character that must be percent-encoded")
}

fn checked(text: &str) -> Result<Uri, &'static str> {
    const MALFORMED: &str = "expected a form such as http://127.0.0.1:8000/chat";
    let uri: Uri = text.parse().map_err(|_| MALFORMED)?;
    let is_http = [Some(&Scheme::HTTP), Some(&Scheme::HTTPS)].contains(&uri.scheme());
    let authority = match uri.authority() {
        Some(authority) if is_http && !authority.host().is_empty() => authority,
        _ => return Err(MALFORMED),
    };

    if authority.as_str().contains('@') {
        return Err("it contains a user or password; send them in the fixed header `authorization` instead");
    }
    let has_port = authority.as_str().trim_end_matches(':') != authority.host();
    if has_port && authority.port_u16().is_none_or(|port| port == 0) {
        return Err("its port is not a number from 1 to 65535");
    }
    Ok(uri)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn method_replaces_its_placeholder_or_follows_the_path() {
        for (url, expected) in [
            ("http://app/chat", "http://app/chat/say"),
            ("http://app/chat/", "http://app/chat/say"),
            (" https://app ", "https://app/say"),
            ("http://app?code=1", "http://app/say?code=1"),
            ("http://[::1]:8000/chat/?code=a/&b", "http://[::1]:8000/chat/say?code=a/&b"),
            ("http://app/chat/{method}/", "http://app/chat/say/"),
            ("http://app/index.php?r=chat/{method}", "http://app/index.php?r=chat/say"),
        ] {
            assert_eq!(Url::parse(url).unwrap().of_method("say").unwrap().uri().to_string(), expected);
        }
    }

    #[test]
    fn rejected_url_is_explained_without_its_secrets() {
        for (url, cause) in [
            ("", "a form such as"),
            ("127.0.0.1:8000", "a form such as"),
            ("ann:hunter2@app/chat", "a form such as"),
            ("ftp://a/b?key=hunter2", "a form such as"),
            ("http:///chat", "a form such as"),
            ("http://{method}.app/", "a form such as"),
            ("http://app:99999/?hunter2==", "1 to 65535"),
            ("http://app:0/#hunter2", "1 to 65535"),
            ("http://ann:hunter2@app/", "fixed header"),
            ("http://ann:a/b?hunter2@app/", "fixed header"),
            ("http://ann:a@b/hunter2@app/?key=a@hunter2", "fixed header"),
            ("http://app/?key=a hunter2", "percent-encoded"),
        ] {
            let error = Url::parse(url).unwrap_err();
            assert!(error.to_string().contains(cause), "{url}: {error}");
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn values_of_the_query_are_hidden_in_the_url_and_in_responses() {
        let url = Url::parse("http://app:81/@me/?code=hunter2==&v=1").unwrap();
        assert_eq!(format!("{url:?}"), "http://app:81/@me/?code=***&v=***");
        assert_eq!(url.hidden_in(b"no /?code=hunter2==&amp;v=1"), "no /?code=***&amp;v=***");
    }
}
