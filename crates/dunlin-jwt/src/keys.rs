//! Parses verification keys and their key IDs.
//!
//! A file or response can be a key set (JWKS), a single JWK, a JSON object of certificates by key ID, or PEM
//! public keys. A file can also contain a shared secret. A folder contains one `NAME.pem` public key per key
//! ID. During a rotation, both the old and the new key are present.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use dunlin_files::{
    EnvFile, FileError, Reason, SecretFault, Section, is_reference, read_text, secret_in, secret_lines,
    sections,
};
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, KeyOperations, PublicKeyUse};
use jsonwebtoken::{Algorithm as Known, AlgorithmFamily, DecodingKey};
use serde_json::Value;

use crate::algorithm::Algorithm;
use crate::error::KeyError;

/// Maximum size of a key file: enough for hundreds of keys.
pub(crate) const FILE_LEN_MAX: usize = 1 << 20;
/// Minimum length of a shared secret in bytes, equal to the shortest signature (RFC 7518, 3.2).
pub(crate) const SECRET_LEN_MIN: usize = 32;
/// The variable that holds the shared secret in a `.env` file.
const SECRET_VARIABLE: &str = "JWT_SECRET";
pub(crate) const KEYS_MAX: usize = 1024;
/// Maximum keys tried per token when several share its key ID or have none. Each costs a signature check.
const KEYS_TRIED_MAX: usize = 4;

pub(crate) struct Key {
    /// The key ID in tokens (`kid`), if the key has one.
    pub(crate) name: Option<String>,
    pub(crate) algorithms: Vec<Known>,
    pub(crate) key: DecodingKey,
}

pub(crate) struct KeySet {
    keys: Vec<Key>,
}

impl KeySet {
    /// Reads a file or folder, keeping only the keys for the accepted `algorithms`.
    pub(crate) fn read(path: &Path, algorithms: &[Algorithm]) -> Result<Self, KeyError> {
        let file_error = |source| KeyError::File { path: path.to_owned(), source };

        let mut keys = Vec::new();
        if path.is_dir() {
            for file in pem_files(path).map_err(file_error)? {
                let name = file.file_stem().map(|stem| stem.to_string_lossy().into_owned());
                keys.extend(pem_keys(&file, &text(&file)?, name.as_deref())?);
            }
        } else {
            let text = text(path)?;
            // Treat text as a secret only if no public-key algorithm is accepted. Otherwise, a public key in
            // an unknown format could become an HMAC secret.
            let takes_secret =
                algorithms.iter().all(|algorithm| algorithm.known().family() == AlgorithmFamily::Hmac);
            let secret = if takes_secret { plain_secret(path, &text)? } else { None };
            keys = match secret {
                Some(secret) => vec![secret_key(&secret)],
                None => published_keys(path, &text)?,
            };
        }

        Self::of(path, keys, algorithms)
    }

    /// Wraps a shared secret. `origin` names it in errors.
    pub(crate) fn of_secret(origin: &Path, secret: &str, algorithms: &[Algorithm]) -> Result<Self, KeyError> {
        check_secret(origin, secret)?;
        Self::of(origin, vec![secret_key(secret)], algorithms)
    }

    /// Parses keys in any format that issuers publish. `origin` names them in errors.
    pub(crate) fn parse(origin: &Path, text: &str, algorithms: &[Algorithm]) -> Result<Self, KeyError> {
        Self::of(origin, published_keys(origin, text)?, algorithms)
    }

    fn of(path: &Path, mut keys: Vec<Key>, algorithms: &[Algorithm]) -> Result<Self, KeyError> {
        if keys.is_empty() || keys.len() > KEYS_MAX {
            return Err(KeyError::NoneFits { path: path.to_owned() });
        }
        let found: BTreeSet<String> =
            keys.iter().flat_map(|key| &key.algorithms).map(|algorithm| format!("{algorithm:?}")).collect();
        for key in &mut keys {
            key.algorithms.retain(|known| algorithms.iter().any(|algorithm| algorithm.known() == *known));
        }
        keys.retain(|key| !key.algorithms.is_empty());
        if keys.is_empty() {
            let found = found.into_iter().collect::<Vec<_>>().join(", ");
            return Err(KeyError::OtherAlgorithms { path: path.to_owned(), found });
        }
        Ok(Self { keys })
    }

    pub(crate) fn names(&self) -> BTreeSet<&str> {
        self.keys.iter().map(|key| key.name.as_deref().unwrap_or_default()).collect()
    }

    /// The keys that may have signed a token: those with its key ID, or else those without an ID. A token
    /// without a key ID also matches a set's only key.
    pub(crate) fn find(&self, name: Option<&str>) -> impl Iterator<Item = &Key> {
        let is_named = name.is_some() && self.keys.iter().any(|key| key.name.as_deref() == name);
        let is_only = name.is_none() && self.keys.len() == 1;
        let wanted = if is_named { name } else { None };
        let found = self.keys.iter().filter(move |key| is_only || key.name.as_deref() == wanted);
        found.take(KEYS_TRIED_MAX)
    }
}

fn pem_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "pem") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn text(path: &Path) -> Result<String, KeyError> {
    let too_long = || KeyError::TooLong { path: path.to_owned() };
    let text = read_text(path).map_err(|error| match error.into_io() {
        Ok((path, source)) => KeyError::File { path, source },
        Err(FileError { reason: Reason::TooLong, .. }) => too_long(),
        Err(error) => KeyError::Malformed(error),
    })?;
    if text.len() > FILE_LEN_MAX { Err(too_long()) } else { Ok(text) }
}

fn published_keys(path: &Path, text: &str) -> Result<Vec<Key>, KeyError> {
    // No JSON line starts like a comment or code fence. Blanking those keeps error line numbers right.
    let is_comment = |line: &str| ["//", "#", "```"].iter().any(|start| line.trim_start().starts_with(start));
    let json: Vec<&str> = text.lines().map(|line| if is_comment(line) { "" } else { line }).collect();
    let json = json.join("\n");
    match json.trim_start().chars().next() {
        Some('{' | '[') => json_keys(path, &json),
        Some('<') if !text.contains("-----BEGIN ") => {
            Err(KeyError::Unsuitable { path: path.to_owned(), found: "HTML or XML" })
        }
        _ => pem_keys(path, text, None),
    }
}

/// Extracts the shared secret from a key file's text, or returns `None` if the file has another format. Use
/// it when you sign tokens, so that you read the same secret as the validator.
///
/// # Errors
///
/// [`KeyError`] if the file doesn't clearly state a secret, or the secret is guessable. `path` names the file
/// in that error.
pub fn plain_secret(path: &Path, text: &str) -> Result<Option<String>, KeyError> {
    // A `.env` file may have keys for other purposes beside the secret.
    let has_keys = secret_lines(text).any(|(_, line)| is_key(line));
    let sets_secret = EnvFile::parse(text).is_some_and(|file| file.value(SECRET_VARIABLE).is_some());
    if has_keys && !sets_secret {
        return Ok(None);
    }

    let secret = secret_in(text, SECRET_VARIABLE).map_err(|fault| FileError::new(path, fault.into()))?;
    check_secret(path, &secret)?;
    Ok(Some(secret))
}

/// Whether text begins like JSON, or has PEM in it.
fn is_key(text: &str) -> bool {
    text.starts_with(['{', '[']) || text.contains("-----BEGIN ")
}

/// Rejects a secret that others can know or guess.
fn check_secret(origin: &Path, secret: &str) -> Result<(), KeyError> {
    if is_reference(secret) {
        return Err(FileError::new(origin, SecretFault::Reference.into()).into());
    }
    // Anyone could sign with the text of a public key.
    if secret.contains("-----BEGIN ") || secret.starts_with('{') || secret.starts_with("[{") {
        return Err(KeyError::PublicKeyAsSecret);
    }
    if secret.len() < SECRET_LEN_MIN {
        return Err(KeyError::SecretTooShort { path: origin.to_owned() });
    }
    Ok(())
}

fn secret_key(secret: &str) -> Key {
    let key = DecodingKey::from_secret(secret.as_bytes()).expect("`check_secret` rejects an empty secret");
    Key { name: None, algorithms: algorithms_for(&key), key }
}

fn json_keys(path: &Path, text: &str) -> Result<Vec<Key>, KeyError> {
    let unsuitable = |found| KeyError::Unsuitable { path: path.to_owned(), found };
    // The original error may quote the file.
    let syntax = |error: serde_json::Error| {
        let line = error.line();
        let column = error.column();
        KeyError::Json { path: path.to_owned(), line, column }
    };

    let value: Value = serde_json::from_str(text).map_err(syntax)?;
    let jwks = match &value {
        Value::Object(fields) if fields.contains_key("keys") => value["keys"].as_array().map(Vec::as_slice),
        Value::Object(fields) if fields.contains_key("kty") => Some(std::slice::from_ref(&value)),
        Value::Object(fields) if fields.contains_key("jwks_uri") => {
            return Err(unsuitable("an OpenID configuration; use the URL in its field `jwks_uri`"));
        }
        // Google publishes Firebase's keys in this format.
        Value::Object(fields) if !fields.is_empty() && fields.values().all(Value::is_string) => {
            let pems = fields.iter().filter_map(|(name, pem)| Some((name, pem.as_str()?)));
            let keys = pems.map(|(name, pem)| pem_keys(path, pem, Some(name)));
            return Ok(keys.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect());
        }
        _ => return Err(unsuitable("JSON that is neither a key set with `keys` nor a key with `kty`")),
    };
    let jwks = jwks.ok_or_else(|| unsuitable("a malformed key set"))?;
    if jwks.is_empty() {
        return Err(unsuitable(
            "an empty key set; an issuer that signs with a shared secret publishes no keys",
        ));
    }

    let mut keys = Vec::new();
    let mut fault = None;
    for jwk in jwks {
        match jwk_key(jwk) {
            Ok(key) => keys.extend(key),
            Err(found) => fault = fault.or(Some(found)),
        }
    }

    match fault {
        Some(found) if keys.is_empty() => return Err(unsuitable(found)),
        // One unsupported key doesn't invalidate the others (RFC 7517, 5).
        Some(found) => tracing::warn!(found, "ignoring an unusable key in the JWT key set"),
        None => {}
    }
    Ok(keys)
}

/// Parses PEM public keys. The file determines their type, so none can be used as a shared secret.
fn pem_keys(path: &Path, text: &str, name: Option<&str>) -> Result<Vec<Key>, KeyError> {
    let sections = sections(text).map_err(|reason| FileError::new(path, reason))?;
    if sections.is_empty() {
        return Err(KeyError::NoKey { path: path.to_owned() });
    }
    let key = |section: &Section| {
        let key =
            public_key(section).map_err(|found| KeyError::Unsuitable { path: path.to_owned(), found })?;
        Ok(Key { name: name.map(str::to_owned), algorithms: algorithms_for(&key), key })
    };
    sections.iter().map(key).collect()
}

/// The error describes what the section contains instead of a public key.
fn public_key(section: &Section) -> Result<DecodingKey, &'static str> {
    if !matches!(section.label(), "PUBLIC KEY" | "RSA PUBLIC KEY" | "CERTIFICATE") {
        return Err(section.kind());
    }
    let pem = section.to_pem();
    let readers = [DecodingKey::from_rsa_pem, DecodingKey::from_ec_pem, DecodingKey::from_ed_pem];
    let key = readers.iter().find_map(|read| read(pem.as_bytes()).ok());
    key.ok_or("a public key that is damaged or of an unsupported type")
}

/// Parses a JWK, or returns `None` if it should be skipped. The error describes an unusable key.
fn jwk_key(jwk: &Value) -> Result<Option<Key>, &'static str> {
    const DAMAGED: &str = "a key with a missing or invalid field, such as a value that is not base64url";
    if !matches!(jwk["kty"].as_str(), Some("RSA" | "EC" | "OKP" | "oct")) {
        return Err("a key whose `kty` is not RSA, EC, OKP or oct");
    }

    let jwk: &Jwk = &serde_json::from_value(jwk.clone()).map_err(|_| DAMAGED)?;
    let common = &jwk.common;
    let is_for_signatures = common.public_key_use.as_ref().is_none_or(|is| *is == PublicKeyUse::Signature)
        && common.key_operations.as_ref().is_none_or(|may| may.contains(&KeyOperations::Verify));
    if !is_for_signatures {
        return Ok(None);
    }

    let key = DecodingKey::from_jwk(jwk).map_err(|_| DAMAGED)?;
    let is_short = key.try_get_as_bytes().is_ok_and(|secret| secret.len() < SECRET_LEN_MIN);
    if key.family() == AlgorithmFamily::Hmac && is_short {
        tracing::warn!(
            "ignoring a shared secret that is shorter than {SECRET_LEN_MIN} bytes, because it could be guessed"
        );
        return Ok(None);
    }

    let mut algorithms = algorithms_for(&key);
    if let Some(only) = &common.key_algorithm
        && !is_ed25519(jwk, *only)
    {
        algorithms.retain(|algorithm| only.to_string().parse() == Ok(*algorithm));
    }
    if algorithms.is_empty() {
        return Err("a key whose `alg` or `crv` is not supported for signatures");
    }
    Ok(Some(Key { name: common.key_id.clone(), algorithms, key }))
}

/// Detects an Ed25519 key with an `alg` that the library doesn't know yet, such as `Ed25519` (RFC 9864). That
/// is safe to accept, because keys on this curve have no other use.
fn is_ed25519(jwk: &Jwk, algorithm: KeyAlgorithm) -> bool {
    let AlgorithmParameters::OctetKeyPair(pair) = &jwk.algorithm else { return false };
    algorithm == KeyAlgorithm::UNKNOWN_ALGORITHM && pair.curve == EllipticCurve::Ed25519
}

fn algorithms_for(key: &DecodingKey) -> Vec<Known> {
    let family = key.family();
    if family == AlgorithmFamily::Ec {
        // An encoded point is a format byte plus one or two coordinates. Other curves aren't supported.
        return match key.try_get_as_bytes().map(<[u8]>::len) {
            Ok(33 | 65) => vec![Known::ES256],
            Ok(49 | 97) => vec![Known::ES384],
            _ => Vec::new(),
        };
    }
    let all = Algorithm::ALL.into_iter().map(Algorithm::known);
    all.filter(|algorithm| algorithm.family() == family).collect()
}
