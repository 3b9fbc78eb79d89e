//! Fixed headers added to every request to a web application. Values come from settings or from files that
//! may change.
//!
//! Invariant: values never appear in errors or `Debug` output.

use std::path::{Path, PathBuf};

use dunlin_files::{is_reference, read_text, secret_lines};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::http_services::{HttpService, SetupError};
use crate::values::Secret;

/// Headers that carry the signature or control framing, retries or the response.
const RESERVED: [&str; 14] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "idempotency-key",
    "te",
    "traceparent",
    "transfer-encoding",
    "upgrade",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
    "x-idempotency-key",
];

/// One application's configured fixed headers.
#[derive(Debug)]
pub(crate) struct FixedHeaders {
    values: Vec<(String, Secret)>,
    files: Vec<(String, PathBuf)>,
}

impl FixedHeaders {
    pub(crate) fn of(settings: &HttpService) -> Self {
        let values = settings.fixed_headers.iter().map(|(name, value)| (name.clone(), value.clone().into()));
        Self { values: values.collect(), files: settings.fixed_header_files.clone().into_iter().collect() }
    }

    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        self.files.iter().map(|(_, path)| path.clone()).collect()
    }

    /// Validates the headers and reads their files.
    pub(crate) fn read(&self) -> Result<HeaderMap, SetupError> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.values {
            insert(&mut headers, name, value.expose())?;
        }
        for (name, path) in &self.files {
            insert(&mut headers, name, &read_value(name, path)?)?;
        }
        Ok(headers)
    }
}

/// Reads a file's only line, ignoring blank lines and comments.
fn read_value(name: &str, path: &Path) -> Result<String, SetupError> {
    let text = read_text(path).map_err(|source| SetupError::HeaderFile { name: name.to_owned(), source })?;
    let mut lines = secret_lines(&text).map(|(_, line)| line);
    match (lines.next(), lines.next()) {
        (Some(value), None) if is_reference(value) => {
            Err(invalid(name, "its file contains a reference such as op://…; write the value itself"))
        }
        (Some(value), None) => Ok(value.to_owned()),
        _ => Err(invalid(name, "its file must contain the value on one line")),
    }
}

fn insert(headers: &mut HeaderMap, name: &str, value: &str) -> Result<(), SetupError> {
    let header = HeaderName::try_from(name).map_err(|_| invalid(name, "its name is malformed"))?;
    if RESERVED.contains(&header.as_str()) {
        return Err(invalid(name, "the node sets this header itself"));
    }
    let value = HeaderValue::from_bytes(value.trim().as_bytes());
    let mut value = value.map_err(|_| invalid(name, "its value contains a control character"))?;
    value.set_sensitive(true);
    headers.insert(header, value).map_or(Ok(()), |_| Err(invalid(name, "it is set twice")))
}

fn invalid(name: &str, reason: &'static str) -> SetupError {
    // A name with a colon is a whole header line, with its value.
    SetupError::Header { name: name.split(':').next().unwrap_or_default().to_owned(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(values: &[(&str, &str)], file: &str) -> Result<HeaderMap, SetupError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        std::fs::write(&path, file).unwrap();
        let values =
            values.iter().map(|(name, value)| ((*name).to_owned(), Secret::from((*value).to_owned())));
        let headers = FixedHeaders { values: values.collect(), files: vec![("X-Token".to_owned(), path)] };
        assert!(!format!("{:?}", headers.read()).contains("hunter2"));
        headers.read()
    }

    #[test]
    fn value_reads_the_same_however_its_file_was_saved() {
        for file in ["Bearer hunter2", "\u{feff}Bearer hunter2\r\n", "# of the proxy\n\n Bearer hunter2 \n"] {
            assert_eq!(read(&[], file).unwrap()["x-token"], "Bearer hunter2", "{file:?}");
        }
    }

    #[test]
    fn value_may_have_any_letters() {
        assert_eq!(read(&[("x-site", "Zürich")], "a").unwrap()["x-site"].as_bytes(), "Zürich".as_bytes());
    }

    #[test]
    fn header_that_would_break_requests_is_rejected_with_its_cause() {
        for (header, file, cause) in [
            (("Content-Length", "1"), "a", "the node sets"),
            (("webhook-signature", "v1,hunter2"), "a", "the node sets"),
            (("x-key: hunter2", ""), "a", "name is malformed"),
            (("x-key", "hunter2\r\nx-other: 1"), "a", "control character"),
            (("x-token", "hunter2"), "a", "set twice"),
            (("host", "app"), "hunter2\nhunter2\n", "one line"),
            (("host", "app"), "\n", "one line"),
            (("host", "app"), "op://shop/proxy/token", "a reference"),
        ] {
            let error = read(&[header], file).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
