//! Uses certificates from `dunlin certs` in a node, a gate, and the commands that connect to them.

use std::path::Path;
use std::process::{Command, Output};

use dunlin::{App, ClusterConfig, Listen, Node, Raw, TlsConfig, TlsFiles, VoterConfig};

/// Runs the command on another thread, since the node needs this one.
async fn dunlin(args: Vec<String>, env: Vec<(&'static str, String)>) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_dunlin"));
    command.args(args).env_clear().envs(env);
    tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn stdout(output: &Output) -> &str {
    std::str::from_utf8(&output.stdout).unwrap()
}

/// Starts a single-node cluster with TLS for nodes and clients.
async fn node(dir: &Path) -> (Node, String) {
    let file = |name: &str| dir.join(name);
    let addr = dunlin_test_ports::reserve().unwrap().to_string();
    let url = format!("https://{addr}");
    let cluster = ClusterConfig::new("alone", addr)
        .voters([(1, url.as_str())])
        .voter(VoterConfig::new(1, file("voter")))
        .tls(TlsConfig::new(file("ca.pem"), file("node.pem"), file("node.key")));
    let listen = Listen::tls("127.0.0.1:0", TlsFiles::new(file("gate.pem"), file("gate.key")));
    let app = App::for_tests().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
    (app.cluster(cluster).listen(listen).start().await.unwrap(), url)
}

#[tokio::test]
async fn commands_with_these_certificates_can_connect_to_a_node_with_them() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let made = dunlin(vec!["certs".to_owned(), path("")], Vec::new()).await;
    assert!(stdout(&made).contains("[cluster.tls]"), "{made:?}");
    let (node, url) = node(dir.path()).await;

    let mut members = words(&format!("members --json --at {url}"));
    for (flag, file) in
        [("--tls-authority", "ca.pem"), ("--tls-certificate", "node.pem"), ("--tls-key", "node.key")]
    {
        members.extend([flag.to_owned(), path(file)]);
    }
    let listed = dunlin(members, Vec::new()).await;
    assert!(stdout(&listed).contains("\"role\":\"leader\""), "{listed:?}");

    let env = vec![
        ("DUNLIN_AT", url.clone()),
        ("DUNLIN_TLS_AUTHORITY", path("ca.pem")),
        ("DUNLIN_TLS_CERTIFICATE", path("node.pem")),
        ("DUNLIN_TLS_KEY", path("node.key")),
    ];
    dunlin(words("kv put motd hello"), env.clone()).await;
    assert_eq!(stdout(&dunlin(words("kv get motd"), env).await), "hello\n");

    let mut request =
        words(&format!("client wss://localhost:{} request Echo.ping 7", node.addrs()[0].port()));
    let untrusting = dunlin(request.clone(), Vec::new()).await;
    assert_eq!((untrusting.status.code(), stdout(&untrusting)), (Some(5), ""));
    request.extend(["--tls-authority".to_owned(), path("ca.pem")]);
    assert_eq!(stdout(&dunlin(request, Vec::new()).await), "7\n");
    node.stop().await;
}

#[tokio::test]
async fn a_client_with_the_wrong_scheme_suggests_the_right_one() {
    let dir = tempfile::tempdir().unwrap();
    dunlin(vec!["certs".to_owned(), dir.path().display().to_string()], Vec::new()).await;
    let (secure, _) = node(dir.path()).await;
    let plain = App::for_tests().listen("127.0.0.1:0").start().await.unwrap();
    for (scheme, server, hint) in [
        ("ws", &secure, "connect with wss:// or tls://"),
        ("tcp", &secure, "connect with wss:// or tls://"),
        ("wss", &secure, "--tls-authority"),
        ("wss", &plain, "connect with ws:// or tcp://"),
    ] {
        let line = format!("client {scheme}://{} request Echo.ping --timeout 30s", server.addrs()[0]);
        let output = dunlin(words(&line), Vec::new()).await;
        assert!(String::from_utf8_lossy(&output.stderr).contains(hint), "{line}: {output:?}");
        assert_eq!(output.status.code(), Some(5));
    }
    plain.stop().await;
    secure.stop().await;
}
