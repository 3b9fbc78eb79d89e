//! Signs tokens with a key from a file.

use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dunlin_files::{FileError, Section, read_text, sections};
use dunlin_jwt::plain_secret;
use jsonwebtoken::jwk::{AlgorithmParameters, JwkSet};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Map, Value};

use super::TokenArgs;

/// Parses a private key of one kind.
type ReadKey = fn(&[u8]) -> jsonwebtoken::errors::Result<EncodingKey>;

/// The supported algorithms. Other keys fail to parse or to sign.
const KINDS: [(Algorithm, ReadKey); 4] = [
    (Algorithm::EdDSA, EncodingKey::from_ed_pem),
    (Algorithm::ES256, EncodingKey::from_ec_pem),
    (Algorithm::ES384, EncodingKey::from_ec_pem),
    (Algorithm::RS256, EncodingKey::from_rsa_pem),
];

/// Signs the token that the flags describe.
pub(super) fn token(args: &TokenArgs) -> Result<String> {
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .context("the system clock is set to before 1970")?;
    let mut claims = Map::new();
    claims.insert("sub".to_owned(), args.user.as_str().into());
    // In whole seconds, a token could look older than a recheck that preceded it.
    claims.insert("iat".to_owned(), now.as_secs_f64().into());
    claims.insert("exp".to_owned(), now.saturating_add(args.lifetime).as_secs().into());
    claims.extend(args.claim.iter().cloned());

    let text = read_text(&args.key)?;
    if text.trim_start().starts_with('{') {
        return with_key_set(args, &text, &claims);
    }

    if let Some(secret) = plain_secret(&args.key, &text)? {
        let header = Header { kid: args.kid.clone(), ..Header::new(Algorithm::HS256) };
        let signed =
            EncodingKey::from_secret(secret.as_bytes()).and_then(|key| encode(&header, &claims, &key));
        return signed
            .with_context(|| format!("cannot sign with the shared secret in {}", args.key.display()));
    }

    let sections = sections(&text).map_err(|reason| FileError::new(&args.key, reason))?;
    let Some(key) = sections.iter().find(|section| section.label().ends_with("PRIVATE KEY")) else {
        let found = sections.first().map_or("no PEM section", Section::kind);
        bail!("expected a private key in {}, found {found}", args.key.display());
    };
    // The label `PRIVATE KEY` doesn't name the algorithm, so try each one.
    let signed = KINDS.iter().find_map(|(algorithm, read)| {
        let header = Header { kid: args.kid.clone(), ..Header::new(*algorithm) };
        encode(&header, &claims, &read(key.to_pem().as_bytes()).ok()?).ok()
    });
    signed.with_context(|| {
        format!(
            "cannot sign with {}, {}; convert it to PKCS #8 with `openssl pkcs8 -topk8 -nocrypt -in OLD -out NEW`",
            args.key.display(),
            key.kind()
        )
    })
}

/// Signs with a shared secret from a key set: the one that `--kid` names, or the first.
fn with_key_set(args: &TokenArgs, text: &str, claims: &Map<String, Value>) -> Result<String> {
    let path = args.key.display();
    // The parser's error may quote the secret.
    let Ok(set) = serde_json::from_str::<JwkSet>(text) else { bail!("{path} is not a key set (JWKS)") };

    let is_wanted = |name: &Option<String>| args.kid.is_none() || *name == args.kid;
    let secret = set.keys.iter().find_map(|jwk| match &jwk.algorithm {
        AlgorithmParameters::OctetKey(key) if is_wanted(&jwk.common.key_id) => {
            Some((&jwk.common, &key.value))
        }
        _ => None,
    });
    let Some((key, value)) = secret else { bail!("{path} has no matching shared secret (`kty` is `oct`)") };
    let Ok(secret) = URL_SAFE_NO_PAD.decode(value) else {
        bail!("the shared secret in {path} is not base64url")
    };

    let algorithm = key.key_algorithm.and_then(|algorithm| algorithm.to_string().parse().ok());
    let header = Header { kid: key.key_id.clone(), ..Header::new(algorithm.unwrap_or(Algorithm::HS256)) };
    let signed = EncodingKey::from_secret(&secret).and_then(|key| encode(&header, claims, &key));
    signed.with_context(|| format!("cannot sign with the shared secret in {path}"))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use dunlin::{App, ClientConfig, ConnectError, Uid};
    use dunlin_jwt::{Algorithm, JwtAuth};
    use serde_json::json;

    use super::*;
    use crate::cli::{Cli, Command, Tool};

    /// Connects with a token, and returns the user ID.
    async fn connect(jwt: &JwtAuth, line: &[&str]) -> Result<String, ConnectError> {
        let Command::Tool(Tool::Token(args)) = Cli::try_parse_from(line).unwrap().command else { panic!() };
        let app = App::for_tests().validate(jwt.validator());
        let app = app.route("Who.am_i", |Uid(uid): Uid| async move { Ok(uid.to_string()) });
        let user = json!({ "token": token(&args).unwrap() });
        let client = app.connect_with(ClientConfig { user, ..ClientConfig::default() }).await?;
        Ok(client.request::<String>("Who.am_i", ()).await.unwrap())
    }

    #[test]
    fn a_token_is_dated_to_the_millisecond() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "pond".repeat(8)).unwrap();
        let line = ["dunlin", "token", "ann", "--key", file.path().to_str().unwrap()];
        let Command::Tool(Tool::Token(args)) = Cli::try_parse_from(line).unwrap().command else { panic!() };

        let before = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        let signed = token(&args).unwrap();

        let payload = URL_SAFE_NO_PAD.decode(signed.split('.').nth(1).unwrap()).unwrap();
        let claims: Value = serde_json::from_slice(&payload).unwrap();
        let issued = claims["iat"].as_f64().unwrap();
        assert!(issued > before - 0.001, "{issued} precedes {before}");
    }

    #[tokio::test]
    async fn a_token_is_valid_for_a_server_with_the_public_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
        for (kind, algorithm) in [
            (&rcgen::PKCS_ECDSA_P256_SHA256, Algorithm::Es256),
            (&rcgen::PKCS_ECDSA_P384_SHA384, Algorithm::Es384),
            (&rcgen::PKCS_ED25519, Algorithm::EdDsa),
        ] {
            let pair = rcgen::KeyPair::generate_for(kind).unwrap();
            std::fs::write(path("login.key"), pair.serialize_pem()).unwrap();
            std::fs::write(path("login.pem"), pair.public_key_pem()).unwrap();
            let jwt = JwtAuth::builder(path("login.pem")).algorithms([algorithm]).audience("game").build();
            let (jwt, key) = (jwt.unwrap(), path("login.key"));
            let line = ["dunlin", "token", "ann", "--key", &key, "--claim", "aud=game"];
            assert_eq!(connect(&jwt, &line).await.unwrap(), "ann", "{algorithm:?}");
            assert!(connect(&jwt, &line[..5]).await.is_err(), "without an audience");
        }
    }

    #[tokio::test]
    async fn a_token_is_valid_for_a_server_with_the_same_shared_secret() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json").to_str().unwrap().to_owned();
        let key = |name: &str, secret: &str| json!({ "kty": "oct", "kid": name, "k": secret.repeat(43) });
        std::fs::write(&path, json!({ "keys": [key("old", "A"), key("new", "E")] }).to_string()).unwrap();
        let jwt = JwtAuth::builder(&path).algorithms([Algorithm::Hs256]).build().unwrap();
        for kid in [&[][..], &["--kid", "new"]] {
            let line = [&["dunlin", "token", "ann", "--key", &path], kid].concat();
            assert_eq!(connect(&jwt, &line).await.unwrap(), "ann");
        }
    }

    #[tokio::test]
    async fn a_token_is_valid_for_a_server_with_the_same_secret_in_plain_text() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (path, secret) = (file.path().to_str().unwrap(), "pond".repeat(8));
        for text in [secret.clone(), format!("\u{feff}# Logins\r\nJWT_SECRET=\"{secret}\"\r\n")] {
            std::fs::write(path, text).unwrap();
            let jwt = JwtAuth::builder(path).algorithms([Algorithm::Hs256]).build().unwrap();
            assert_eq!(connect(&jwt, &["dunlin", "token", "ann", "--key", path]).await.unwrap(), "ann");
        }
    }
}
