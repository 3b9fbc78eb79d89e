//! Signatures: HMAC-SHA256 in hexadecimal, compared in constant time.

use std::fmt::Write as _;

use ring::hmac::{self, HMAC_SHA256, Key};

/// The secrets of the application. The first one signs, and all are accepted.
#[derive(Debug, Clone)]
pub(super) struct Secrets {
    first: Key,
    others: Vec<Key>,
}

impl Secrets {
    pub(super) fn new(secret: &str) -> Self {
        Self { first: Key::new(HMAC_SHA256, secret.as_bytes()), others: Vec::new() }
    }

    pub(super) fn add(&mut self, secret: &str) {
        self.others.push(Key::new(HMAC_SHA256, secret.as_bytes()));
    }

    pub(super) fn sign(&self, text: &[u8]) -> String {
        hex(hmac::sign(&self.first, text).as_ref())
    }

    /// The first 64 bits of the signature by each secret, in their order.
    pub(super) fn stamps(&self, text: &[u8]) -> Vec<u64> {
        let tags = [&self.first].into_iter().chain(&self.others).map(|key| hmac::sign(key, text));
        tags.filter_map(|tag| tag.as_ref().first_chunk().copied().map(u64::from_be_bytes)).collect()
    }

    pub(super) fn verify(&self, text: &[u8], signature: &str) -> bool {
        let Some(tag) = tag_of(signature) else { return false };
        [&self.first].into_iter().chain(&self.others).any(|key| hmac::verify(key, text, &tag).is_ok())
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        // Writing to a string cannot fail.
        write!(text, "{byte:02x}").ok();
    }
    text
}

fn tag_of(signature: &str) -> Option<[u8; 32]> {
    let (pairs, []) = signature.as_bytes().as_chunks::<2>() else { return None };
    let (pairs, mut tag): (&[_; 32], _) = (pairs.try_into().ok()?, [0; 32]);
    for (byte, [high, low]) in tag.iter_mut().zip(pairs) {
        *byte = u8::try_from(char::from(*high).to_digit(16)? << 4 | char::from(*low).to_digit(16)?).ok()?;
    }
    Some(tag)
}
