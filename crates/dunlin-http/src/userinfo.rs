//! Credentials in a request's URL (`user:password@`). They are sent as Basic authentication, as by Go's
//! `Client`.
//!
//! Invariant: they are never logged, and never replace the request's own `Authorization` header.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use http::request::Parts;
use percent_encoding::percent_decode_str;

use crate::config::Settings;

/// Turns the URL's credentials into a header, unless the settings forbid it.
pub(crate) fn authorize(head: &mut Parts, settings: &Settings) {
    let Some(authority) = head.uri.authority() else { return };
    let Some((userinfo, _)) = authority.as_str().rsplit_once('@') else { return };
    if settings.sends_url_credentials && !head.headers.contains_key(AUTHORIZATION) {
        head.headers.insert(AUTHORIZATION, basic(userinfo));
    }
}

fn basic(userinfo: &str) -> HeaderValue {
    let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
    let mut credentials: Vec<u8> = percent_decode_str(user).collect();
    credentials.push(b':');
    credentials.extend(percent_decode_str(password));

    let text = format!("Basic {}", STANDARD.encode(credentials));
    let mut value = HeaderValue::try_from(text).expect("Base64 is valid in a header");
    value.set_sensitive(true);
    value
}
