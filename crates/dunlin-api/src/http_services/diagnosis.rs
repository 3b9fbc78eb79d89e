//! Describes an unexpected response for the log: its status, its first bytes, and the setting that fixes a
//! known cause.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dunlin_net::masked_url;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, DATE, LOCATION};
use http::{HeaderName, Response, StatusCode};

use crate::http_services::url::Url;

/// Maximum characters to log from a body or header.
const LOGGED_LEN_MAX: usize = 200;
/// The clock skew at which signatures may start being rejected.
const SKEW_MIN: Duration = Duration::from_secs(60);

/// Describes a non-2xx response from `url`.
pub(crate) fn explain(url: &Url, response: &Response<Bytes>) -> String {
    let status = response.status();
    if status.is_redirection() {
        let location = masked_url(header(response, LOCATION).unwrap_or("none"));
        let advice = redirect_advice(url, &location);
        format!("status {status}, location {}; redirects are not followed: {advice}", one_line(&location))
    } else if status.is_server_error() {
        // Debug pages expose requests, variables and passwords.
        format!("status {status}; check the application's log for the cause")
    } else {
        let advice = known_cause(response).or_else(|| slash_advice(url, status).map(str::to_owned));
        let advice = advice.map(|advice| format!(" ({advice})")).unwrap_or_default();
        format!("status {status}{advice}; {}", beginning(url, response))
    }
}

/// A body's content type and first bytes.
pub(crate) fn beginning(url: &Url, response: &Response<Bytes>) -> String {
    let text = one_line(&url.hidden_in(response.body()));
    if text.is_empty() {
        return "no body".to_owned();
    }

    let kind = one_line(header(response, CONTENT_TYPE).unwrap_or("without a content type"));
    match header(response, CONTENT_ENCODING) {
        Some(encoding) if encoding != "identity" => {
            format!("the body ({kind}) is compressed with {}; turn that off", one_line(encoding))
        }
        _ => format!("the body ({kind}) begins with: {text}"),
    }
}

/// Advice for a rejection caused by misconfiguration rather than by a client.
pub(crate) fn known_cause(response: &Response<Bytes>) -> Option<String> {
    let text = String::from_utf8_lossy(response.body()).to_ascii_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let is_denied = matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);

    // Laravel responds with 419.
    if has(&["csrf verification", "csrf token", "authenticitytoken"]) || response.status() == 419 {
        Some("exempt this URL from the CSRF check; its requests are signed".to_owned())
    } else if has(&["allowed_hosts", "blocked host", "invalid host", "<title>bad request (400)"]) {
        Some("allow the URL's host in the application, or set `host` in `fixed_headers`".to_owned())
    } else if let Some(skew) = skew(response)
        && is_denied
        && skew >= SKEW_MIN
    {
        Some(format!("the clocks differ by {} s, and signatures expire", skew.as_secs()))
    } else if has(&["signature"]) {
        Some("does the application have the same secret?".to_owned())
    } else {
        None
    }
}

/// Whether a response is nginx's default 404. Traefik's is indistinguishable from the one that Go
/// applications use to reject calls.
pub(crate) fn is_unrouted(response: &Response<Bytes>) -> bool {
    response.status() == StatusCode::NOT_FOUND
        && String::from_utf8_lossy(response.body()).contains("<center>nginx")
}

/// Advice for a URL with a trailing slash that the application doesn't expect.
pub(crate) fn slash_advice(url: &Url, status: StatusCode) -> Option<&'static str> {
    let is_unknown = matches!(status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED);
    if is_unknown && has_final_slash(url) {
        Some("remove the trailing slash from `url` if the route has none")
    } else {
        None
    }
}

fn has_final_slash(url: &Url) -> bool {
    url.uri().path().strip_suffix('/').is_some_and(|rest| !rest.is_empty())
}

fn redirect_advice(url: &Url, location: &str) -> &'static str {
    let uri = url.uri();
    let target = location.split('?').next().unwrap_or_default();
    if target.ends_with(&format!("{}/", uri.path())) {
        "end the path of `url` with a slash (`{method}/` for a service)"
    } else if has_final_slash(url) && target.ends_with(uri.path().trim_end_matches('/')) {
        "remove the trailing slash from `url`"
    } else if target.starts_with("https:") && uri.scheme_str() == Some("http") && target.ends_with(uri.path())
    {
        "use https in `url`, or set `x-forwarded-proto = \"https\"` in `fixed_headers`"
    } else {
        "set `url` to the final URL, or exempt it from the application's own login"
    }
}

/// The clock skew between the application and the node.
fn skew(response: &Response<Bytes>) -> Option<Duration> {
    let date = httpdate::parse_http_date(header(response, DATE)?).ok()?;
    let now = SystemTime::now();
    now.duration_since(date).or_else(|_| date.duration_since(now)).ok()
}

fn header(response: &Response<Bytes>, name: HeaderName) -> Option<&str> {
    response.headers().get(name)?.to_str().ok()
}

/// Truncates text, and collapses each run of whitespace and control characters to one space.
pub(crate) fn one_line(text: &str) -> String {
    let words = text.split(|char: char| char.is_whitespace() || char.is_control());
    let chars = words.filter(|word| !word.is_empty()).flat_map(|word| [' '].into_iter().chain(word.chars()));
    chars.skip(1).take(LOGGED_LEN_MAX).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn url() -> Url {
        Url::parse("http://app/chat/say?code=hunter2").unwrap()
    }

    pub(crate) fn response(status: u16, headers: &[(&str, &str)], body: &str) -> Response<Bytes> {
        let head = Response::builder().status(status);
        let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, *value));
        head.body(Bytes::from(body.to_owned())).unwrap()
    }

    #[test]
    fn redirect_is_explained_with_its_location_and_the_setting_that_avoids_it() {
        for (location, advice) in [
            (
                "/chat/say/?code=hunter2",
                "location /chat/say/?code=***; redirects are not followed: end the path",
            ),
            ("https://app/chat/say?code=hunter2", "x-forwarded-proto"),
            ("/accounts/login/?next=/chat/say%3Fcode%3Dhunter2", "own login"),
        ] {
            let text = explain(&url(), &response(301, &[("location", location)], location));
            assert!(text.contains(advice) && !text.contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn rejection_is_explained_by_its_own_cause_and_in_one_short_line() {
        let page =
            format!("<h1>CSRF verification failed.</h1>\n/?code=hunter2{}", "<p>help</p>\n".repeat(99));
        let old = [("date", "Tue, 15 Nov 1994 08:12:31 GMT")];
        for (response, cause) in [
            (response(403, &[], &page), "CSRF check"),
            (response(400, &[], "<title>Bad Request (400)</title>"), "`host` in `fixed_headers`"),
            (response(401, &old, ""), "the clocks differ by"),
            (response(401, &[], "No matching\nsignature found"), "the same secret?"),
        ] {
            let text = explain(&url(), &response);
            assert!(text.contains(cause) && text.len() < 400, "{text}");
            assert!(!text.contains('\n') && !text.contains("hunter2"), "{text}");
            assert_eq!(text.contains("secret"), cause.contains("secret"), "{text}");
        }
        assert_eq!(known_cause(&response(403, &[], "not your room")), None);
    }
}
