//! Parses the token in the `authorization` header.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;

/// Returns a request's `Bearer` token. The scheme is case-insensitive (RFC 9110, section 11.1).
#[must_use]
pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") { Some(token.trim()) } else { None }
}
