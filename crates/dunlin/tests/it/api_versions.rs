//! Clients whose API version differs from the application's: the event they receive, and how they are
//! counted.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Node};
use dunlin_client::{Client, ClientBuilder};
use dunlin_wire::ClientSys;
use tokio::time::{sleep, timeout};

use crate::support::echo;

const MOMENT: Duration = Duration::from_secs(1);

async fn start(app: App) -> Arc<Node> {
    app.local().await.unwrap()
}

fn builder(version: &str) -> ClientBuilder {
    Client::builder("tcp://gate.test:1").api(version)
}

async fn connect(node: &Node, builder: ClientBuilder) -> Client {
    builder.connect_over(node.connect_stream().unwrap()).await.unwrap()
}

async fn event_of(client: &Client) -> Option<String> {
    timeout(MOMENT, client.outdated()).await.ok().flatten()
}

/// The versions that have clients.
fn counts(node: &Node) -> String {
    let counts = node.clients_by_api().into_iter().filter(|(_, count)| *count > 0);
    counts.map(|(version, count)| format!("{version}={count}")).collect::<Vec<_>>().join(" ")
}

#[tokio::test(start_paused = true)]
async fn only_clients_with_an_unlisted_version_get_the_event_and_all_are_counted() {
    let node = start(echo().api_versions(&["v3"]).api_versions(&["v2"])).await;
    let mut clients = Vec::new();
    for (version, event) in [("v3", None), ("v2", None), ("v1", Some("v3")), ("v1", Some("v3"))] {
        let client = connect(&node, builder(version)).await;
        assert_eq!(event_of(&client).await.as_deref(), event, "{version}");
        assert_eq!((event_of(&client).await, client.is_outdated()), (None, event.is_some()));
        clients.push(client);
    }
    let nano = connect(&node, Client::builder("tcp://gate.test:1").sys(ClientSys::default())).await;
    assert!(nano.handshake().sys.as_ref().unwrap().other.is_empty());
    assert_eq!(counts(&node), "none=1 v1=2 v2=1 v3=1");

    nano.close().await;
    assert_eq!(nano.outdated().await, None);
    drop(clients);
    sleep(MOMENT).await;
    assert_eq!(counts(&node), "");
}

#[cfg(feature = "schema")]
#[tokio::test(start_paused = true)]
async fn a_program_reports_its_own_version_and_only_if_it_has_declared_which_ones_it_serves() {
    let silent = start(echo().api_id("v2")).await;
    let client = connect(&silent, builder("v1")).await;
    assert_eq!(dunlin_wire::api::outdated_by(client.handshake().sys.as_ref().unwrap()), None);
    assert_eq!(counts(&silent), "v1=1");

    let node = start(echo().api_versions(&["v1"]).api_id("v2")).await;
    for (version, event) in [("v2", None), ("v1", None), ("v0", Some("v2"))] {
        assert_eq!(event_of(&connect(&node, builder(version)).await).await.as_deref(), event, "{version}");
    }
}

#[tokio::test(start_paused = true)]
async fn invented_versions_neither_add_labels_without_end_nor_displace_a_served_one() {
    let node = start(echo().api_versions(&["served"])).await;
    let unfit = [String::new(), "x".repeat(33), "a\"b\n".to_owned()];
    let mut clients = Vec::new();
    for version in unfit.into_iter().chain((0..40).map(|number| number.to_string())).chain(["served".into()])
    {
        clients.push(connect(&node, builder(&version)).await);
    }
    let counts = node.clients_by_api();
    assert_eq!((counts.len(), counts["served"], counts["28"], counts["other"]), (32, 1, 1, 3 + 11));
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_session_that_resumes_at_a_new_node_gets_one_event_and_is_counted_where_it_is_connected() {
    use std::sync::Mutex;

    use dunlin::{Resume, TestCluster};
    use dunlin_client::Reconnect;
    use tokio::task::AbortHandle;

    let mut cluster = TestCluster::new();
    for (name, version) in [("old", "v1"), ("new", "v2")] {
        let app = echo().api_versions(&[version]).configure(|gate| gate.resume = Some(Resume::default()));
        cluster.start(name, app).await.unwrap();
    }
    let (old, new) = (cluster.node("old"), cluster.node("new"));
    // The node of the next connection, and the task that carries the current one.
    let path = Arc::new(Mutex::new((Some(old.clone()), None::<AbortHandle>)));
    let dialed = path.clone();
    let client = builder("v1").reconnect(Reconnect::full_jitter(MOMENT, MOMENT)).dial_with(move || {
        let (node, carrier) = &mut *dialed.lock().unwrap();
        let stream = node.as_ref().map(|node| {
            let (mut gate, (own, mut far)) = (node.connect_stream().unwrap(), tokio::io::duplex(4096));
            let carry = async move { tokio::io::copy_bidirectional(&mut gate, &mut far).await };
            *carrier = Some(tokio::spawn(carry).abort_handle());
            own
        });
        std::future::ready(stream.ok_or_else(|| std::io::ErrorKind::ConnectionRefused.into()))
    });
    let client = client.connect().await.unwrap();
    assert_eq!(event_of(&client).await, None);

    for (node, event, expected) in [
        (Some(new), Some("v2"), ["", "v1=1"]),
        (None, None, ["", ""]),
        (Some(new), None, ["", "v1=1"]),
        (Some(old), None, ["v1=1", ""]),
        (Some(new), None, ["", "v1=1"]),
    ] {
        let (_, carrier) = std::mem::replace(&mut *path.lock().unwrap(), (node.cloned(), None));
        carrier.iter().for_each(AbortHandle::abort);
        sleep(3 * MOMENT).await;
        assert!(client.resumed().is_some());
        assert_eq!(event_of(&client).await.as_deref(), event);
        assert_eq!([counts(old), counts(new)], expected);
    }
}
