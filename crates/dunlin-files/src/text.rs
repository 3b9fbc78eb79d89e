//! Text files in the encodings that common editors write.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use encoding_rs::UTF_8;

use crate::error::{FileError, Reason};

/// Maximum file size. A bundle of all public CAs takes a quarter of a megabyte.
pub const FILE_LEN_MAX: u64 = 4 << 20;

/// Reads a text file, as [`decode_text`] decodes it.
///
/// # Errors
///
/// Returns [`FileError`] if the file cannot be read, is too long, or is not text.
pub fn read_text(path: &Path) -> Result<String, FileError> {
    decode_text(&read(path)?).ok_or_else(|| FileError::new(path, Reason::NotText))
}

/// Reads a PEM file. Text between its sections may be in any encoding.
pub(crate) fn read_pem(path: &Path) -> Result<String, FileError> {
    Ok(UTF_8.decode(&read(path)?).0.into_owned())
}

fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    // Passing the contents as the path is a common mistake with environment variables. The path appears in
    // errors, so it must not leak them.
    if path.to_string_lossy().contains("-----BEGIN ") {
        return Err(FileError::new(Path::new("a file"), Reason::TextAsPath));
    }
    let mut bytes = Vec::new();
    // Read one extra byte to detect an oversized file.
    let read = File::open(path).and_then(|file| file.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes));
    match read {
        Ok(len) if u64::try_from(len).is_ok_and(|len| len <= FILE_LEN_MAX) => Ok(bytes),
        Ok(_) => Err(FileError::new(path, Reason::TooLong)),
        Err(error) => Err(FileError::new(path, error.into())),
    }
}

/// Decodes UTF-8, or the UTF-16 with a byte order mark that PowerShell writes, and strips the mark. Returns
/// `None` for malformed text, because a replaced character would change a secret.
#[must_use]
pub fn decode_text(bytes: &[u8]) -> Option<String> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    if is_malformed { None } else { Some(text.into_owned()) }
}

/// Strips what a value picks up on its way from a file or secret into an environment variable: surrounding
/// whitespace and newlines, a byte-order mark, and the quotes that `docker --env-file` keeps.
#[must_use]
pub fn trimmed(text: &str) -> &str {
    let text = text.trim_matches(|character: char| character.is_whitespace() || character == '\u{feff}');
    let unquoted = ['"', '\''].into_iter().find_map(|quote| {
        let inner = text.strip_prefix(quote)?.strip_suffix(quote)?;
        if inner.contains(quote) { None } else { Some(inner.trim()) }
    });
    unquoted.unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_reads_the_same_with_and_without_a_byte_order_mark() {
        let utf16 = |mark: char, bytes: fn(u16) -> [u8; 2]| {
            format!("{mark}né\n").encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
        };
        for bytes in [
            "né\n".into(),
            "\u{feff}né\n".into(),
            utf16('\u{feff}', u16::to_le_bytes),
            utf16('\u{feff}', u16::to_be_bytes),
        ] {
            assert_eq!(decode_text(&bytes).as_deref(), Some("né\n"));
        }
        assert_eq!(decode_text(b"\xff\xfen"), None, "half a character");
        assert_eq!(decode_text(b"n\xe9\n"), None, "Latin-1");
    }

    #[test]
    fn a_certificate_opens_as_windows_saves_it_and_one_in_der_is_named_as_binary() {
        let certificate = rcgen::generate_simple_self_signed([]).unwrap().cert;
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            crate::certificates(file.path())
        };

        let text = format!("\u{feff}{}", certificate.pem().replace('\n', "\r\n"));
        let utf16 = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        for bytes in [text.as_bytes(), &utf16(u16::to_le_bytes), &utf16(u16::to_be_bytes)] {
            assert_eq!(read(bytes).unwrap(), std::slice::from_ref(certificate.der()));
        }

        let error = read(certificate.der()).unwrap_err();
        assert!(matches!(error.reason, Reason::NotPem), "{error:?}");
    }

    #[test]
    fn the_text_of_a_key_given_as_a_path_is_not_repeated() {
        let error = read_text(Path::new("-----BEGIN PRIVATE KEY-----\nhunter2")).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
    }

    #[test]
    fn an_endless_file_is_rejected() {
        let error = read_text(Path::new("/dev/zero")).unwrap_err();
        assert!(matches!(error.reason, Reason::TooLong), "{error:?}");
    }
}
