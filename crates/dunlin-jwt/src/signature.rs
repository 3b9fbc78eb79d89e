//! Verifies a token's signature.
//!
//! ring does that several times faster than jsonwebtoken's backend, which could only be replaced for the
//! whole process. That backend still handles what ring rejects: short RSA keys and compressed points. It
//! also handles HMAC and EdDSA, for which it is fast.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind};
use ring::signature::{
    self as ring_signature, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

/// The signature length of the shortest RSA key that ring accepts, which has 2,048 bits.
const RSA_SIGNATURE_LEN_MIN: usize = 256;
/// The first byte of a point with both coordinates (SEC 1, 2.3.3).
const UNCOMPRESSED: u8 = 4;

/// Whether `encoded` is this key's signature of `message`. The algorithm must be one of the key's.
pub(crate) fn is_valid(encoded: &str, message: &[u8], key: &DecodingKey, algorithm: Algorithm) -> bool {
    assert!(key.family() == algorithm.family(), "a key is used only with its own algorithms");
    let Ok(signature) = URL_SAFE_NO_PAD.decode(encoded) else { return false };

    if let Some(parameters) = rsa_parameters(algorithm)
        && signature.len() >= RSA_SIGNATURE_LEN_MIN
    {
        return is_valid_rsa(&signature, message, key, parameters);
    }
    if let Some(curve) = ecdsa_curve(algorithm)
        && let Ok(point @ [UNCOMPRESSED, ..]) = key.try_get_as_bytes()
    {
        return UnparsedPublicKey::new(curve, point).verify(message, &signature).is_ok();
    }
    jsonwebtoken::crypto::verify(encoded, message, key, algorithm).unwrap_or(false)
}

fn is_valid_rsa(
    signature: &[u8],
    message: &[u8],
    key: &DecodingKey,
    parameters: &'static RsaParameters,
) -> bool {
    let verified = match key.kind() {
        DecodingKeyKind::SecretOrDer(der) => {
            UnparsedPublicKey::new(parameters, der).verify(message, signature)
        }
        DecodingKeyKind::RsaModulusExponent { n, e } => {
            let key = RsaPublicKeyComponents { n: without_leading_zeros(n), e: without_leading_zeros(e) };
            key.verify(parameters, message, signature)
        }
    };
    verified.is_ok()
}

/// Some issuers publish the sign byte of Java's `BigInteger` (RFC 7518, 6.3.1.1).
fn without_leading_zeros(mut number: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = number {
        number = rest;
    }
    number
}

fn rsa_parameters(algorithm: Algorithm) -> Option<&'static RsaParameters> {
    match algorithm {
        Algorithm::RS256 => Some(&ring_signature::RSA_PKCS1_2048_8192_SHA256),
        Algorithm::RS384 => Some(&ring_signature::RSA_PKCS1_2048_8192_SHA384),
        Algorithm::RS512 => Some(&ring_signature::RSA_PKCS1_2048_8192_SHA512),
        Algorithm::PS256 => Some(&ring_signature::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => Some(&ring_signature::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => Some(&ring_signature::RSA_PSS_2048_8192_SHA512),
        _ => None,
    }
}

fn ecdsa_curve(algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
    match algorithm {
        Algorithm::ES256 => Some(&ring_signature::ECDSA_P256_SHA256_FIXED),
        Algorithm::ES384 => Some(&ring_signature::ECDSA_P384_SHA384_FIXED),
        _ => None,
    }
}
