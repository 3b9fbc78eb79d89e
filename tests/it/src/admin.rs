//! Tests of the admin port over real sockets: access, state, metrics and actions.

mod drain;
mod prometheus;
mod readiness;
mod rooms;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use dunlin::internal::UsedCertificate;
use dunlin::service::MeterLayer;
use dunlin::{App, ClusterConfig, Groups, Node, Raw, Session, TestCluster, Timing, TlsFiles};
use dunlin_admin::{Admin, AdminConfig, AdminError, ProbeError, Token};
use dunlin_channels::{Body, ChannelRules, Channels, Item, WithChannels as _};
use dunlin_client::Client;
use dunlin_http::{RequestBody, Transport};
use dunlin_registry::store::{Answered, KeyRange, Operation, RangeAnswer};
use dunlin_registry::{Consistency, MemoryRegistry, Registry, RegistryError, Watch};
use futures_util::future::BoxFuture;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

/// The timeout for any wait, allowing for a busy machine.
const PATIENCE: Duration = Duration::from_secs(20);

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// An admin port and its client.
struct Port {
    admin: Admin,
    transport: Transport,
    token: Option<&'static str>,
}

impl Port {
    async fn new(config: AdminConfig) -> Self {
        let admin = Admin::start(config).await.unwrap();
        Self { admin, transport: Transport::builder().build(), token: None }
    }

    async fn ask(&self, method: &str, path: &str, headers: &[(&str, &str)], body: Value) -> (u16, String) {
        let mut request =
            http::Request::builder().method(method).uri(format!("http://{}{path}", self.admin.addr()));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if let Some(token) = self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let body = if body.is_null() { RequestBody::empty() } else { RequestBody::from(body.to_string()) };
        let response = self.transport.round_trip(request.body(body).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    async fn get(&self, path: &str) -> (u16, String) {
        self.ask("GET", path, &[], Value::Null).await
    }

    async fn act(&self, action: &str, about: Value) -> (u16, String) {
        let headers = [("content-type", "application/json"), ("x-dunlin-change", "1")];
        self.ask("POST", &format!("/admin/api/do/{action}"), &headers, about).await
    }

    async fn state(&self) -> Value {
        serde_json::from_str(&self.get("/admin/api/state").await.1).unwrap()
    }

    /// Waits until the state satisfies a condition, and returns it.
    async fn until(&self, condition: impl Fn(&Value) -> bool) -> Value {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        loop {
            let state = tokio::time::timeout(PATIENCE, self.state()).await.unwrap();
            if condition(&state) {
                return state;
            }
            assert!(tokio::time::Instant::now() < deadline, "{}\n{}", state["nodes"], state["events"]);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

fn loopback() -> AdminConfig {
    AdminConfig::new("127.0.0.1:0")
}

async fn gate(name: &str) -> Arc<Node> {
    let app = App::for_tests()
        .layer(MeterLayer::new(name))
        .route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })
        .route("Login.as", |session: Session, dunlin::Msg(uid): dunlin::Msg<String>| async move {
            session.bind(uid).await?;
            Ok(())
        })
        .route(
            "Hall.enter",
            |session: Session, groups: Groups, dunlin::Msg(hall): dunlin::Msg<String>| async move {
                Ok(groups.group(&hall).add(&session)?)
            },
        )
        .listen("127.0.0.1:0");
    Arc::new(app.start().await.unwrap())
}

async fn client(node: &Node) -> Client {
    Client::connect(&format!("ws://{}", node.addrs()[0])).await.unwrap()
}

fn metric(state: &Value, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
    let is_it = |sample: &&Value| {
        sample["name"] == name && labels.iter().all(|(key, value)| sample["labels"][*key] == *value)
    };
    state["metrics"].as_array()?.iter().find(is_it)?["value"].as_f64()
}

#[tokio::test]
async fn an_address_other_than_loopback_needs_a_token() {
    let error = Admin::start(AdminConfig::new("0.0.0.0:0")).await.unwrap_err();
    assert!(matches!(error, AdminError::Open { .. }), "{error}");
    let admin = Admin::start(AdminConfig::new("0.0.0.0:0").token(Token::new(TOKEN).unwrap())).await.unwrap();
    admin.stop().await;
}

#[tokio::test]
async fn all_requests_except_the_page_and_health_checks_need_the_token() {
    let mut port = Port::new(loopback().token(Token::new(TOKEN).unwrap())).await;
    let guarded =
        ["/metrics", "/admin/api/state", "/admin/api/here", "/admin/api/events", "/admin/api/sessions"];
    for path in guarded {
        assert_eq!(port.get(path).await.0, 401, "{path}");
    }
    assert_eq!(port.act("drain", json!({ "node": "a" })).await.0, 401);
    for path in ["/healthz", "/admin/", "/admin/admin.js"] {
        assert_eq!(port.get(path).await.0, 200, "{path}");
    }
    port.token = Some(TOKEN);
    for path in ["/metrics", "/admin/api/state"] {
        assert_eq!(port.get(path).await.0, 200, "{path}");
    }
}

#[tokio::test]
async fn the_redirects_to_the_page_keep_a_proxy_prefix() {
    let port = Port::new(loopback()).await;
    for path in ["/", "/admin"] {
        let request = http::Request::get(format!("http://{}{path}", port.admin.addr()));
        let response = port.transport.round_trip(request.body(RequestBody::empty()).unwrap()).await.unwrap();

        assert_eq!(response.status().as_u16(), 303, "{path}");
        assert_eq!(response.headers()["location"], "./admin/", "{path}");
    }
}

#[tokio::test]
async fn with_tls_plain_text_is_rejected_and_a_renewed_certificate_is_used() {
    let folder = tempfile::tempdir().unwrap();
    let (certificate, key) = (folder.path().join("admin.pem"), folder.path().join("admin.key"));
    let renew = || {
        let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        std::fs::write(&certificate, issued.cert.pem()).unwrap();
        std::fs::write(&key, issued.signing_key.serialize_pem()).unwrap();
        issued.cert.der().clone()
    };
    let first = renew();
    let admin = Admin::start(loopback().tls(TlsFiles::new(&certificate, &key))).await.unwrap();
    let url = format!("https://localhost:{}/healthz", admin.addr().port());
    let ask = async |trusted: &rustls_pki_types::CertificateDer<'static>, url: &str| {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(trusted.clone()).unwrap();
        let provider = Arc::new(dunlin_files::crypto_provider());
        let versions =
            rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = versions.unwrap().with_root_certificates(roots).with_no_client_auth();
        let transport = Transport::builder().tls(Arc::new(config)).build();
        let request = http::Request::get(url).body(RequestBody::empty()).unwrap();
        transport.round_trip(request).await.map(|response| response.status().as_u16())
    };
    assert_eq!(ask(&first, &url).await.unwrap(), 200);
    assert!(ask(&first, &url.replace("https", "http")).await.is_err(), "plain text is refused");
    let second = renew();
    assert!(ask(&first, &url).await.is_err(), "the old certificate is not used any more");
    assert_eq!(ask(&second, &url).await.unwrap(), 200);
    let config = AdminConfig::new(admin.addr().to_string()).tls(TlsFiles::new(&certificate, &key));
    assert!(matches!(config.probe(PATIENCE).await, Err(ProbeError::NotReady { .. })));
    admin.stop().await;
}

#[tokio::test]
async fn pages_of_other_origins_can_neither_read_nor_change_anything() {
    let port = Port::new(loopback()).await;
    let elsewhere = [("host", "evil.example:7070")];
    assert_eq!(port.ask("GET", "/admin/api/state", &elsewhere, Value::Null).await.0, 403);
    let simple = [("content-type", "text/plain")];
    assert_eq!(port.ask("POST", "/admin/api/do/drain", &simple, json!({})).await.0, 403);
    assert_eq!(port.get("/admin/api/do/drain").await.0, 405, "a GET changes nothing");
}

#[tokio::test]
async fn a_node_is_ready_only_while_its_shards_respond() {
    let port = Port::new(loopback()).await;
    assert_eq!(port.get("/healthz").await.0, 200);
    assert_eq!(
        port.get("/readyz").await,
        (503, "the node is still starting; its log shows what it is waiting for\n".to_owned())
    );
    let node = gate("ready").await;
    port.admin.watch("ready", &node);
    // A check fails if a shard takes more than a second to respond.
    let ready = async {
        while port.get("/readyz").await != (200, "ready\n".to_owned()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, ready).await.unwrap();
    node.stop().await;
    assert_eq!(port.get("/readyz").await, (503, "the node is stopping\n".to_owned()));
}

#[tokio::test]
async fn another_process_can_probe_the_port_with_its_configuration() {
    let port = Port::new(loopback()).await;
    let config = AdminConfig::new(port.admin.addr().to_string());
    let error = config.probe(PATIENCE).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "not ready: the node is still starting; its log shows what it is waiting for"
    );
    let node = gate("probed-once").await;
    port.admin.watch("probed-once", &node);
    // A check fails if a shard takes more than a second to respond.
    let ready = async {
        while let Err(error) = config.probe(PATIENCE).await {
            assert!(matches!(error, ProbeError::NotReady { .. }), "{error}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, ready).await.unwrap();
    node.stop().await;
    port.admin.stop().await;
    assert!(matches!(config.probe(PATIENCE).await, Err(ProbeError::NoResponse { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures: runs alone"]
async fn concurrent_readiness_checks_of_starting_nodes_give_no_wrong_reason() {
    let port = Arc::new(Port::new(loopback()).await);
    let is_over = Arc::new(AtomicBool::new(false));
    let probe = |_| {
        let (port, is_over) = (port.clone(), is_over.clone());
        tokio::spawn(async move {
            let mut reasons = BTreeSet::new();
            while !is_over.load(Ordering::Relaxed) {
                reasons.insert(port.get("/readyz").await.1);
            }
            reasons
        })
    };
    let probes: Vec<_> = (0..4).map(probe).collect();
    for _ in 0..40 {
        let node = gate("probed").await;
        port.admin.watch("probed", &node);
        node.echo(PATIENCE).await.unwrap();
    }
    is_over.store(true, Ordering::Relaxed);
    for probe in probes {
        let reasons = probe.await.unwrap();
        let is_true = |reason: &String| {
            [
                "ready\n",
                "the node is still starting; its log shows what it is waiting for\n",
                "the node is stopping\n",
            ]
            .contains(&&**reason)
        };
        assert!(reasons.iter().all(is_true), "{reasons:?}");
    }
}

/// Cluster timeouts long enough that no node loses its links or lease on a busy machine.
fn patient_timing() -> Timing {
    Timing { silence_max: Duration::from_secs(30), lease_ttl: Duration::from_secs(60), ..Timing::default() }
}

/// Starts a node of a cluster that uses sockets. Retries until its address is free.
async fn clustered(name: &str, addr: &str, registry: &MemoryRegistry, has_service: bool) -> Arc<Node> {
    clustered_with(patient_timing(), name, addr, registry, has_service).await
}

async fn clustered_with(
    timing: Timing,
    name: &str,
    addr: &str,
    registry: &MemoryRegistry,
    has_service: bool,
) -> Arc<Node> {
    let starting = async {
        loop {
            let config = ClusterConfig::new(name, addr).registry(registry.clone()).timing(timing);
            let mut app = App::for_tests().cluster(config);
            if has_service {
                app = app.route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
            }
            match app.start().await {
                Ok(node) => return Arc::new(node),
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(PATIENCE, starting).await.unwrap()
}

#[tokio::test]
async fn a_node_that_restarts_after_a_crash_is_linked_and_has_no_link_to_itself() {
    let port = Port::new(loopback()).await;
    let registry = MemoryRegistry::new();
    let gate = clustered("lgate", "127.0.0.1:0", &registry, false).await;
    let timing = Timing { lease_ttl: Duration::from_secs(1), ..Timing::default() };
    let back = clustered_with(timing, "lback", "127.0.0.1:0", &registry, true).await;
    let addr = back.record().unwrap().urls[0].replace("http://", "");
    back.abort();
    drop(back);
    let back = clustered("lback", &addr, &registry, true).await;
    port.admin.watch("lgate", &gate);
    port.admin.watch("lback", &back);
    let up = |state: &Value, from: &str| metric(state, "dunlin_link_up", &[("node", from), ("to", "lback")]);
    let state = port.until(|state| up(state, "lgate") == Some(1.0)).await;
    assert_eq!(up(&state, "lback"), None);
    // The first process's record is deleted no later than its lease expires.
    let state = port.until(|state| state["nodes"].as_array().unwrap().len() == 2).await;
    assert_eq!((up(&state, "lgate"), up(&state, "lback")), (Some(1.0), None));
    back.stop().await;
    port.until(|state| up(state, "lgate").is_none()).await;
    gate.stop().await;
}

#[tokio::test]
async fn a_node_reports_its_version_and_commit() {
    dunlin_admin::set_commit("1a2b3c4d");
    let (port, node) = (
        Port::new(loopback()).await,
        Arc::new(App::for_tests().listen("127.0.0.1:0").start().await.unwrap()),
    );
    port.admin.watch("built", &node);
    let state = port.until(|state| state["nodes"][0]["name"] == "built").await;
    assert_eq!(state["nodes"][0]["status"]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(state["nodes"][0]["status"]["commit"], "1a2b3c4d");
}

#[tokio::test]
async fn a_node_that_misses_polls_keeps_its_figures_and_is_not_shown_as_dead_while_it_is_linked() {
    let (port, other, registry) =
        (Port::new(loopback()).await, Port::new(loopback()).await, MemoryRegistry::new());
    let gate = clustered("polling", "127.0.0.1:0", &registry, false).await;
    let mut config = ClusterConfig::new("late", "127.0.0.1:0").registry(registry).timing(patient_timing());
    config.labels.insert(dunlin_admin::LABEL.to_owned(), other.admin.url());
    let app =
        App::for_tests().cluster(config).route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
    let late = Arc::new(app.start().await.unwrap());
    port.admin.watch("polling", &gate);
    other.admin.watch("late", &late);
    port.until(|state| {
        state["nodes"][1]["status"]["links"][0]["is_up"] == true && state["nodes"][0]["silence"].is_null()
    })
    .await;
    other.admin.stop().await;
    let state = port.until(|state| state["nodes"][0]["report_age_ms"] != 0).await;
    let node = &state["nodes"][0];
    assert_eq!((&node["is_unreached"], &node["status"]["name"]), (&json!(false), &json!("late")));
    late.abort();
    let state = port.until(|state| state["nodes"][0]["is_unreached"] == true).await;
    assert_eq!(state["nodes"][0]["status"], Value::Null);
}

#[tokio::test]
async fn a_user_is_found_by_a_part_of_the_uid_and_kicked_with_an_event() {
    let port = Port::new(loopback()).await;
    let node = gate("kicks").await;
    port.admin.watch("kicks", &node);
    let (ann, bob) = (client(&node).await, client(&node).await);
    ann.request::<_, Value>("Login.as", &"ann&co").await.unwrap();
    bob.request::<_, Value>("Login.as", &"bob").await.unwrap();
    let found = port.get("/admin/api/sessions?uid=n%26c").await.1;
    let found: Value = serde_json::from_str(&found).unwrap();
    assert_eq!((found[0]["uid"].as_str(), found.as_array().unwrap().len()), (Some("ann&co"), 1));
    let (status, message) =
        port.act("kick", json!({ "node": "kicks", "uid": "ann&co", "reason": "enough" })).await;
    assert_eq!(status, 200, "{message}");
    tokio::time::timeout(PATIENCE, ann.closed()).await.unwrap();
    assert_eq!(port.act("kick", json!({ "uid": "nobody" })).await.0, 404);
    let events = port.state().await["events"].to_string();
    assert!(events.contains("kick: `ann&co` was disconnected (1)"), "{events}");
    assert!(events.contains("kick: refused: `nobody` has no session here"), "{events}");
    bob.request_raw("Echo.ping", "still here").await.unwrap();
}

#[tokio::test]
async fn one_node_shows_the_cluster_and_reports_a_node_that_fails() {
    let port = Port::new(loopback()).await;
    let mut cluster = TestCluster::new();
    let echo = || App::for_tests().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
    cluster.start("back", echo()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    port.admin.watch("gate", cluster.node("gate"));
    let state = port.until(|state| state["nodes"][1]["status"]["links"][0]["is_up"] == true).await;
    assert_eq!(state["nodes"][0]["name"], "back");
    assert_eq!(state["nodes"][0]["silence"], "the node has no admin port");
    assert_eq!(state["quorum"], "unknown");
    // The watcher must have seen the link once before it is lost.
    port.until(|state| state["events"].to_string().contains("gate is linked with back")).await;
    cluster.kill("back");
    port.until(|state| state["events"].to_string().contains("gate lost its link to back")).await;
}

#[tokio::test]
async fn readiness_metrics_and_the_page_show_why_a_node_is_unfit() {
    let (port, registry) = (Port::new(loopback()).await, MemoryRegistry::new());
    // The right node, but the wrong port.
    let wrong = port.admin.addr().to_string();
    let mut nodes = Vec::new();
    for (name, advertise) in [("running", None), ("wrong", Some(wrong.clone()))] {
        let mut config = ClusterConfig::new(name, "127.0.0.1:0").registry(registry.clone());
        config.advertise = advertise;
        config.timing.lease_ttl = 3 * PATIENCE;
        let app = App::for_tests().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
        nodes.push(Arc::new(app.cluster(config).listen("127.0.0.1:0").start().await.unwrap()));
    }
    port.admin.watch("wrong", &nodes[1]);
    let reason = format!("running cannot reach it at http://{wrong}");
    let faults = json!([{ "kind": "links", "reason": reason, "services": [], "is_own": true }]);
    port.until(|state| state["nodes"][1]["faults"] == faults).await;
    port.until(|state| state["events"].to_string().contains("wrong is unfit: running cannot reach")).await;
    assert_eq!(port.get("/readyz").await, (503, format!("the node is unfit: {reason}\n")));
    let metrics = port.get("/metrics").await.1;
    for sample in [r#"{node="wrong",kind="links"} 1"#, r#"{node="wrong",kind="room_store"} 0"#] {
        for name in ["dunlin_fault", "dunlin_unfit"] {
            assert!(metrics.contains(&format!("{name}{sample}")), "{metrics}");
        }
    }
}

#[tokio::test]
async fn the_stream_of_states_ends_when_the_port_stops() {
    let port = Port::new(loopback()).await;
    let request = http::Request::get(format!("http://{}/admin/api/events", port.admin.addr()));
    let response = port.transport.round_trip(request.body(RequestBody::empty()).unwrap()).await.unwrap();
    let mut body = response.into_body();
    let first = tokio::time::timeout(PATIENCE, body.frame()).await.unwrap().unwrap().unwrap();
    assert!(first.into_data().unwrap().starts_with(b"event: state\ndata: {"));
    port.admin.stop().await;
    let rest = async { while let Some(Ok(_)) = body.frame().await {} };
    tokio::time::timeout(PATIENCE, rest).await.unwrap();
}

#[tokio::test]
async fn every_file_of_the_page_is_served_and_fits_the_content_security_policy() {
    let port = Port::new(loopback()).await;
    let page = port.get("/admin/").await.1;
    let named = page.split(['"']).filter(|part| part.ends_with(".js") || part.ends_with(".css"));
    let mut count = 0;
    for name in named {
        count += 1;
        let (status, file) = port.get(&format!("/admin/{name}")).await;
        assert_eq!(status, 200, "{name}");
        for import in file.split("from \"./").skip(1).filter_map(|rest| rest.split('"').next()) {
            assert_eq!(port.get(&format!("/admin/{import}")).await.0, 200, "{import}");
        }
    }
    assert!(count >= 2, "{page}");
    assert!(
        !page.contains("style=") && !page.contains("<script>"),
        "the policy refuses inline styles and scripts"
    );
    assert_eq!(port.get("/admin/nothing.js").await.0, 404);
}
