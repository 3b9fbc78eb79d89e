//! Tests of each client with the server for many requests at once.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;

use super::clients::{Client, Dunlin, Hyper, HyperUtil, Session};
use super::server::WaveServer;
use super::{CertificateFiles, Protocol, Target};

/// Starts a server, with TLS if there is a certificate. Returns its target.
async fn serve(protocol: Protocol, files: Option<&CertificateFiles>, conns_max: usize) -> Target {
    let server = WaveServer::new(protocol, files, Duration::from_millis(1)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let scheme = if files.is_some() { "https" } else { "http" };
    let target = format!("{scheme}://{}/", listener.local_addr().unwrap()).parse().unwrap();
    tokio::spawn(server.run(listener));
    Target { target, ca: files.map(|files| files.cert.clone()), protocol, conns_max }
}

/// Certificate and key in a directory of this test.
fn certificate(test: &str) -> CertificateFiles {
    let folder = std::env::temp_dir().join(format!("dunlin-bench-{}-{test}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let files = CertificateFiles { cert: folder.join("cert.pem"), key: folder.join("key.pem") };
    files.make().unwrap();
    files
}

async fn responses(client: impl Client) -> usize {
    let body = client.session().await.unwrap().get().await.unwrap();
    std::str::from_utf8(&body).unwrap().parse().unwrap()
}

#[cfg(target_os = "linux")]
async fn small_wave(client: impl Client) -> crate::report::Report {
    use super::wave;
    use crate::kernel::Meter;

    wave::run(client, Meter::new(std::process::id()), wave::WavePlan { requests: 100 }).await.unwrap()
}

#[tokio::test]
async fn every_client_gets_its_response_with_and_without_tls() {
    let files = certificate("answers");
    for (protocol, files) in
        [(Protocol::H1, None), (Protocol::H1, Some(&files)), (Protocol::H2, Some(&files))]
    {
        let target = serve(protocol, files, 0).await;
        assert_eq!(responses(Dunlin::new(&target).unwrap()).await, 1, "{protocol:?}");
        assert_eq!(responses(Arc::new(Hyper::new(&target).unwrap())).await, 2, "{protocol:?}");
        assert_eq!(responses(HyperUtil::new(&target).unwrap()).await, 3, "{protocol:?}");
        #[cfg(feature = "reqwest")]
        assert_eq!(responses(super::clients::Reqwest::new(&target).unwrap()).await, 4, "{protocol:?}");
    }
    std::fs::remove_dir_all(files.cert.parent().unwrap()).unwrap();
}

// Processor time is read from `/proc`, which only Linux has.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_wave_of_ours_opens_the_connections_that_it_may_and_no_other() {
    let target = serve(Protocol::H1, None, 4).await;
    let report = small_wave(Dunlin::new(&target).unwrap()).await;
    assert_eq!((report.connections, report.lost, report.wrong), (Some(4), Some(0), Some(0)));
    let target = serve(Protocol::H1, None, 4).await;
    let report = small_wave(HyperUtil::new(&target).unwrap()).await;
    assert_eq!((report.ops, report.lost, report.wrong), (Some(100), Some(0), Some(0)));
}
