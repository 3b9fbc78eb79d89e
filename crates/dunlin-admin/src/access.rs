//! Authorizes requests. Pure.
//!
//! If a token is configured, requests must present it. Otherwise the port listens on loopback, and must
//! reject cross-site requests from a local browser.

use std::path::Path;
use std::sync::Arc;

use axum::http::{HeaderMap, Method};
use dunlin_files::{FileError, SecretFault, is_reference, read_text, secret_in};
use dunlin_port::{Foreign, admit_local, bearer_token};
use subtle::ConstantTimeEq as _;

use crate::error::AdminError;
use crate::limits::TOKEN_LEN_MIN;

/// The token that requests must present.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(Arc<str>);

impl Token {
    /// Creates a token from at least 16 characters of printable ASCII, as a header requires.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the token is too short, has other characters, or is a reference to a vault.
    pub fn new(token: &str) -> Result<Self, AdminError> {
        let token = token.trim();
        if !token.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
            return Err(AdminError::TokenInvalid);
        }
        if is_reference(token) {
            return Err(FileError::new(Path::new("the admin token"), SecretFault::Reference.into()).into());
        }
        if token.len() < TOKEN_LEN_MIN {
            return Err(AdminError::TokenTooShort { len: token.len() });
        }
        Ok(Self(token.into()))
    }

    /// Reads a token from a file that contains only the token, or from `ADMIN_TOKEN` in a `.env` file.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the file cannot be read or its content is invalid.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, AdminError> {
        let text = read_text(path.as_ref()).map_err(|error| match error.into_io() {
            Ok((path, source)) => AdminError::TokenFile { path, source: Arc::new(source) },
            Err(error) => AdminError::File(error),
        })?;
        let token =
            secret_in(&text, "ADMIN_TOKEN").map_err(|fault| FileError::new(path.as_ref(), fault.into()))?;
        Self::new(&token)
    }

    /// Returns the `Authorization` header value.
    pub(crate) fn bearer(&self) -> String {
        format!("Bearer {}", self.0)
    }

    fn is(&self, other: &str) -> bool {
        self.0.as_bytes().ct_eq(other.as_bytes()).into()
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(…)")
    }
}

/// The reason a request was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denied {
    /// The token is missing or wrong.
    Token,
    /// No token is configured, and the request may be cross-site.
    Foreign(Foreign),
}

/// Checks whether a request is allowed.
pub(crate) fn admit(token: Option<&Token>, method: &Method, headers: &HeaderMap) -> Result<(), Denied> {
    match token {
        Some(token) => match bearer_token(headers) {
            Some(given) if token.is(given) => Ok(()),
            _ => Err(Denied::Token),
        },
        None => admit_local(method, headers).map_err(Denied::Foreign),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn with_a_token_only_requests_that_have_it_are_allowed() {
        let token = Token::new("0123456789abcdef").unwrap();
        let ask = |pairs: &[(&'static str, &str)]| admit(Some(&token), &Method::POST, &headers(pairs));
        for right in ["Bearer 0123456789abcdef", "bearer 0123456789abcdef", "BEARER  0123456789abcdef"] {
            assert_eq!(ask(&[("authorization", right)]), Ok(()), "{right}");
        }
        for wrong in
            ["Bearer 0123456789abcdeg", "Bearer ", "Basic 0123456789abcdef", "Bearer 0123456789abcdef0"]
        {
            assert_eq!(ask(&[("authorization", wrong)]), Err(Denied::Token), "{wrong}");
        }
        assert_eq!(ask(&[("host", "localhost")]), Err(Denied::Token));
        assert!(!format!("{token:?}").contains("0123"));
    }

    #[test]
    fn without_a_token_the_host_must_be_the_loopback() {
        let ask = |host| admit(None, &Method::GET, &headers(&[("host", host)]));
        for own in ["localhost:7070", "127.0.0.1:7070", "[::1]:7070", "127.0.0.1"] {
            assert_eq!(ask(own), Ok(()), "{own}");
        }
        for other in ["evil.example:7070", "localhost.evil.example", "10.0.0.1:7070", "", "[::2]:7070"] {
            assert_eq!(ask(other), Err(Denied::Foreign(Foreign::Host)), "{other}");
        }
    }

    #[test]
    fn a_change_needs_its_header() {
        let ask = |pairs: &[(&'static str, &str)]| admit(None, &Method::POST, &headers(pairs));
        assert_eq!(ask(&[("host", "localhost:7070")]), Err(Denied::Foreign(Foreign::Change)));
        assert_eq!(ask(&[("host", "localhost:7070"), (dunlin_port::CHANGE_HEADER, "1")]), Ok(()));
    }

    #[test]
    fn a_token_file_with_a_name_or_quotes_admits_only_its_value() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            Token::from_file(file.path())
        };
        for text in
            ["ADMIN_TOKEN=0123456789abcdef", "\"0123456789abcdef\"", "A=b\nADMIN_TOKEN='0123456789abcdef' #a"]
        {
            let token = read(text).unwrap();
            assert!(token.is("0123456789abcdef") && !token.is(text), "{text}");
            assert_eq!(token.bearer(), "Bearer 0123456789abcdef");
        }
        assert!(read("# production\nADMIN_TOKEN=0123456789abcdef\n").unwrap().is("0123456789abcdef"));
        assert!(read("0123TOKEN456789abcdefg==").unwrap().is("0123TOKEN456789abcdefg=="));
        for text in ["APP_TITLE=The best little shop", "token: 0123456789abcdef", "op://shop/admin/token"] {
            assert!(matches!(read(text), Err(AdminError::File(_))), "{text}");
        }
        assert!(matches!(Token::new("op://shop/admin/token"), Err(AdminError::File(_))));
        for text in ["ADMIN_TOKEN=short", "ADMIN_TOKEN="] {
            assert!(matches!(read(text), Err(AdminError::TokenTooShort { .. })), "{text}");
        }
    }

    #[test]
    fn a_short_token_is_rejected() {
        assert!(matches!(Token::new(" short \n"), Err(AdminError::TokenTooShort { len: 5 })));
    }

    #[test]
    fn an_invalid_token_file_is_rejected_and_a_byte_order_mark_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            Token::from_file(&path)
        };
        assert!(read("\u{feff}0123456789abcdef\r\n").unwrap().is("0123456789abcdef"));
        assert!(matches!(read("0123456789abcdéf"), Err(AdminError::TokenInvalid)));
        for text in ["0123456789abcdef\nsecond line", "0123456789abcdef\0"] {
            assert!(matches!(read(text), Err(AdminError::File(_))), "{text}");
        }
    }
}
