//! Why a file cannot be used, without any of its content.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A file that cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
#[error("cannot use {}", path.display())]
#[non_exhaustive]
pub struct FileError {
    /// The file.
    pub path: PathBuf,
    /// The cause.
    #[source]
    pub reason: Reason,
}

impl FileError {
    /// An error for a file that was read elsewhere.
    #[must_use]
    pub fn new(path: &Path, reason: Reason) -> Self {
        Self { path: path.to_owned(), reason }
    }

    /// Path and error of a file that the system did not let read; every other error stays as it is.
    ///
    /// # Errors
    ///
    /// The error itself, when the file could be read.
    pub fn into_io(self) -> Result<(PathBuf, io::Error), Self> {
        match self.reason {
            Reason::Read(error) => Ok((self.path, io::Error::new(error.kind(), error))),
            reason => Err(Self { reason, ..self }),
        }
    }
}

/// Why a file cannot be used. Lines are counted from 1 on, and so are certificates of a chain.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Reason {
    /// The system refuses to read the file.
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
    /// The file should be PEM, and is binary.
    #[error("the file is binary; convert DER or PKCS #12 to PEM with openssl")]
    NotPem,
    /// The text of a file was given instead of its path. The path of the error does not repeat it.
    #[error("expected a file path, found a file's contents")]
    TextAsPath,
    /// The file is a PEM file in base64.
    #[error("the file is base64-encoded PEM; decode it with `base64 -d`")]
    Base64OfPem,
    /// The text has the characters `\n` instead of line ends.
    #[error(
        "line {line} contains a literal \\n instead of line breaks; write real line breaks, for example \
         with `printf '%b'`"
    )]
    EscapedLineEnds {
        /// The line.
        line: usize,
    },
    /// A PEM section does not end, or ends with another label.
    #[error("the PEM section that begins on line {line} has no matching END line")]
    Unfinished {
        /// The line with its begin.
        line: usize,
    },
    /// The body of a PEM section is not base64.
    #[error("the PEM section that begins on line {line} is not valid base64")]
    Base64 {
        /// The line with its begin.
        line: usize,
    },
    /// The file has no PEM section of the expected kind.
    #[error("expected {expected} in PEM, found {found}")]
    Missing {
        /// What was looked for.
        expected: &'static str,
        /// What the file has instead.
        found: &'static str,
    },
    /// The private key needs a passphrase.
    #[error("the private key is encrypted; remove its passphrase with `openssl pkey -in OLD -out NEW`")]
    EncryptedKey,
    /// The private key is damaged, or of an unsupported kind.
    #[error(
        "cannot use the private key{}; use RSA with at least 2048 bits, ECDSA on P-256 or P-384, or Ed25519",
        of_kind(kind)
    )]
    UnsupportedKey {
        /// The kind, if the certificate names one that is not supported.
        kind: Option<&'static str>,
    },
    /// A certificate cannot be parsed.
    #[error("certificate {position} is invalid")]
    InvalidCertificate {
        /// Its place in the file.
        position: usize,
    },
    /// The private key belongs to another certificate.
    #[error("the private key does not match the certificate in {}", certificate.display())]
    OtherCertificate {
        /// The file with the certificate.
        certificate: PathBuf,
    },
    /// The private key belongs to a certificate that is not the first one.
    #[error(
        "the private key belongs to certificate {position}; the server's own certificate must come first, then its issuers"
    )]
    NotFirst {
        /// The place of that certificate in the file.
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

/// An error with its causes, in one line, for logs. A cause that the text before it ends with, as errors of some libraries do, is not repeated.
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
