//! The reasons for rejecting a token, with the messages that clients receive.

use dunlin::Refusal;

use crate::auth::TOKEN_LEN_MAX;

/// Why a token was rejected. The messages never quote the token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[doc(alias = "Rejection")]
pub enum Refused {
    /// The handshake has no token at the configured path.
    #[error("log in first: there is no token")]
    Missing,
    /// The token has expired.
    #[error("the token has expired")]
    Expired,
    /// The token is not valid yet.
    #[error("the token is not valid yet")]
    TooEarly,
    /// The token is for a different audience.
    #[error("the token is for another audience")]
    Audience,
    /// The token is from a different issuer.
    #[error("the token is from another issuer")]
    Issuer,
    /// This server does not have the key that the token names.
    #[error("the token is signed with an unknown key")]
    UnknownKey,
    /// The token is signed with an algorithm that is not accepted.
    #[error("the token is signed with an algorithm that is not accepted")]
    Algorithm,
    /// The token lacks a required claim.
    #[error("the token lacks the claim `{claim}`")]
    Claim {
        /// The claim's name.
        claim: String,
    },
    /// A required claim has none of the accepted values.
    #[error("the token's `{claim}` claim has a value that is not accepted")]
    ClaimValue {
        /// The claim's name.
        claim: String,
    },
    /// The token's key is unknown, and keys can't be loaded right now. Clients receive code 503 and retry.
    #[error("cannot fetch the token's signing key; try again later")]
    KeyUnavailable,
    /// The token is malformed, or its signature is wrong.
    #[error("the token is invalid")]
    Invalid,
    /// The token is larger than 16 KiB.
    #[error("the token is invalid: it exceeds the limit of {} bytes", TOKEN_LEN_MAX)]
    TooLong,
}

impl From<Refused> for Refusal {
    fn from(rejected: Refused) -> Self {
        let code = if rejected == Refused::KeyUnavailable { 503 } else { 401 };
        Self::new(code, rejected.to_string())
    }
}
