//! URLs and certificates that a node must accept if and only if `psql` does.

use dunlin_files::chain;
use dunlin_postgres::Postgres;

use super::server::{Server, Way};

async fn expect(server: &Server, url: &str, connects: bool) {
    assert_eq!(server.accepts_psql(url), connects, "psql: {url}");
    let outcome = match Postgres::new(url) {
        Ok(store) => store.prepare(true).await.map_err(|error| chain(&error)),
        Err(error) => Err(chain(&error)),
    };
    assert_eq!(outcome.is_ok(), connects, "{url}: {outcome:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn all_forms_of_a_url_reach_the_server() {
    let server = Server::new(Way::Direct);
    let (url, port, socket) = (server.url(), server.port(), server.socket());
    let unused = dunlin_test_ports::reserve().unwrap().port();
    let passwords = server.write("passwords", &format!("127.0.0.1:{port}:*:dunlin:hunter2\n"));
    for (url, connects) in [
        (format!("{url}?target_session_attrs=primary&port={port}&ssl_min_protocol_version=TLSv1.3"), true),
        (format!("postgres://dunlin@/app?host={socket}&port={port}&sslmode=require"), true),
        (format!("postgres://dunlin:hunter2@/app?host=127.0.0.1,127.0.0.1&port={unused},{port}"), true),
        (format!("host=127.0.0.1 port={port} dbname=app user=dunlin password='hunter2'"), true),
        (format!("postgres://dunlin@127.0.0.1:{port}/app?passfile={passwords}"), true),
        (format!("{url}?gssencmode=require"), false),
        // The server asks for the password in plain text.
        (format!("{url}?require_auth=scram-sha-256"), false),
    ] {
        expect(&server, &url, connects).await;
    }
}

/// Most servers got their certificates from these commands, which add no extensions.
#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn certificates_of_plain_openssl_commands_are_checked() {
    let mut server = Server::new(Way::Direct);
    let openssl = |arguments: &str| server.tool("openssl", &arguments.split(' ').collect::<Vec<_>>());
    openssl("genpkey -algorithm RSA -out server.key");
    openssl("genpkey -algorithm RSA -out root.key");
    openssl("genpkey -algorithm RSA -out other.key");
    openssl("req -x509 -key root.key -subj /CN=root -out root.crt");
    openssl("req -x509 -key other.key -subj /CN=root -out other.crt");
    openssl("req -x509 -key server.key -subj /CN=db.test -out self.crt");
    openssl("req -new -key server.key -subj /CN=db.test -out server.csr");
    openssl("x509 -req -in server.csr -CA root.crt -CAkey root.key -out signed.crt");
    // Recent versions of OpenSSL reject a negative lifetime, so this one is valid for the current second.
    openssl("x509 -req -in server.csr -CA root.crt -CAkey root.key -days 0 -out expired.crt");
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let (folder, port) = (server.socket(), server.port());
    for (own, root, version) in [
        ("signed", "root", "1.2"),
        ("signed", "root", "1.3"),
        ("self", "self", "1.3"),
        ("expired", "root", "1.3"),
    ] {
        server.start(&[
            "ssl=on".to_owned(),
            format!("ssl_cert_file={folder}/{own}.crt"),
            format!("ssl_key_file={folder}/server.key"),
            format!("ssl_max_protocol_version=TLSv{version}"),
        ]);
        let is_valid = own != "expired";
        for (host, checks, connects) in [
            ("db.test", "require".to_owned(), true),
            ("db.test", "require&ssl_min_protocol_version=TLSv1.3".to_owned(), version == "1.3"),
            ("db.test", format!("verify-full&sslrootcert={folder}/{root}.crt"), is_valid),
            ("other.test", format!("verify-ca&sslrootcert={folder}/{root}.crt"), is_valid),
            ("other.test", format!("verify-full&sslrootcert={folder}/{root}.crt"), false),
            ("db.test", format!("verify-ca&sslrootcert={folder}/other.crt"), false),
            ("db.test", "verify-full".to_owned(), false),
        ] {
            let url =
                format!("postgres://dunlin:hunter2@{host}:{port}/app?hostaddr=127.0.0.1&sslmode={checks}");
            expect(&server, &url, connects).await;
        }
    }
    server.start(&[
        "ssl=on".to_owned(),
        format!("ssl_cert_file={folder}/signed.crt"),
        format!("ssl_key_file={folder}/server.key"),
    ]);
    for (root, connects) in [("root", true), ("other", false)] {
        let of_prisma = Postgres::new(&format!("{}?sslcert={folder}/{root}.crt", server.url())).unwrap();
        assert_eq!(of_prisma.prepare(true).await.is_ok(), connects, "{root}");
    }
}
