//! Errors for unusable files. They never include the file's contents.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::secret::SecretFault;

/// A file that cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
#[error("cannot use {}", path.display())]
#[non_exhaustive]
pub struct FileError {
    /// The file.
    pub path: PathBuf,
    /// The underlying error.
    #[source]
    pub reason: Reason,
}

impl FileError {
    /// Creates an error for a file that was read elsewhere.
    #[must_use]
    pub fn new(path: &Path, reason: Reason) -> Self {
        Self { path: path.to_owned(), reason }
    }

    /// Converts a read failure into its path and I/O error.
    ///
    /// # Errors
    ///
    /// Returns `self` unchanged for any other kind of error.
    pub fn into_io(self) -> Result<(PathBuf, io::Error), Self> {
        match self.reason {
            Reason::Read(error) => Ok((self.path, io::Error::new(error.kind(), error))),
            reason => Err(Self { reason, ..self }),
        }
    }
}

/// Why a file cannot be used. Line numbers and certificate positions start at 1.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Reason {
    /// The operating system failed to read the file.
    #[error("cannot read the file")]
    Read(#[source] Arc<io::Error>),
    /// The file is longer than [`FILE_LEN_MAX`](crate::FILE_LEN_MAX).
    #[error("the file is longer than {} MiB", crate::FILE_LEN_MAX >> 20)]
    TooLong,
    /// The file is empty.
    #[error("the file is empty")]
    Empty,
    /// The file is not text.
    #[error("the file is not UTF-8 text")]
    NotText,
    /// The file doesn't clearly state a secret.
    #[error(transparent)]
    Secret(#[from] SecretFault),
    /// The file is binary, but PEM was expected.
    #[error("the file is binary; convert DER or PKCS #12 to PEM with openssl")]
    NotPem,
    /// The file's contents were passed instead of its path. The error's path doesn't echo them.
    #[error("expected a file path, found a file's contents")]
    TextAsPath,
    /// The file is a base64-encoded PEM file.
    #[error("the file is base64-encoded PEM; decode it with `base64 -d`")]
    Base64OfPem,
    /// The text contains a literal `\n` instead of line breaks.
    #[error(
        "line {line} contains a literal \\n instead of line breaks; write real line breaks, for example \
         with `printf '%b'`"
    )]
    EscapedLineEnds {
        /// The line number.
        line: usize,
    },
    /// A PEM section is unterminated, or ends with a different label.
    #[error("the PEM section that begins on line {line} has no matching END line")]
    Unfinished {
        /// The line where the section starts.
        line: usize,
    },
    /// The body of a PEM section is not base64.
    #[error("the PEM section that begins on line {line} is not valid base64")]
    Base64 {
        /// The line where the section starts.
        line: usize,
    },
    /// The file has no PEM section of the expected kind.
    #[error("expected {expected} in PEM, found {found}")]
    Missing {
        /// The expected kind of section.
        expected: &'static str,
        /// What the file contains instead.
        found: &'static str,
    },
    /// The private key needs a passphrase.
    #[error("the private key is encrypted; remove its passphrase with `openssl pkey -in OLD -out NEW`")]
    EncryptedKey,
    /// The private key is corrupt, or its type is unsupported.
    #[error(
        "cannot use the private key{}; use RSA with at least 2048 bits, ECDSA on P-256 or P-384, or Ed25519",
        of_kind(kind)
    )]
    UnsupportedKey {
        /// The key type, if the certificate names an unsupported one.
        kind: Option<&'static str>,
    },
    /// A certificate cannot be parsed.
    #[error("certificate {position} is invalid")]
    InvalidCertificate {
        /// Its position in the file.
        position: usize,
    },
    /// The private key belongs to another certificate.
    #[error("the private key does not match the certificate in {}", certificate.display())]
    OtherCertificate {
        /// The certificate file.
        certificate: PathBuf,
    },
    /// The private key belongs to a certificate that is not the first one.
    #[error(
        "the private key belongs to certificate {position}; the server's own certificate must come first, then its issuers"
    )]
    NotFirst {
        /// That certificate's position in the file.
        position: usize,
    },
}

fn of_kind(kind: &Option<&'static str>) -> String {
    kind.map(|kind| format!(" of type {kind}")).unwrap_or_default()
}

impl From<io::Error> for Reason {
    fn from(error: io::Error) -> Self {
        Self::Read(Arc::new(error))
    }
}

/// Formats an error and its sources on one line, for logging. Skips a source if the text so far already ends
/// with it, since some libraries include the source in their messages.
#[must_use]
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| error.source()).map(ToString::to_string) {
        if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Step(&'static str, #[source] Option<Box<Self>>);

    #[test]
    fn each_cause_is_named_once() {
        let chained = |texts: &[&'static str]| {
            let error = texts.iter().rev().fold(None, |cause, text| Some(Box::new(Step(text, cause))));
            chain(&*error.unwrap())
        };
        assert_eq!(
            chained(&["not reached", "no connection", "no connection", "refused"]),
            "not reached: no connection: refused"
        );
        assert_eq!(chained(&["not reached: refused", "refused"]), "not reached: refused");
        assert_eq!(chained(&["refused"]), "refused");
    }
}
