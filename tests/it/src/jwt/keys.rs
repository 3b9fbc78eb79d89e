//! Tests of keys in files: key sets, folders and changes at run time.

use std::fs;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dunlin::App;
use dunlin_jwt::{Algorithm, JwtAuth, KeyError};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};

use super::{Signer, app, claims, connect};

/// Connects until the token is accepted or rejected as expected, since changed files are read at most once a
/// second.
async fn eventually(app: &App, token: &str, is_accepted: bool) {
    let waited = tokio::time::timeout(Duration::from_secs(20), async {
        while connect(app, json!({ "token": token })).await.is_ok() != is_accepted {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    assert!(waited.await.is_ok(), "never {is_accepted}");
}

#[tokio::test]
async fn during_a_rotation_of_keys_tokens_of_both_are_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (Signer::ec("2025"), Signer::ed("2026"));
    old.publish(folder.path());
    let jwt = JwtAuth::builder(folder.path()).audience("game").build().unwrap();
    let app = app(&jwt);
    let (by_old, by_new) = (old.sign(&claims()), new.sign(&claims()));
    assert!(connect(&app, json!({ "token": by_old })).await.is_ok());
    assert!(connect(&app, json!({ "token": by_new })).await.is_err());
    new.publish(folder.path());
    eventually(&app, &by_new, true).await;
    assert!(connect(&app, json!({ "token": by_old })).await.is_ok(), "both are accepted");
    fs::write(folder.path().join("2027.pem"), "no key").unwrap();
    assert!(matches!(jwt.reload(), Err(KeyError::NoKey { .. })));
    eventually(&app, &by_new, false).await;
    let (code, _) = connect(&app, json!({ "token": by_old })).await.unwrap_err();
    assert_eq!(code, 503, "the same change may have revoked a key");
    fs::remove_file(folder.path().join("2027.pem")).unwrap();
    fs::remove_file(folder.path().join("2025.pem")).unwrap();
    eventually(&app, &by_new, true).await;
    assert_eq!(connect(&app, json!({ "token": by_old })).await.unwrap_err().0, 401);
}

#[tokio::test]
async fn a_key_set_is_used_by_key_ids_and_purpose_and_secrets_only_if_configured() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.json");
    // The secret is 32 bytes in base64url.
    let secret = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8";
    let oct = |name: &str| json!({ "kty": "oct", "kid": name, "k": secret });
    let mut encryption = oct("enc");
    encryption["use"] = "enc".into();
    let mut pinned = oct("pinned");
    pinned["alg"] = "HS512".into();
    let set =
        json!({ "keys": [oct("sig"), encryption, pinned, { "kty": "oct", "kid": "short", "k": "AAEC" }] });
    fs::write(&file, set.to_string()).unwrap();
    let error = JwtAuth::from_file(&file).unwrap_err();
    assert!(error.to_string().contains("are for HS256, HS384, HS512, and none"), "{error}");
    let jwt = JwtAuth::builder(&file).algorithms([Algorithm::Hs256]).audience("game").build().unwrap();
    let app = app(&jwt);
    let sign = |name: &str, secret: &[u8]| {
        let header = Header { kid: Some(name.to_owned()), ..Header::new(jsonwebtoken::Algorithm::HS256) };
        jsonwebtoken::encode(&header, &claims(), &EncodingKey::from_secret(secret).unwrap()).unwrap()
    };
    let secret: Vec<u8> = (0..32).collect();
    assert!(connect(&app, json!({ "token": sign("sig", &secret) })).await.is_ok());
    for name in ["enc", "pinned"] {
        let rejected = connect(&app, json!({ "token": sign(name, &secret) })).await.unwrap_err();
        assert_eq!(rejected.1, "the token is signed with an unknown key", "{name}");
    }
    assert!(
        connect(&app, json!({ "token": sign("short", &[0, 1, 2]) })).await.is_err(),
        "the secret is too short"
    );
}

#[test]
fn errors_of_files_without_keys_have_their_path_but_not_their_content() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("k.pem");
    let check = |error: KeyError| {
        let message = format!("{error} {error:?}");
        assert!(
            message.contains(&*folder.path().to_string_lossy()) && !message.contains("hunter2"),
            "{message}"
        );
    };
    check(JwtAuth::from_file(&path).unwrap_err());
    check(JwtAuth::from_file(folder.path()).unwrap_err());
    for text in
        ["hunter2", "-----BEGIN PUBLIC KEY-----\nhunter2\n-----END PUBLIC KEY-----\n", "{\"keys\":[]}"]
    {
        fs::write(&path, text).unwrap();
        check(JwtAuth::from_file(&path).unwrap_err());
    }
    fs::write(&path, Value::from("x".repeat(2 << 20)).to_string()).unwrap();
    let error = JwtAuth::from_file(&path).unwrap_err();
    assert!(matches!(error, KeyError::TooLong { .. }), "{error}");
}

#[tokio::test]
async fn each_of_several_keys_in_one_file_is_used() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("k1.pem");
    let signers = [Signer::ec("k1"), Signer::ec("k1"), Signer::ed("k1")];
    let joined: String = signers.iter().map(|signer| signer.public_pem.trim_end()).collect();
    fs::write(&file, format!("\u{feff}{joined}")).unwrap();
    for path in [&*file, folder.path()] {
        let app = app(&JwtAuth::builder(path).audience("game").build().unwrap());
        for signer in &signers {
            assert_eq!(connect(&app, json!({ "token": signer.sign(&claims()) })).await, Ok("ann".to_owned()));
        }
        let rejected = connect(&app, json!({ "token": Signer::ec("k1").sign(&claims()) })).await.unwrap_err();
        assert_eq!(rejected, (401, "the token is invalid".to_owned()));
    }
}

#[tokio::test]
async fn keys_are_read_in_each_form_that_issuers_publish() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.json");
    let signer = Signer::ed("k1");
    let point = jsonwebtoken::DecodingKey::from_ed_pem(signer.public_pem.as_bytes()).unwrap();
    let x = URL_SAFE_NO_PAD.encode(point.try_get_as_bytes().unwrap());
    // RFC 9864 names the algorithm after the curve.
    let jwk = json!({ "kty": "OKP", "crv": "Ed25519", "alg": "Ed25519", "kid": "k1", "x": x });
    for keys in [json!({ "keys": [jwk] }), jwk, json!({ "k1": signer.public_pem })] {
        fs::write(&file, format!("\u{feff}// Of the login server.\r\n{keys}")).unwrap();
        let app = app(&JwtAuth::builder(&file).audience("game").build().unwrap());
        assert!(connect(&app, json!({ "token": signer.sign(&claims()) })).await.is_ok(), "{keys}");
    }
}

#[test]
fn errors_describe_content_that_is_not_a_public_key() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys");
    let message = |text: &str| {
        fs::write(&path, text).unwrap();
        JwtAuth::from_file(&path).map(drop).unwrap_err().to_string()
    };
    let rsa = message(include_str!("testdata/rsa-test-only.pem"));
    assert!(rsa.ends_with("found a private key"), "{rsa}");
    assert!(message("{\n\"keys\": [],\n}").contains("syntax error in line 3"));
    assert!(message("{\"keys\": 5}").ends_with("found a malformed key set"));
    assert!(message(r#"{"keys": [{"kty": "rsa"}]}"#).contains("`kty` is not RSA"));
    assert!(message(r#"{"keys": [{"kty": "RSA", "n": "+", "e": "AQAB"}]}"#).contains("not base64url"));
    assert!(
        message(r#"{"kty": "RSA", "n": "AQAB", "e": "AQAB", "alg": "rs256"}"#).contains("`alg` or `crv`")
    );
    assert!(message("// Keys.\n{\n,}").contains("syntax error in line 3"));
    assert!(message("[]").contains("neither a key set"));
    let p384 = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    assert!(message(&p384.public_key_pem()).contains("are for ES384, and none"));
}

#[tokio::test]
async fn a_line_of_text_is_a_shared_secret_only_if_no_other_algorithm_is_accepted() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let secret = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456=";
    let header = Header { kid: Some("any".to_owned()), ..Header::new(jsonwebtoken::Algorithm::HS256) };
    let token =
        jsonwebtoken::encode(&header, &claims(), &EncodingKey::from_secret(secret.as_bytes()).unwrap())
            .unwrap();
    let build = |text: &str, algorithms: &[Algorithm]| {
        fs::write(&file, text).unwrap();
        JwtAuth::builder(file.path()).algorithms(algorithms.iter().copied()).audience("game").build()
    };
    for form in ["{}", "\u{feff}{}\r\n", "# Of the project.\n\n {} \n", "export JWT_SECRET=\"{}\"\n"] {
        let app = app(&build(&form.replace("{}", secret), &[Algorithm::Hs256]).unwrap());
        assert_eq!(connect(&app, json!({ "token": token })).await, Ok("ann".to_owned()), "{form}");
    }
    let error = build(secret, &[Algorithm::Hs256, Algorithm::Rs256]).unwrap_err().to_string();
    assert!(error.ends_with("set `algorithms` to HS256 alone") && !error.contains(secret), "{error}");
    assert!(matches!(build("hunter2", &[Algorithm::Hs256]), Err(KeyError::SecretTooShort { .. })));
    let public = Signer::ed("k1").public_pem;
    for text in [public.replace('\n', ""), public, format!("{secret}\n{secret}")] {
        assert!(build(&text, &[Algorithm::Hs256]).is_err(), "{text}");
    }
}

#[test]
fn an_env_file_has_its_secret_in_jwt_secret_even_beside_other_keys() {
    let secret = "0123456789abcdef0123456789abcdef";
    let pem = Signer::ed("k1").public_pem;
    for form in [
        "JWT_SECRET=\"{}\" #note".to_owned(),
        "PORT=8000\r\nJWT_SECRET=old\r\nexport JWT_SECRET={} # production\r\n".to_owned(),
        format!("JWT_SECRET={{}}\nFIREBASE_PRIVATE_KEY=\"{pem}\""),
    ] {
        let read = dunlin_jwt::plain_secret(".env".as_ref(), &form.replace("{}", secret));
        assert_eq!(read.unwrap().as_deref(), Some(secret), "{form}");
    }
}

#[test]
fn text_that_others_can_know_is_no_secret() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let reference = "op://Production/my-web-app/jwt/credential";
    let pem = Signer::ed("k1").public_pem.replace('\n', "");
    for (text, cause) in [
        (format!("JWT_SECRET=\"{reference}\""), "a reference"),
        ("APP_TITLE=The best little shop in the whole world".to_owned(), "doesn't set JWT_SECRET"),
        ("JWT_SECRET= # generate one with: openssl rand -hex 32".to_owned(), "shorter than 32 bytes"),
        ("JWT_SECRET=changeme# generate one with: openssl rand -hex 32".to_owned(), "which part of line 1"),
        (format!("JWT_SECRET='{pem}'"), "found a key in PEM"),
    ] {
        fs::write(&file, &text).unwrap();
        let error = JwtAuth::builder(file.path()).algorithms([Algorithm::Hs256]).build().unwrap_err();
        assert!(dunlin_files::chain(&error).contains(cause), "{text}: {error:?}");
    }
    let error = JwtAuth::with_secret(reference).build().unwrap_err();
    assert!(dunlin_files::chain(&error).contains("a reference"), "{error:?}");
}

#[test]
fn names_are_those_of_rfc_7518_and_none_is_unknown() {
    assert_eq!("ES256".parse(), Ok(Algorithm::Es256));
    assert_eq!("EdDSA".parse(), Ok(Algorithm::EdDsa));
    for wrong in ["none", "es256", "", "HS1"] {
        assert!(wrong.parse::<Algorithm>().is_err(), "{wrong}");
    }
}
