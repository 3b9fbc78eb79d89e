//! Authenticates clients of dunlin with JSON Web Tokens of an issuer.
//!
//! [`JwtAuth`] is a validator for `App::validate`: it verifies the token in the handshake and binds the session to the user that the
//! token names. `auth.rs` has the validator; `keys.rs` reads keys from files, and again when they change; `algorithm.rs` lists the
//! signature algorithms; `refused.rs` has the errors that clients get.
//!
//! Invariants: the configuration and the type of each key determine the accepted algorithms, never the token; no error and no line of
//! the log contains a token or a key.

#[cfg(doctest)]
#[doc = include_str!("../../../docs/security.md")]
mod pages {}

mod algorithm;
mod auth;
mod keys;
mod refused;

pub use algorithm::{Algorithm, UnknownAlgorithm};
pub use auth::{Builder, JwtAuth};
pub use dunlin::Claims;
pub use keys::KeyError;
pub use refused::Refused;
