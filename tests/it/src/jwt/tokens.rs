//! Tests of valid and invalid tokens with one key.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{ClientConfig, LocalClient, LocalEnd, Logins};
use dunlin_jwt::{Algorithm, Builder, JwtAuth, Refused};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Signer, app, claims, connect, in_secs};

/// A temporary folder with the public key of a signer.
struct Folder(tempfile::TempDir);

impl Folder {
    fn of(signer: &Signer) -> Self {
        let folder = tempfile::tempdir().unwrap();
        signer.publish(folder.path());
        Self(folder)
    }

    fn jwt(&self) -> Builder {
        JwtAuth::builder(self.0.path()).issuer("login").audience("game")
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }
}

fn with(claim: &str, value: impl Into<Value>) -> Value {
    let mut claims = claims();
    claims[claim] = value.into();
    claims
}

fn without(claim: &str) -> Value {
    let mut claims = claims();
    claims.as_object_mut().unwrap().remove(claim);
    claims
}

#[tokio::test]
async fn a_valid_token_binds_its_user_and_passes_on_its_claims_with_each_type_of_key() {
    for signer in [Signer::ec("k1"), Signer::ed("k1"), Signer::rsa("k1")] {
        let folder = Folder::of(&signer);
        let app = app(&folder.jwt().build().unwrap());
        assert_eq!(connect(&app, json!({ "token": signer.sign(&claims()) })).await, Ok("ann".to_owned()));
        let token = signer.sign(&with("sub", 17));
        assert_eq!(connect(&app, json!({ "token": token })).await, Ok("17".to_owned()));
    }
}

#[tokio::test]
async fn each_reason_to_reject_a_token_has_its_own_message() {
    let (signer, other) = (Signer::ec("k1"), Signer::ec("k1"));
    let unknown = Signer { name: "k2", ..Signer::ec("k2") };
    let folder = Folder::of(&signer);
    let app = app(&folder.jwt().build().unwrap());
    let good = signer.sign(&claims());
    let (head, _) = good.rsplit_once('.').unwrap();
    let cases = [
        (signer.sign(&with("exp", in_secs(-60))), "the token has expired"),
        (signer.sign(&without("exp")), "the token lacks the claim `exp`"),
        (signer.sign(&with("nbf", in_secs(60))), "the token is not valid yet"),
        (signer.sign(&with("aud", "shop")), "the token is for another audience"),
        (signer.sign(&without("aud")), "the token lacks the claim `aud`"),
        (signer.sign(&with("iss", "evil")), "the token is from another issuer"),
        (signer.sign(&without("iss")), "the token lacks the claim `iss`"),
        (signer.sign(&without("sub")), "the token lacks the claim `sub`"),
        (signer.sign(&with("sub", "")), "the token lacks the claim `sub`"),
        (signer.sign(&with("sub", json!({ "name": "ann" }))), "the token is invalid"),
        (other.sign(&claims()), "the token is invalid"),
        (unknown.sign(&claims()), "the token is signed with an unknown key"),
        (format!("{head}."), "the token is invalid"),
        (format!("{good}x"), "the token is invalid"),
        ("no token".to_owned(), "the token is invalid"),
        ("x".repeat(40_000), "the token is invalid: it exceeds the limit of 16384 bytes"),
        (String::new(), "log in first: there is no token"),
    ];
    for (token, words) in cases {
        let rejected = connect(&app, json!({ "token": token })).await.unwrap_err();
        assert_eq!(rejected, (401, words.to_owned()), "{token}");
    }
    for user in [Value::Null, json!({}), json!({ "token": 5 }), json!("token")] {
        let rejected = connect(&app, user).await.unwrap_err();
        assert_eq!(rejected, (401, "log in first: there is no token".to_owned()));
    }
}

#[tokio::test]
async fn a_token_does_not_choose_the_algorithm_of_its_verification() {
    let rsa = Signer::rsa("k1");
    let folder = Folder::of(&rsa);
    let header = |algorithm| Header { kid: Some("k1".to_owned()), ..Header::new(algorithm) };
    // Signed with the public key as the shared secret.
    let public = EncodingKey::from_secret(rsa.public_pem.as_bytes()).unwrap();
    let confused = jsonwebtoken::encode(&header(jsonwebtoken::Algorithm::HS256), &claims(), &public).unwrap();
    let (_, rest) =
        rsa.sign(&claims()).split_once('.').map(|(head, rest)| (head.to_owned(), rest.to_owned())).unwrap();
    let (body, signature) = rest.split_once('.').unwrap();
    // `{"alg":"none","typ":"JWT","kid":"k1"}` and the same with a capital letter.
    let none = [
        "eyJhbGciOiJub25lIiwidHlwIjoiSldUIiwia2lkIjoiazEifQ",
        "eyJhbGciOiJOb25lIiwidHlwIjoiSldUIiwia2lkIjoiazEifQ",
    ];
    for algorithms in [vec![Algorithm::Rs256], vec![Algorithm::Rs256, Algorithm::Hs256]] {
        let app = app(&folder.jwt().algorithms(algorithms).build().unwrap());
        let rejected = connect(&app, json!({ "token": confused })).await.unwrap_err();
        assert_eq!(rejected, (401, "the token is signed with an algorithm that is not accepted".to_owned()));
        for header in none {
            for signature in ["", signature] {
                let token = format!("{header}.{body}.{signature}");
                assert_eq!(connect(&app, json!({ "token": token })).await.unwrap_err().0, 401, "{token}");
            }
        }
        assert!(connect(&app, json!({ "token": rsa.sign(&claims()) })).await.is_ok());
    }
    // A valid signature with an algorithm that is not accepted.
    let app = app(&folder.jwt().algorithms([Algorithm::Ps256]).build().unwrap());
    let rejected = connect(&app, json!({ "token": rsa.sign(&claims()) })).await.unwrap_err();
    assert_eq!(rejected, (401, "the token is signed with an algorithm that is not accepted".to_owned()));
}

#[tokio::test]
async fn a_token_with_critical_extensions_is_rejected() {
    let signer = Signer::ec("k1");
    let folder = Folder::of(&signer);
    let app = app(&folder.jwt().build().unwrap());
    let mut header = signer.header();
    header.crit = Some(vec!["http://example.invalid/UNDEFINED".to_owned()]);
    let token = signer.sign_with(&header, &claims());
    let rejected = connect(&app, json!({ "token": token })).await.unwrap_err();
    assert_eq!(rejected, (401, "the token is invalid".to_owned()));
}

#[tokio::test]
async fn a_token_with_an_audience_is_rejected_by_a_server_that_has_none() {
    let signer = Signer::ec("k1");
    let folder = Folder::of(&signer);
    let jwt = JwtAuth::from_file(folder.file("k1.pem")).unwrap();
    let rejected = connect(&app(&jwt), json!({ "token": signer.sign(&claims()) })).await.unwrap_err();
    assert_eq!(rejected, (401, "the token is for another audience".to_owned()));
    let token = signer.sign(&without("aud"));
    assert_eq!(connect(&app(&jwt), json!({ "token": token })).await, Ok("ann".to_owned()));
}

#[tokio::test]
async fn the_path_of_the_token_and_the_claim_of_the_uid_can_be_configured() {
    let signer = Signer::ec("k1");
    let folder = Folder::of(&signer);
    let app = app(&folder.jwt().token_at("login.jwt").uid_claim("player").build().unwrap());
    let token = signer.sign(&with("player", "bob"));
    assert_eq!(connect(&app, json!({ "login": { "jwt": token } })).await, Ok("bob".to_owned()));
    let rejected = connect(&app, json!({ "token": token })).await.unwrap_err();
    assert_eq!(rejected.1, Refused::Missing.to_string());
}

#[test]
fn no_log_contains_a_token_or_a_key() {
    let log = Arc::new(Mutex::new(Vec::new()));
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_writer(move || Page(writer.clone()))
        .finish();
    // With a single subscriber, `tracing` turns a log statement off for all threads if another thread is the
    // first to reach it.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let (good, bad) = tracing::subscriber::with_default(subscriber, || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let signer = Signer::ec("k1");
            let folder = Folder::of(&signer);
            let jwt = folder.jwt().build().unwrap();
            let (app, good) = (app(&jwt), signer.sign(&claims()));
            let bad = signer.sign(&with("exp", in_secs(-60)));
            connect(&app, json!({ "token": good })).await.unwrap();
            let rejected = connect(&app, json!({ "token": bad })).await.unwrap_err();
            tracing::info!(?jwt, refused = ?rejected, "said");
            (good, bad)
        })
    });
    let log = String::from_utf8(log.lock().unwrap().clone()).unwrap();
    assert!(log.contains("said") && log.contains("dunlin"), "{log}");
    for token in [good, bad] {
        for part in token.split('.') {
            assert!(!log.contains(part), "{log}");
        }
    }
    assert!(!log.contains("BEGIN") && !log.contains("\"ann\""), "{log}");
}

struct Page(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Page {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "measures: runs alone"]
async fn a_session_ends_with_its_token_and_lasts_longer_with_a_new_one() {
    let signer = Signer::ec("k1");
    let folder = Folder::of(&signer);
    let app = app(&folder.jwt().build().unwrap()).logins(Logins::newest_wins());
    let user = |name: &str, exp: Value| {
        let claims = json!({ "sub": name, "exp": exp, "iss": "login", "aud": "game", "level": 7 });
        json!({ "token": signer.sign(&claims) })
    };
    let connect =
        async |user| app.connect_with(ClientConfig { user, ..ClientConfig::default() }).await.unwrap();
    // The latest times that a token can have.
    let (far, farthest) =
        (connect(user("far", json!(4e18))).await, connect(user("farthest", json!(u64::MAX))).await);
    let begin = Instant::now();
    let until = async |client: &LocalClient| {
        assert_eq!(client.closed().await, LocalEnd::Kicked { reason: "the login has expired".into() });
        begin.elapsed().as_secs()
    };
    let (ann, bob) =
        (connect(user("ann", in_secs(60).into())).await, connect(user("bob", in_secs(60).into())).await);
    bob.request::<Value>("$login.refresh", json!({ "user": user("bob", in_secs(600).into()) }))
        .await
        .unwrap();
    assert!((68..=71).contains(&until(&ann).await), "with the leeway of 10 s");
    assert!((608..=611).contains(&until(&bob).await));
    for client in [far, farthest] {
        client.request::<(String, u64)>("Who.am_i", ()).await.unwrap();
    }
}

#[tokio::test]
async fn a_token_needs_each_required_claim_with_one_of_its_values() {
    let (folder, signer) = (tempfile::tempdir().unwrap(), Signer::ed("k1"));
    signer.publish(folder.path());
    let builder = JwtAuth::builder(folder.path()).audience("game").claim("level", ["7"]);
    for (name, value, is_accepted) in [
        ("client_id", json!("web"), true),
        ("client_id", json!("other web"), false),
        ("client_id", json!("Web"), false),
        ("groups", json!(["other", "web"]), true),
        ("groups", json!([]), false),
        ("scope", json!("other web"), true),
        ("scope", json!("webs"), false),
        ("email_verified", json!(true), true),
        ("email_verified", json!(false), false),
    ] {
        let app = app(&builder.clone().claim(name, ["web", "true"]).build().unwrap());
        let mut claims = claims();
        let lacking = connect(&app, json!({ "token": signer.sign(&claims) })).await;
        assert_eq!(lacking, Err((401, format!("the token lacks the claim `{name}`"))));
        claims[name] = value;
        let rejection = (401, format!("the token's `{name}` claim has a value that is not accepted"));
        let rejected = connect(&app, json!({ "token": signer.sign(&claims) })).await.err();
        assert_eq!(rejected, (!is_accepted).then_some(rejection), "{claims}");
    }
}

#[tokio::test]
async fn half_an_emoji_in_a_claim_does_not_lock_its_user_out() {
    let signer = Signer::ec("k1");
    let folder = Folder::of(&signer);
    let app = app(&folder.jwt().build().unwrap());
    let claims = with("user", json!({ "name": "HALF" })).to_string().replace("HALF", r"a\ud83d");
    let claims = serde_json::value::RawValue::from_string(claims).unwrap();
    let token = jsonwebtoken::encode(&signer.header(), &claims, &signer.key).unwrap();
    assert_eq!(connect(&app, json!({ "token": token })).await, Ok("ann".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_its_token_unless_the_builder_keeps_it() {
    let signer = Signer::ec("k1");
    let folder = Folder::of(&signer);
    let outlives_token = async |builder: Builder| {
        let app = app(&builder.build().unwrap());
        let user = json!({ "token": signer.sign(&claims()) });
        let client = app.connect_with(ClientConfig { user, ..ClientConfig::default() }).await.unwrap();
        tokio::time::timeout(Duration::from_secs(300), client.closed()).await.is_err()
    };

    assert!(!outlives_token(folder.jwt()).await);
    assert!(outlives_token(folder.jwt().keeps_sessions()).await);
}

#[tokio::test(start_paused = true)]
async fn token_from_before_a_recheck_is_rejected_without_replacing_the_newer_session() {
    let signer = Signer::ec("key");
    let keys = tempfile::tempdir().unwrap();
    signer.publish(keys.path());
    let app = app(&JwtAuth::builder(keys.path()).build().unwrap()).logins(Logins::newest_wins());
    let issued_in = |secs| json!({ "token": signer.sign(&json!({ "sub": "ann", "iat": in_secs(secs), "exp": in_secs(600) })) });
    let old = issued_in(-60);

    app.local().await.unwrap().users().recheck("ann").await.unwrap();
    let phone =
        app.connect_with(ClientConfig { user: issued_in(10), ..ClientConfig::default() }).await.unwrap();

    assert_eq!(connect(&app, old.clone()).await.unwrap_err().0, 503);
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(connect(&app, old).await.unwrap_err().0, 401);
    phone.request::<Value>("Who.am_i", ()).await.unwrap();
}
