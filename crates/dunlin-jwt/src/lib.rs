//! JSON Web Token (JWT) authentication for dunlin clients.
//!
//! [`JwtAuth`] provides a validator for `App::validate`. It verifies the token in the handshake, and binds
//! the session to the token's user.
//!
//! - `builder.rs` configures the validator in `auth.rs`. `refused.rs` defines the errors sent to clients.
//! - `keys.rs` parses keys, `algorithm.rs` lists the algorithms, and `signature.rs` verifies with them.
//! - `validity.rs` checks a token's times, issuer and audience, and `claim.rs` other required claims.
//! - `source.rs` keeps the keys current. For a URL, `url.rs` makes the request and `fetched.rs` decides when.
//!
//! Invariants: the configuration and each key's type determine the accepted algorithms; the token never does.
//! No error or log line contains a token or a key.

mod algorithm;
mod auth;
mod builder;
mod claim;
mod error;
mod fetched;
mod keys;
mod refused;
mod signature;
mod source;
mod url;
mod validity;

pub use algorithm::{Algorithm, UnknownAlgorithm};
pub use auth::JwtAuth;
pub use builder::Builder;
pub use dunlin::Claims;
pub use error::KeyError;
pub use keys::plain_secret;
pub use refused::Refused;
