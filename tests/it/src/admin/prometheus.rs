//! The metrics of calls, certificates, clients and groups, as Prometheus and the page receive them.

use super::*;

#[tokio::test]
async fn the_page_shows_the_same_metrics_as_prometheus_gets() {
    let port = Port::new(loopback()).await;
    let node = gate("counted").await;
    port.admin.watch("counted", &node);
    let client = client(&node).await;
    for _ in 0..7 {
        client.request_raw("Echo.ping", "hi").await.unwrap();
    }
    for made_up in 0..50 {
        client.request_raw(&format!("Made.up{made_up}"), "hi").await.unwrap_err();
    }
    let of = [("node", "counted")];
    let state = port.until(|state| metric(state, "dunlin_sessions", &of) == Some(1.0)).await;
    let route = [("node", "counted"), ("route", "Echo.ping"), ("outcome", "ok")];
    assert_eq!(metric(&state, "dunlin_calls_total", &route), Some(7.0));
    assert_eq!(metric(&state, "dunlin_unknown_routes_total", &of), Some(50.0));
    assert_eq!(metric(&state, "dunlin_call_seconds_count", &route[..2]), Some(7.0));
    let text = port.get("/metrics").await.1;
    assert!(
        text.contains("dunlin_calls_total{node=\"counted\",route=\"Echo.ping\",outcome=\"ok\"} 7"),
        "{text}"
    );
    assert!(!text.contains("Made."), "clients cannot add labels");
    let names = |prefix: &str| -> BTreeSet<&str> {
        text.lines().filter_map(|line| line.strip_prefix(prefix)?.split(' ').next()).collect()
    };
    assert_eq!(names("# TYPE "), names("# HELP "), "every metric has a description");
    assert!(text.contains("dunlin_build_info{version="), "{text}");
}

#[tokio::test]
async fn the_expiry_of_a_certificate_is_reported_and_changes_when_a_renewed_one_is_used() {
    let folder = tempfile::tempdir().unwrap();
    let files = TlsFiles::new(folder.path().join("gate.pem"), folder.path().join("gate.key"));
    let renew = |year: i32| {
        let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        std::fs::write(&files.certificate, params.self_signed(&key).unwrap().pem()).unwrap();
        std::fs::write(&files.key, key.serialize_pem()).unwrap();
        u64::try_from(params.not_after.unix_timestamp()).unwrap()
    };
    let port = Port::new(loopback()).await;
    let first = renew(2040);
    let app = App::for_tests().listen(dunlin::Listen::tls("127.0.0.1:0", files.clone()));
    let node = Arc::new(app.start().await.unwrap());
    port.admin.watch("certified", &node);
    let end = async || {
        let state = port.state().await;
        let is_it = |node: &&Value| node["name"] == "certified";
        let node = state["nodes"].as_array().unwrap().iter().find(is_it).unwrap().clone();
        let [certificate] = &node["status"]["certificates"].as_array().unwrap()[..] else { panic!("{node}") };
        assert_eq!(certificate["use"], "clients");
        certificate["expires_at"].as_u64().unwrap()
    };
    assert_eq!(end().await, first);
    let second = renew(2041);
    assert_eq!(end().await, first, "it is not used yet");
    node.reload_tls().unwrap();
    assert_eq!(end().await, second);
    let metrics = port.get("/metrics").await.1;
    let line = metrics.lines().find(|line| line.starts_with("dunlin_certificate_expiry_timestamp_seconds{"));
    assert!(line.unwrap().ends_with(&format!(" {second}")), "{line:?}");
    node.stop().await;
}

/// A registry whose connections use a certificate.
#[derive(Debug)]
struct Certified(MemoryRegistry, UsedCertificate);

impl Registry for Certified {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        self.0.execute(operation)
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        self.0.range(range, limit, consistency)
    }

    fn watch(&self, range: KeyRange, from_revision: u64) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        self.0.watch(range, from_revision)
    }

    fn certificates(&self) -> Vec<UsedCertificate> {
        vec![self.1.clone()]
    }
}

#[tokio::test]
async fn the_expiry_of_a_certificate_of_the_registry_is_reported() {
    let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let path = std::path::Path::new("etcd.pem");
    let certificate = UsedCertificate::of_chain("etcd", path, &[issued.cert.der().clone()]).unwrap();
    let config = ClusterConfig::new("registered", "127.0.0.1:0")
        .registry(Certified(MemoryRegistry::new(), certificate));
    let node = Arc::new(App::for_tests().listen("127.0.0.1:0").cluster(config).start().await.unwrap());
    let port = Port::new(loopback()).await;
    port.admin.watch("registered", &node);
    let metrics = port.get("/metrics").await.1;
    let series =
        r#"dunlin_certificate_expiry_timestamp_seconds{node="registered",use="etcd",path="etcd.pem"}"#;
    assert!(metrics.contains(series), "{metrics}");
    node.stop().await;
}

#[tokio::test]
async fn metrics_have_the_connected_clients_of_each_version() {
    let port = Port::new(loopback()).await;
    let node = gate("versioned").await;
    port.admin.watch("versioned", &node);
    let clients = |state: &Value| metric(state, "dunlin_clients", &[("node", "versioned"), ("api", "v1")]);
    let builder = Client::builder(&format!("ws://{}", node.addrs()[0])).api("v1");
    let client = builder.connect().await.unwrap();
    port.until(|state| clients(state) == Some(1.0)).await;
    let labels = [("node", "versioned"), ("protocol", "native")];
    port.until(|state| metric(state, "dunlin_protocol_clients", &labels) == Some(1.0)).await;
    client.close().await;
    port.until(|state| clients(state) == Some(0.0)).await;
    node.stop().await;
}

#[tokio::test]
async fn metrics_have_the_ranks_of_the_largest_groups_and_the_page_has_their_names() {
    let port = Port::new(loopback()).await;
    let node = gate("grouped").await;
    port.admin.watch("grouped", &node);
    let clients = [client(&node).await, client(&node).await, client(&node).await];
    for (client, hall) in clients.iter().zip(["large", "small", "large"]) {
        client.request::<_, Value>("Hall.enter", &hall).await.unwrap();
    }
    let members = |state: &Value, place: &str| {
        metric(state, "dunlin_group_members", &[("node", "grouped"), ("place", place)])
    };
    let state =
        port.until(|state| members(state, "1") == Some(2.0) && members(state, "2") == Some(1.0)).await;
    let of_node = |node: &&Value| node["name"] == "grouped";
    let shown = state["nodes"].as_array().unwrap().iter().find(of_node).unwrap()["status"]["groups"].clone();
    assert_eq!(shown, json!([{ "name": "large", "members": 2 }, { "name": "small", "members": 1 }]));
    let text = port.get("/metrics").await.1;
    let mut series = text.lines().filter(|line| !line.starts_with('#'));
    assert!(
        series.all(|line| !line.contains("large") && !line.contains("small")),
        "labels contain no group names"
    );
    drop(clients);
    port.until(|state| members(state, "1") == Some(0.0) && members(state, "2") == Some(0.0)).await;
}
