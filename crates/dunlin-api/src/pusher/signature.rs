//! Signatures: HMAC-SHA256 in hexadecimal, compared in constant time.

use base16ct::lower::encode_string as hex;
use dunlin_files::is_reference;
use ring::hmac::{self, HMAC_SHA256, Key};

/// A shorter secret is rejected, because any client can test guesses against its signature offline.
pub(super) const SECRET_LEN_MIN: usize = 16;

/// The secrets of the application. The first one signs, and all are accepted.
#[derive(Debug, Clone)]
pub(super) struct Secrets {
    first: Key,
    others: Vec<Key>,
    pub(super) has_weak_one: bool,
}

impl Secrets {
    pub(super) fn new(secret: &str) -> Self {
        Self {
            first: Key::new(HMAC_SHA256, secret.as_bytes()),
            others: Vec::new(),
            has_weak_one: is_weak(secret),
        }
    }

    pub(super) fn add(&mut self, secret: &str) {
        self.has_weak_one |= is_weak(secret);
        self.others.push(Key::new(HMAC_SHA256, secret.as_bytes()));
    }

    pub(super) fn sign(&self, text: &[u8]) -> String {
        hex(hmac::sign(&self.first, text).as_ref())
    }

    /// The first 64 bits of each secret's signature, in order.
    pub(super) fn stamps(&self, text: &[u8]) -> Vec<u64> {
        let tags = [&self.first].into_iter().chain(&self.others).map(|key| hmac::sign(key, text));
        tags.filter_map(|tag| tag.as_ref().first_chunk().copied().map(u64::from_be_bytes)).collect()
    }

    pub(super) fn shares_one_with(&self, other: &Self) -> bool {
        let others = other.stamps(b"");
        self.stamps(b"").iter().any(|stamp| others.contains(stamp))
    }

    pub(super) fn verify(&self, text: &[u8], signature: &str) -> bool {
        let mut buffer = [0; 32];
        let Ok(tag) = base16ct::mixed::decode(signature, &mut buffer) else { return false };
        [&self.first].into_iter().chain(&self.others).any(|key| hmac::verify(key, text, tag).is_ok())
    }
}

fn is_weak(secret: &str) -> bool {
    secret.len() < SECRET_LEN_MIN || is_reference(secret)
}
