//! Reads request headers and query strings, and writes response heads.

use std::borrow::Cow;

use dunlin::internal::adapter::Request;
use dunlin::{Error, Result};
use dunlin_wire::ws::HEADER_COUNT_MAX;

/// Fails if the gate does not accept the request.
pub(crate) fn check_rejection(request: &Request<'_>) -> Result<()> {
    request
        .rejection
        .as_ref()
        .map_or(Ok(()), |rejection| Err(Error::new(rejection.code(), rejection.message().to_owned())))
}

/// The first value of each of these headers, if it is text and not empty.
pub(crate) fn headers<'a, const N: usize>(request: &Request<'a>, names: [&str; N]) -> [Option<&'a str>; N] {
    with_headers(request, |headers| {
        names.map(|name| {
            let header = headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
            str::from_utf8(header.value).ok().filter(|value| !value.is_empty())
        })
    })
}

pub(crate) fn with_headers<'a, T>(
    request: &Request<'a>,
    read: impl FnOnce(&[httparse::Header<'a>]) -> T,
) -> T {
    let mut headers = [httparse::EMPTY_HEADER; HEADER_COUNT_MAX];
    let mut parsed = httparse::Request::new(&mut headers);
    // The agent has parsed the same bytes.
    parsed.parse(request.bytes).ok();
    read(parsed.headers)
}

/// The decoded query parameters, in order.
pub(crate) fn query<'a>(request: &Request<'a>) -> impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)> {
    form_urlencoded::parse(request.head.path.split_once('?').map_or("", |(_, query)| query).as_bytes())
}

/// Appends a response head. Each entry in `headers` must consist of complete lines.
pub(crate) fn write_head(status: u32, headers: &[&str], out: &mut Vec<u8>) {
    let line = match status {
        200 => "200 OK",
        204 => "204 No Content",
        400 => "400 Bad Request",
        401 => "401 Unauthorized",
        403 => "403 Forbidden",
        404 => "404 Not Found",
        405 => "405 Method Not Allowed",
        408 => "408 Request Timeout",
        411 => "411 Length Required",
        413 => "413 Content Too Large",
        429 => "429 Too Many Requests",
        431 => "431 Request Header Fields Too Large",
        _ => "503 Service Unavailable",
    };

    for part in [&["HTTP/1.1 ", line, "\r\n"], headers, &["\r\n"]].concat() {
        out.extend_from_slice(part.as_bytes());
    }
}

/// Appends a complete response with a JSON body.
pub(crate) fn write_json(status: u32, headers: &str, body: &[u8], out: &mut Vec<u8>) {
    let content = format!("content-type: application/json\r\ncontent-length: {}\r\n", body.len());
    write_head(status, &[&content, headers], out);
    out.extend_from_slice(body);
}
