//! Tests of keys at a URL, with an issuer that rotates its keys, hangs and fails.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dunlin::{App, HandshakeRequest};
use dunlin_jwt::{JwtAuth, KeyError};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_rustls::rustls::ServerConfig;

use super::issuer::Issuer;
use super::{Signer, app, claims, connect};

/// The key set of Ed25519 signers, with entries that this server cannot use.
fn key_set(signers: &[&Signer]) -> String {
    let jwk = |signer: &&Signer| {
        let point = jsonwebtoken::DecodingKey::from_ed_pem(signer.public_pem.as_bytes()).unwrap();
        let x = URL_SAFE_NO_PAD.encode(point.try_get_as_bytes().unwrap());
        json!({ "kty": "OKP", "crv": "Ed25519", "kid": signer.header().kid, "x": x })
    };
    let unusable = [json!({ "kty": "AKP", "alg": "ML-DSA-44", "kid": "later" }), json!({ "kid": 5 })];
    json!({ "keys": signers.iter().map(jwk).chain(unusable).collect::<Vec<Value>>() }).to_string()
}

fn auth(url: &str) -> JwtAuth {
    JwtAuth::builder(url).issuer("login").audience("game").build().unwrap()
}

/// The response code for a token from this signer.
async fn code(app: &App, signer: &Signer) -> u16 {
    connect(app, json!({ "token": signer.sign(&claims()) })).await.map_or_else(|(code, _)| code, |_| 200)
}

/// Whether the current keys verify this signer's token. Doesn't trigger a fetch.
fn knows(jwt: &JwtAuth, signer: &Signer) -> bool {
    let handshake = json!({ "user": { "token": signer.sign(&claims()) } }).to_string();
    jwt.verify(&HandshakeRequest::parse(handshake.as_bytes()).unwrap()).is_ok()
}

async fn until(mut is_so: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(20), async {
        while !is_so() {
            sleep(Duration::from_millis(2)).await;
        }
    });
    assert!(waited.await.is_ok());
}

/// Pauses the clock to let time pass. It runs otherwise, since a paused clock doesn't wait for sockets.
async fn pass(secs: u64) {
    tokio::time::pause();
    sleep(Duration::from_secs(secs)).await;
    tokio::time::resume();
}

/// Advances time in one jump, so that a fetch that becomes due gets its full timeout.
async fn jump(secs: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(secs)).await;
    tokio::time::resume();
    sleep(Duration::from_millis(2)).await;
}

/// The log of this thread.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn record() -> (Self, impl Sized) {
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
        // With a single subscriber, `tracing` turns a log statement off for all threads if another thread is
        // the first to reach it.
        let second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
        (log, (second, tracing::subscriber::set_default(subscriber.finish())))
    }

    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn logins_with_a_new_key_share_one_fetch_and_the_withdrawn_key_is_rejected() {
    let (issuer, old, new) = (Issuer::start(None).await, Signer::ed("old"), Signer::ed("new"));
    issuer.respond("200 OK", &key_set(&[&old]));
    let app = app(&auth(&issuer.url()));
    assert_eq!(code(&app, &old).await, 200, "the first login waits for the keys");
    assert_eq!(issuer.requests(), ["GET /keys/@app?code=hunter2 HTTP/1.1"]);
    jump(11).await;
    issuer.hang();
    let (codes, ()) = tokio::join!(join_all((0..20).map(|_| code(&app, &new))), async {
        issuer.wait_for_requests(2).await;
        assert_eq!(code(&app, &old).await, 200, "a known key does not wait");
        issuer.respond("200 OK", &key_set(&[&new]));
    });
    assert_eq!((codes, issuer.requests().len()), (vec![200; 20], 2));
    jump(11).await;
    assert_eq!(code(&app, &old).await, 401);
}

#[tokio::test]
async fn unknown_keys_cause_one_fetch_in_ten_seconds_and_are_final_only_after_one() {
    let (issuer, known, unknown) = (Issuer::start(None).await, Signer::ed("known"), Signer::ed("unknown"));
    issuer.respond("200 OK", &key_set(&[&known]));
    let app = app(&auth(&issuer.url()));
    assert_eq!(code(&app, &known).await, 200);
    for fetches in 2..4 {
        jump(11).await;
        assert_eq!(code(&app, &Signer::ed("known")).await, 401, "a wrong signature causes no fetch");
        assert_eq!(code(&app, &unknown).await, 401);
        assert_eq!(join_all((0..10).map(|_| code(&app, &unknown))).await, [503; 10]);
        assert_eq!(issuer.requests().len(), fetches);
    }
}

#[tokio::test]
async fn keys_are_fetched_again_after_their_max_age_within_bounds() {
    for (headers, secs) in [
        ("", 600),
        ("\r\nCache-Control: public, Max-Age=1500, must-revalidate\r\nAge: 300", 1200),
        ("\r\ncache-control: max-age=15, stale-while-revalidate=900", 60),
        ("\r\ncache-control: max-age=900\r\ncache-control: no-store", 60),
        ("\r\ncache-control: max-age=86400", 3600),
    ] {
        let (issuer, old, new) = (Issuer::start(None).await, Signer::ed("old"), Signer::ed("new"));
        issuer.respond(&format!("200 OK{headers}"), &key_set(&[&old]));
        let jwt = auth(&issuer.url());
        until(|| knows(&jwt, &old)).await;
        issuer.respond("200 OK", &key_set(&[&new]));
        pass(secs - 30).await;
        assert_eq!(issuer.requests().len(), 1, "{headers}");
        jump(31).await;
        until(|| knows(&jwt, &new)).await;
        assert!(!knows(&jwt, &old));
    }
}

#[tokio::test]
async fn a_failed_fetch_keeps_the_last_keys_and_logs_its_cause() {
    let (log, _guard) = Log::record();
    let (issuer, old, new) = (Issuer::start(None).await, Signer::ed("old"), Signer::ed("new"));
    let (keys, long) = (key_set(&[&new]), " ".repeat(1 << 20));
    for (status, body, cause) in [
        ("500 Internal Server Error", &*keys, "returned status 500"),
        ("302 Found\r\nlocation: /other", "", "redirects are not followed"),
        ("200 OK", "<html>Under maintenance</html>", "found HTML"),
        ("200 OK", "Under maintenance", "no keys in JSON or PEM"),
        ("200 OK", r#"{"keys":[]}"#, "found an empty key set"),
        ("200 OK", r#"{"issuer":"a","jwks_uri":"b"}"#, "use the URL in its field `jwks_uri`"),
        ("200 OK", &*format!("{keys}{long}"), "exceeds 1048576 bytes"),
        ("nonsense", "", "the request failed"),
    ] {
        issuer.respond("200 OK", &key_set(&[&old]));
        let app = app(&auth(&issuer.url()));
        assert_eq!(code(&app, &old).await, 200);
        issuer.respond(status, body);
        jump(11).await;
        assert_eq!((code(&app, &new).await, code(&app, &old).await), (503, 200), "{cause}");
        let is_about = |line: &str| line.contains("the cached keys stay in use") && line.contains(cause);
        assert!(log.text().lines().any(is_about), "{cause}: {}", log.text());
    }
    assert!(log.text().contains("/keys/@app") && !log.text().contains("hunter2"), "{}", log.text());
}

#[tokio::test]
async fn cached_keys_expire_after_a_day_of_failed_fetches() {
    let (issuer, signer) = (Issuer::start(None).await, Signer::ed("k1"));
    issuer.respond("200 OK", &key_set(&[&signer]));
    let jwt = auth(&issuer.url());
    until(|| knows(&jwt, &signer)).await;
    issuer.respond("500 Internal Server Error", "");
    pass(23 * 60 * 60).await;
    assert!(knows(&jwt, &signer));
    pass(62 * 60).await;
    assert_eq!(code(&app(&jwt), &signer).await, 503);
}

#[tokio::test]
async fn while_the_issuer_hangs_at_the_start_logins_get_503_and_the_keys_are_fetched_when_it_is_back() {
    let (log, _guard) = Log::record();
    let (issuer, signer) = (Issuer::start(None).await, Signer::ed("k1"));
    let jwt = auth(&issuer.url());
    let app = app(&jwt);
    let (rejected, ()) = tokio::join!(code(&app, &signer), async {
        issuer.wait_for_requests(1).await;
        jump(5).await;
    });
    assert_eq!(rejected, 503);
    assert_eq!(connect(&app, json!({ "token": "nonsense" })).await.unwrap_err().0, 401);
    assert!(
        log.text().contains("rejected with code 503") && log.text().contains("within 5s"),
        "{}",
        log.text()
    );
    issuer.respond("200 OK", &key_set(&[&signer]));
    jump(1).await;
    until(|| knows(&jwt, &signer)).await;
    assert_eq!(code(&app, &signer).await, 200);
}

#[tokio::test]
async fn certificates_by_key_id_are_fetched_over_tls_only_from_a_trusted_server() {
    let server = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = server.signing_key.serialize_der().try_into().unwrap();
    let provider = Arc::new(dunlin_files::crypto_provider());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![server.cert.der().clone()], key).unwrap();
    let issuer = Issuer::start(Some(config)).await;
    // As Firebase publishes its keys.
    let rsa = rcgen::KeyPair::from_pem(include_str!("testdata/rsa-test-only.pem")).unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&rsa).unwrap();
    issuer.respond("200 OK", &json!({ "k1": certificate.pem() }).to_string());
    let (url, signer) = (format!("https://127.0.0.1:{}/", issuer.port), Signer::rsa("k1"));
    assert_eq!(code(&app(&auth(&url)), &signer).await, 503);
    let authority = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&authority, server.cert.pem()).unwrap();
    let jwt =
        JwtAuth::builder(&url).issuer("login").authority(authority.path()).audience("game").build().unwrap();
    assert_eq!(code(&app(&jwt), &signer).await, 200);
}

#[test]
fn plain_http_is_for_this_machine_unless_allowed_and_errors_do_not_show_the_url() {
    for url in ["https://login.example/a@b", "HTTPS://login.example", "http://localhost:1/", "http://[::1]/"]
    {
        assert!(JwtAuth::builder(url).issuer("login").check().is_ok(), "{url}");
    }
    for (url, fault) in [
        ("http://10.0.0.1/?key=hunter2", "allow_plain_http"),
        ("http://localhost.example/", "allow_plain_http"),
        ("https://ann:hunter2@login.example/", "a user or password"),
        ("https://ann:hunter2/x@login.example/", "malformed"),
        ("https://login.example:99999/", "malformed"),
        ("ftp://login.example/hunter2", "must begin with https://"),
    ] {
        let builder = JwtAuth::builder(url);
        let shown = format!("{0} {0:?} {builder:?}", builder.check().unwrap_err());
        assert!(shown.contains(fault) && !shown.contains("hunter2"), "{url}: {shown}");
    }
    assert!(JwtAuth::builder("http://10.0.0.1/").issuer("login").allow_plain_http().check().is_ok());
    assert!(matches!(
        JwtAuth::builder("http://127.0.0.1:1/").issuer("login").build(),
        Err(KeyError::NoRuntime)
    ));
}

#[test]
fn a_key_url_needs_an_issuer() {
    let builder = JwtAuth::builder("http://127.0.0.1:1/").audience("game");
    assert!(matches!(builder.check(), Err(KeyError::NoIssuer)));
    assert!(matches!(builder.build(), Err(KeyError::NoIssuer)));
}
