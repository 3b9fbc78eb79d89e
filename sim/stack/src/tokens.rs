//! The login service of the simulation: tokens that expire several times in a run.

use std::io::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dunlin_jwt::{Algorithm, JwtAuth};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::json;

use crate::machine::Machine;

const SECRET: &[u8] = b"a secret that only the simulation uses";

const LIFETIME: Duration = Duration::from_secs(20);

/// The name of a user.
pub(crate) fn uid(user: usize) -> String {
    format!("user{user}")
}

/// The user with a name.
pub(crate) fn user_of(uid: &str) -> usize {
    uid.strip_prefix("user").and_then(|user| user.parse().ok()).expect("the name of a user")
}

/// A new token of a user.
pub(crate) fn issue(user: usize) -> String {
    issue_for(user, LIFETIME)
}

pub(crate) fn issue_for(user: usize, lifetime: Duration) -> String {
    let expiry = (SystemTime::now() + lifetime).duration_since(UNIX_EPOCH).unwrap_or_default();
    let claims = json!({ "sub": uid(user), "exp": expiry.as_secs() });
    jsonwebtoken::encode(
        &Header::default(),
        &claims,
        &EncodingKey::from_secret(SECRET).expect("the secret isn't empty"),
    )
    .expect("valid claims")
}

/// The check of tokens on a node.
pub(crate) fn auth() -> JwtAuth {
    // Workers with the same seed draw the same random names.
    let prefix = format!("dunlin-sim-stack-{}-", std::process::id());
    let mut file = tempfile::NamedTempFile::with_prefix(prefix).expect("a temporary file");
    let key = json!({ "kty": "oct", "k": URL_SAFE_NO_PAD.encode(SECRET) });
    write!(file, "{key}").expect("space for a key");
    // A real thread would check the file for changes. With a first check in the future, no other one is due.
    let mut tomorrow = Machine::new(Duration::ZERO);
    tomorrow.step(Duration::from_secs(24 * 3_600));
    let _tomorrow = tomorrow.handle().enter();
    let builder = JwtAuth::builder(file.path()).algorithms([Algorithm::Hs256]);
    builder.leeway(Duration::ZERO).build().expect("a valid key")
}
