//! Gates with the server API, and requests to it.

use std::path::PathBuf;
use std::time::Duration;

use dunlin::service::RouteOptions;
use dunlin::{App, Groups, LocalClient, Msg, Session, TestCluster, Timing};
use dunlin_api::{Api, ApiConfig, ServerApi as _, add_key};
use dunlin_http::{RequestBody, Transport};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A cluster whose nodes all have the API.
pub(crate) struct Rig {
    pub(crate) cluster: TestCluster,
    pub(crate) apis: Vec<Api>,
    transport: Transport,
    folder: TempDir,
    pub(crate) key: String,
}

/// An application whose clients log in and join groups by themselves.
pub(crate) fn gate() -> App {
    with_routes(App::for_tests())
}

pub(crate) fn with_routes(app: App) -> App {
    let login = |session: Session, groups: Groups, Msg(name): Msg<String>| async move {
        session.bind(name).await?;
        groups.group("pond").add(&session)?;
        Ok(session.id())
    };
    let secret = async || Ok("secret");
    let twice = |Msg(number): Msg<u32>| async move { Ok(2 * number) };
    app.route("Me.login", login)
        .route_with("Shop.secret", RouteOptions::default().internal(), secret)
        .route("Shop.twice", twice)
        .route("Me.attributes", |session: Session| async move { Ok(session.shared_values()) })
}

/// Skips ahead in time. The clock otherwise runs, because requests use real sockets.
pub(crate) async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::sleep(time).await;
    tokio::time::resume();
}

/// Cluster timeouts long enough that no node loses its links or lease on a busy machine.
fn patient_timing() -> Timing {
    Timing { silence_max: Duration::from_secs(30), lease_ttl: Duration::from_secs(60), ..Timing::default() }
}

impl Rig {
    /// Starts nodes with these names.
    pub(crate) async fn start(names: &[&str], app: impl Fn() -> App) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let key = add_key(&folder.path().join("keys.toml"), "root", &["*".to_owned()], None).unwrap();
        let (cluster, transport) =
            (TestCluster::new().timing(patient_timing()), Transport::builder().build());
        let mut rig = Self { cluster, apis: Vec::new(), transport, folder, key };
        for name in names {
            rig.cluster.start(name, app().server_api()).await.unwrap();
        }
        for name in names {
            rig.apis.push(Api::start(rig.config(), rig.cluster.node(name)).await.unwrap());
        }
        rig
    }

    pub(crate) fn keys_file(&self) -> PathBuf {
        self.folder.path().join("keys.toml")
    }

    pub(crate) fn config(&self) -> ApiConfig {
        ApiConfig::new("127.0.0.1:0", self.keys_file())
    }

    /// Connects a client to a node, and logs it in.
    pub(crate) async fn client(&self, node: &str, name: &str) -> (LocalClient, String) {
        let client = self.cluster.connect(node).await.unwrap();
        let session = client.request::<String>("Me.login", name).await.unwrap();
        (client, session)
    }

    /// Sends a request with the unrestricted key.
    pub(crate) async fn post(&self, api: usize, method: &str, body: Value) -> (u16, Value) {
        let key = format!("Bearer {}", self.key);
        self.post_with(api, method, &[("authorization", &key)], body).await
    }

    pub(crate) async fn post_with(
        &self,
        api: usize,
        method: &str,
        headers: &[(&str, &str)],
        body: Value,
    ) -> (u16, Value) {
        let mut request = http::Request::post(format!("{}/v1/{method}", self.apis[api].url()));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(RequestBody::from(body.to_string())).unwrap();
        let response = self.transport.round_trip(request).await.unwrap();
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&body).unwrap())
    }

    /// Sends an event to all members of the group, and returns what each client has received up to it.
    pub(crate) async fn events(&self, clients: &[&LocalClient]) -> Vec<Vec<String>> {
        self.post(0, "push", json!({ "event": "end", "group": "pond" })).await;
        let mut all = Vec::new();
        for client in clients {
            let mut events = Vec::new();
            loop {
                match client.next_push().await.unwrap().route {
                    end if end == "end" => break,
                    event => events.push(event),
                }
            }
            all.push(events);
        }
        all
    }
}
