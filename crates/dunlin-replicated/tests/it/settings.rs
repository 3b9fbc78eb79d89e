//! TLS, and settings that are rejected.

use std::fs;
use std::path::Path;
use std::time::Duration;

use dunlin_replicated::{Builder, Group, Health};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::site::{Journal, Site, failure, lines, start, wait_status, write};

/// Writes a new CA, and a certificate from it.
fn write_certificates(dir: &Path) {
    let mut authority = CertificateParams::new([]).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate =
        CertificateParams::new(["journal".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();

    fs::create_dir(dir).unwrap();
    fs::write(dir.join("ca.pem"), authority.pem()).unwrap();
    fs::write(dir.join("cert.pem"), certificate.pem()).unwrap();
    fs::write(dir.join("key.pem"), key.serialize_pem()).unwrap();
}

fn with_tls(builder: Builder<Journal>, dir: &Path) -> Builder<Journal> {
    builder.tls_files(dir.join("ca.pem"), dir.join("cert.pem"), dir.join("key.pem"), "journal")
}

#[tokio::test]
async fn members_with_tls_form_a_group_that_another_authority_cannot_join() {
    let mut site = Site::new(2);
    site.urls.values_mut().for_each(|url| *url = url.replace("http:", "https:"));
    let (own, foreign) = (site.dir(8), site.dir(9));
    write_certificates(&own);
    write_certificates(&foreign);
    let first = start(with_tls(site.bare(1), &own)).await;

    let outsider = start(with_tls(site.bare(2), &foreign)).await;
    let is_explained =
        |reason: &str| reason.contains("cannot ask member 1") && reason.contains("certificate");
    wait_status(
        &outsider,
        |status| matches!(&status.health, Health::Waiting(reason) if is_explained(reason)),
    )
    .await;
    outsider.stop().await;

    let second = start(with_tls(site.bare(2), &own)).await;
    write(&first, "a").await;
    assert_eq!(lines(&second).await, ["a"]);
}

#[tokio::test]
async fn a_member_does_not_start_with_a_certificate_that_the_others_would_reject() {
    let mut site = Site::new(2);
    site.urls.values_mut().for_each(|url| *url = url.replace("http:", "https:"));
    let (own, foreign) = (site.dir(8), site.dir(9));
    write_certificates(&own);
    write_certificates(&foreign);

    for (authority, name, expected) in
        [(&own, "other", "not valid for name"), (&foreign, "journal", "invalid peer certificate")]
    {
        let builder =
            site.bare(1).tls_files(authority.join("ca.pem"), own.join("cert.pem"), own.join("key.pem"), name);
        let cause = failure::<Journal>(builder).await;
        assert!(cause.contains("cert.pem for server authentication") && cause.contains(expected), "{cause}");
    }
}

#[tokio::test]
async fn a_wrong_setting_is_named_before_the_directory_is_created() {
    let site = Site::new(3);
    let url = |id: u64| site.urls[&id].clone();
    let taken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let rows: [(Builder<Journal>, &str); 8] = [
        (site.bare(1), "choose `tls_files` or `tls`, or `plain_text`"),
        (with_tls(site.bare(1), &site.dir(8)), "ca.pem"),
        (Group::builder(0, &url(1), site.dir(1)).plain_text(), "member IDs start at 1"),
        (Group::builder(1, "10.0.0.1:7001", site.dir(1)).plain_text(), "invalid URL of member 1"),
        (site.builder(1).founders([(1, url(2))]), "but the founders list it at"),
        (site.builder(1).founders([(1, url(1)), (2, url(1))]), "the founders 1 and 2 have the same URL"),
        (site.builder(1).tick(Duration::ZERO), "the tick must be at least 1ms"),
        (site.builder(1).listen(taken.local_addr().unwrap()), "cannot listen on 127.0.0.1:"),
    ];

    for (builder, expected) in rows {
        let cause = failure(builder).await;
        assert!(cause.starts_with("cannot start member ") && cause.contains(expected), "{cause}");
    }
    assert!(!site.dir(1).exists());
}
