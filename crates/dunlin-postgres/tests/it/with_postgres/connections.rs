//! Logins, TLS, and statements that are abandoned.

use dunlin::RoomStore as _;
use dunlin_files::chain;
use dunlin_postgres::Postgres;
use futures_util::future::join_all;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ECDSA_P384_SHA384};

use super::server::{Server, Way};
use super::support::eventually;

/// The error that would prevent a node from starting.
async fn rejection(url: &str) -> Option<String> {
    let error = Postgres::new(url).unwrap().prepare(true).await.err()?;
    assert!(!error.is_retryable(), "{error:?}");
    Some(chain(&error))
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Writes the certificate of a new authority, and returns its path.
fn authority(server: &Server, name: &str) -> (Issuer<'static, KeyPair>, String) {
    let (mut params, key) = (named(name), KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let path = server.write(&format!("{name}.pem"), &params.self_signed(&key).unwrap().pem());
    (Issuer::new(params, key), path)
}

/// Writes a certificate with its key, and returns its path.
fn certificate(server: &Server, issuer: &Issuer<'_, KeyPair>, name: &str) -> String {
    let key = KeyPair::generate().unwrap();
    server.write(
        &format!("{name}.pem"),
        &(named(name).signed_by(&key, issuer).unwrap().pem() + &key.serialize_pem()),
    )
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn each_sslmode_checks_what_it_promises_and_wrong_logins_are_not_retried() {
    let mut server = Server::new(Way::Direct);
    let url = server.url();
    assert!(
        rejection(&format!("{url}?sslmode=require")).await.unwrap().contains("server does not support TLS")
    );
    assert!(rejection(&format!("{url}x")).await.unwrap().contains("database \"appx\" does not exist"));
    let wrong = rejection(&url.replace("hunter2", "hunter3")).await.unwrap();
    assert!(wrong.contains("password authentication failed") && !wrong.contains("hunter"), "{wrong}");

    let ((issuer, ours), (_, foreign)) = (authority(&server, "ours"), authority(&server, "foreign"));
    let (own, client) = (certificate(&server, &issuer, "db.test"), certificate(&server, &issuer, "postgres"));
    let rules = "local all all trust\nhostssl all postgres 127.0.0.1/32 cert\nhostssl all all 127.0.0.1/32 scram-sha-256\n";
    let rules = server.write("hba", rules);
    let files =
        [("hba_file", &rules), ("ssl_cert_file", &own), ("ssl_key_file", &own), ("ssl_ca_file", &ours)];
    let settings: Vec<_> =
        files.iter().map(|(name, path)| format!("{name}={path}")).chain(["ssl=on".to_owned()]).collect();
    server.start(&settings);
    let by_name = url.replace("127.0.0.1", "db.test") + "?hostaddr=127.0.0.1";
    for (url, expected) in [
        (url.clone(), None),
        (format!("{url}?sslmode=require&channel_binding=require"), None),
        (format!("{url}?sslmode=verify-ca&sslrootcert={ours}"), None),
        (format!("{by_name}&sslmode=verify-full&sslrootcert={ours}"), None),
        (format!("{url}?user=postgres&sslcert={client}&sslkey={client}"), None),
        (format!("{url}?user=postgres"), Some("requires a valid client certificate")),
        (format!("{url}?sslmode=disable"), Some("no encryption")),
        (format!("{url}?sslmode=verify-full&sslrootcert={ours}"), Some("not valid for name")),
        (format!("{url}?sslmode=require&sslrootcert={foreign}"), Some("UnknownIssuer")),
        (format!("{by_name}&sslmode=verify-full"), Some("UnknownIssuer")),
    ] {
        match (rejection(&url).await, expected) {
            (None, None) => {}
            (Some(error), Some(expected)) if error.contains(expected) => {}
            (error, _) => panic!("{url}: {error:?}"),
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn abandoned_statements_leave_no_process_on_the_server_and_a_node_has_eight_connections() {
    let server = Server::new(Way::Direct);
    let (store, admin) = (server.store().await, server.connect("postgres").await);
    let processes = async |condition: &str, count_max: i64| {
        let statement = format!(
            "SELECT FROM pg_stat_activity WHERE application_name = 'dunlin' AND {condition} HAVING count(*) <= $1"
        );
        eventually(async || admin.query_one(&statement, &[&count_max]).await).await;
    };
    let locker = server.connect("postgres").await;
    locker.batch_execute("BEGIN; LOCK dunlin.rooms").await.unwrap();
    let calls = async || join_all((0..30).map(|_| store.contains("Table", "pond"))).await;
    assert!(calls().await.iter().all(Result::is_err));
    processes("wait_event_type = 'Lock'", 0).await;
    locker.batch_execute("COMMIT").await.unwrap();
    assert!(calls().await.iter().all(Result::is_ok));
    processes("true", 8).await;
    drop(store);
    processes("true", 0).await;
}
