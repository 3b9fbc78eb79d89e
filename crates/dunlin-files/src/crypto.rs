//! The cryptography behind TLS.

use rustls::crypto::CryptoProvider;

/// Returns the provider for rustls, which is *ring*.
#[must_use]
#[expect(
    deprecated,
    reason = "the post-quantum alternative, AWS-LC, would add a large C library to every build"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
