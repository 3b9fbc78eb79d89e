//! The resume token, which locates a session and authorizes resuming it. It's opaque to clients.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use subtle::ConstantTimeEq as _;

use super::super::SlotKey;
use crate::session::SessionId;

/// The layout version, stored in the first byte.
const VERSION: u8 = 1;

/// Length of a token: version, process, session, shard, slot, secret.
const TOKEN_LEN: usize = 1 + 8 + 8 + 2 + 8 + SECRET_LEN;

const SECRET_LEN: usize = 16;

/// The part of a token that cannot be guessed. Comparisons take constant time.
#[derive(Clone, Copy)]
pub(crate) struct Secret([u8; SECRET_LEN]);

impl Secret {
    pub(crate) const fn new(random: [u8; SECRET_LEN]) -> Self {
        Self(random)
    }

    pub(crate) const fn to_bytes(self) -> [u8; SECRET_LEN] {
        self.0
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// A session's location, and the secret that authorizes resuming it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Token {
    /// The gate's process ID.
    pub(crate) process: u64,
    pub(crate) session: SessionId,
    pub(crate) shard: u16,
    pub(crate) slot: SlotKey,
    pub(crate) secret: Secret,
}

impl Token {
    pub(crate) fn encode(&self) -> String {
        let mut bytes = Vec::with_capacity(TOKEN_LEN);
        bytes.push(VERSION);
        bytes.extend_from_slice(&self.process.to_be_bytes());
        bytes.extend_from_slice(&self.session.get().to_be_bytes());
        bytes.extend_from_slice(&self.shard.to_be_bytes());
        bytes.extend_from_slice(&self.slot.index.to_be_bytes());
        bytes.extend_from_slice(&self.slot.generation.to_be_bytes());
        bytes.extend_from_slice(&self.secret.0);
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Parses a token; `None` if the text is not a valid token of this version.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut bytes = [0; TOKEN_LEN];
        let len = URL_SAFE_NO_PAD.decode_slice(text, &mut bytes).ok()?;
        let ([VERSION], rest) = bytes.get(..len)?.split_first_chunk()? else { return None };
        let (process, rest) = rest.split_first_chunk()?;
        let (session, rest) = rest.split_first_chunk()?;
        let (shard, rest) = rest.split_first_chunk()?;
        let (index, rest) = rest.split_first_chunk()?;
        let (generation, secret) = rest.split_first_chunk()?;
        Some(Self {
            process: u64::from_be_bytes(*process),
            session: SessionId::of(u64::from_be_bytes(*session)),
            shard: u16::from_be_bytes(*shard),
            slot: SlotKey { index: u32::from_be_bytes(*index), generation: u32::from_be_bytes(*generation) },
            secret: Secret(secret.try_into().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn token_round_trips_and_any_other_text_is_rejected(
            (process, session, shard) in any::<(u64, u64, u16)>(),
            (index, generation, secret) in any::<(u32, u32, [u8; 16])>(),
            text in "[A-Za-z0-9_-]{0,80}",
        ) {
            let slot = SlotKey { index, generation };
            let token = Token { process, session: SessionId::of(session), shard, slot, secret: Secret(secret) };
            let encoded = token.encode();
            prop_assert_eq!(Token::parse(&encoded), Some(token));
            prop_assert_eq!(Token::parse(&encoded[..encoded.len() - 1]), None);
            prop_assert!(Token::parse(&text).is_none_or(|token| token.encode() == text));
        }
    }

    #[test]
    fn secret_is_not_in_the_text_for_logs() {
        let slot = SlotKey { index: 1, generation: 2 };
        let token = Token { process: 1, session: SessionId::of(2), shard: 3, slot, secret: Secret([77; 16]) };
        assert!(!format!("{token:?}").contains("77"));
    }
}
