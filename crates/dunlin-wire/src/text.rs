//! Text encodings of old JavaScript clients.
//!
//! These clients encode each UTF-16 unit separately, so that a character outside of the Basic Multilingual
//! Plane (BMP) becomes two 3-byte sequences (CESU-8). They cannot decode 4-byte sequences at all.
//! [`fold_cesu8`] and [`parse_json`] read their text; [`escape_non_bmp`] writes JSON that they can read.

use std::borrow::Cow;

use serde::de::DeserializeOwned;

#[cfg(test)]
mod tests;

/// Why bytes are neither UTF-8 nor CESU-8.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TextError {
    /// A byte that doesn't start a valid character.
    #[error("invalid UTF-8 at byte {at}")]
    Invalid {
        /// Index of the byte.
        at: usize,
    },
}

/// Decodes UTF-8 or CESU-8. Surrogate pairs of 3-byte sequences are replaced by the character they encode. An
/// unpaired surrogate becomes U+FFFD, as in browsers.
///
/// Valid UTF-8 is borrowed. The result is never longer than the input.
///
/// # Errors
///
/// [`TextError`] for bytes that are neither.
#[inline]
pub fn fold_cesu8(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    match str::from_utf8(bytes) {
        Ok(text) => Ok(Cow::Borrowed(text)),
        Err(_) => fold(bytes).map(Cow::Owned),
    }
}

#[cold]
fn fold(bytes: &[u8]) -> Result<String, TextError> {
    let mut text = String::with_capacity(bytes.len());
    let mut rest = bytes;
    while !rest.is_empty() {
        let valid_len = match str::from_utf8(rest) {
            Ok(valid) => {
                text.push_str(valid);
                break;
            }
            Err(error) => error.valid_up_to(),
        };
        let (valid, invalid) = rest.split_at(valid_len);
        text.push_str(str::from_utf8(valid).unwrap_or_default());

        let (character, tail) =
            split_surrogates(invalid).ok_or(TextError::Invalid { at: bytes.len() - invalid.len() })?;
        text.push(character);
        rest = tail;
    }
    Ok(text)
}

/// Splits an encoded surrogate or surrogate pair off the front.
fn split_surrogates(bytes: &[u8]) -> Option<(char, &[u8])> {
    let (high, after_high) = split_surrogate(bytes)?;
    if let Some((low, after_low)) = split_surrogate(after_high)
        && let Some(Ok(character)) = char::decode_utf16([high, low]).next()
    {
        return Some((character, after_low));
    }
    Some((char::REPLACEMENT_CHARACTER, after_high))
}

/// Splits the 3-byte sequence of one surrogate off the front.
fn split_surrogate(bytes: &[u8]) -> Option<(u16, &[u8])> {
    match bytes {
        [0xED, mid @ 0xA0..=0xBF, low @ 0x80..=0xBF, rest @ ..] => {
            let unit = 0xD000 | (u16::from(mid & 0x3F) << 6) | u16::from(low & 0x3F);
            Some((unit, rest))
        }
        _ => None,
    }
}

/// Parses JSON from a client. As in Go's `encoding/json`, an escaped unpaired surrogate becomes U+FFFD:
/// JavaScript emits one if a string was truncated mid-character. The text may be CESU-8; see [`fold_cesu8`].
///
/// ```
/// let text: String = dunlin_wire::parse_json(br#""nice \ud83d""#)?;
/// assert_eq!(text, "nice \u{fffd}");
/// # Ok::<(), serde_json::Error>(())
/// ```
///
/// # Errors
///
/// [`serde_json::Error`] if the text is not valid JSON, or does not have the shape of `T`.
#[inline]
pub fn parse_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, serde_json::Error> {
    serde_json::from_slice(json).or_else(|error| match repair_json(json) {
        Some(repaired) => serde_json::from_slice(&repaired),
        None => Err(error),
    })
}

/// Returns the text that [`parse_json`] reads, for code that passes a client's JSON on to another parser.
/// Returns `None` if the text needs no repair, or is invalid.
#[must_use]
pub fn repair_json(json: &[u8]) -> Option<Vec<u8>> {
    let text = fold_cesu8(json).ok()?;
    let is_folded = matches!(text, Cow::Owned(_));
    if !is_folded && !text.contains('\\') {
        return None;
    }

    let mut repaired = text.into_owned().into_bytes();
    let is_replaced = replace_unpaired_escapes(&mut repaired);
    if is_folded || is_replaced { Some(repaired) } else { None }
}

/// Replaces the escapes of unpaired surrogates by `\uFFFD`, which has the same length. In valid JSON a
/// backslash always begins an escape.
fn replace_unpaired_escapes(json: &mut [u8]) -> bool {
    let mut is_any = false;
    let mut at = 0;

    while let Some(next) = json.get(at..).and_then(|rest| rest.iter().position(|&byte| byte == b'\\')) {
        at += next;
        at += match (escaped_unit(json, at), escaped_unit(json, at + 6)) {
            (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => 12,
            (Some(0xD800..=0xDFFF), _) => {
                if let Some(escape) = json.get_mut(at..at + 6) {
                    escape.copy_from_slice(b"\\uFFFD");
                }
                is_any = true;
                6
            }
            (Some(_), _) => 6,
            // Any other escape. Its second byte may be a backslash, which doesn't start a new one.
            (None, _) => 2,
        };
    }

    is_any
}

/// The UTF-16 unit of a `\uXXXX` escape at this index.
fn escaped_unit(json: &[u8], at: usize) -> Option<u16> {
    let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
    digits.iter().try_fold(0, |unit, &digit| {
        let digit = char::from(digit).to_digit(16)?;
        Some(unit << 4 | u16::try_from(digit).ok()?)
    })
}

/// Replaces each character outside of the BMP in a JSON text by its two `\u` escapes, which all JSON parsers
/// support. Borrows the text if there is none; the check runs at memory speed.
///
/// Only for JSON, where such characters occur only in strings. Invalid UTF-8 is copied unchanged.
#[must_use]
pub fn escape_non_bmp(json: &[u8]) -> Cow<'_, [u8]> {
    if !has_four_byte_lead(json) {
        return Cow::Borrowed(json);
    }

    let mut escaped = Vec::with_capacity(json.len() + json.len() / 4 + 16);
    let mut rest = json;
    while let Some(at) = rest.iter().position(|&byte| byte >= 0xF0) {
        let (before, lead) = rest.split_at(at);
        escaped.extend_from_slice(before);

        let (sequence, tail) = lead.split_at(lead.len().min(4));
        match str::from_utf8(sequence).ok().and_then(|text| text.chars().next()) {
            Some(character) => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    push_escape(*unit, &mut escaped);
                }
                rest = tail;
            }
            None => {
                let (byte, tail) = lead.split_at(1);
                escaped.extend_from_slice(byte);
                rest = tail;
            }
        }
    }
    escaped.extend_from_slice(rest);
    Cow::Owned(escaped)
}

/// Appends `text` as a JSON string in ASCII.
pub(crate) fn push_ascii_json_string(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    for character in text.chars() {
        match character {
            '"' => out.extend_from_slice(b"\\\""),
            '\\' => out.extend_from_slice(b"\\\\"),
            ' '..='~' => out.push(u8::try_from(character).unwrap_or(b'?')),
            _ => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    push_escape(*unit, out);
                }
            }
        }
    }
    out.push(b'"');
}

/// Whether any byte could begin a 4-byte sequence. Compares blocks as a whole, so that the compiler uses
/// vector instructions.
fn has_four_byte_lead(bytes: &[u8]) -> bool {
    let (blocks, tail) = bytes.as_chunks::<64>();
    for block in blocks {
        if block.iter().fold(0, |max: u8, &byte| max.max(byte)) >= 0xF0 {
            return true;
        }
    }
    tail.iter().any(|&byte| byte >= 0xF0)
}

fn push_escape(unit: u16, out: &mut Vec<u8>) {
    out.extend_from_slice(b"\\u");
    for shift in [12, 8, 4, 0] {
        let digit = u32::from((unit >> shift) & 0xF);
        let digit = char::from_digit(digit, 16).unwrap_or('0');
        out.push(digit.to_ascii_uppercase() as u8);
    }
}
