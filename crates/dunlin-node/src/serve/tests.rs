//! Nodes as `serve` runs them, on free ports.

mod channels;
#[cfg(all(feature = "http-services", feature = "jwt"))]
mod logins;
mod sample;

use dunlin::Raw;
use dunlin_client::Client;

use super::*;
use crate::config::Sources;

fn config(set: &[(&str, &str)]) -> Config {
    let set = set.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Sources { set, ..Sources::default() }.load().unwrap()
}

fn echo() -> App {
    App::new().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })
}

async fn started(config: &Config, app: App) -> Result<Node, StartError> {
    let Configured { app, cluster, .. } = apply(config, app).await.unwrap();
    match cluster {
        Some(cluster) => app.cluster(cluster).start().await,
        None => app.start().await,
    }
}

#[tokio::test]
async fn a_node_runs_the_services_of_its_program_and_limits_calls_by_its_settings() {
    let config = config(&[("clients.listen", "127.0.0.1:0"), ("clients.calls_per_second_max", "2")]);
    let node = started(&config, echo()).await.unwrap();
    let client = Client::connect(&format!("ws://{}", node.addrs()[0])).await.unwrap();
    for _ in 0..2 {
        assert_eq!(client.request_raw("Echo.ping", "hi").await.unwrap(), "hi");
    }
    let rejected = client.request_raw("Echo.ping", "hi").await.unwrap_err();
    assert!(
        matches!(&rejected, dunlin_client::RequestError::Server(error) if error.code == 429),
        "{rejected}"
    );
    node.stop().await;
}

#[tokio::test]
async fn a_single_voter_has_a_quorum_and_restarts_from_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().to_str().unwrap();
    let port = dunlin_test_ports::reserve().unwrap();
    let (listen, url) = (port.to_string(), format!("http://{port}"));
    let set = [
        ("cluster.listen", &*listen),
        ("cluster.voters.1", &*url),
        ("cluster.voter.id", "1"),
        ("cluster.voter.dir", dir),
        ("cluster.voter.tick", "10ms"),
    ];
    for _ in 0..2 {
        let config = config(&set);
        assert_eq!(problems(&config), []);
        let node = started(&config, echo()).await.unwrap();
        assert_eq!(node.voter().unwrap().state().leader, 1);
        node.stop().await;
    }
}

#[tokio::test]
async fn the_settings_say_which_versions_of_the_api_are_served() {
    // An ID may consist of digits.
    for (listed, outdated) in
        [("12345678", [false, true, true]), ("12345678, 0a0a0a0a", [false, false, true])]
    {
        let config = config(&[("clients.listen", "127.0.0.1:0"), ("clients.api_versions", listed)]);
        let node = started(&config, echo()).await.unwrap();
        for (version, is_outdated) in ["12345678", "0a0a0a0a", "0b0b0b0b"].into_iter().zip(outdated) {
            let client = Client::builder(&format!("ws://{}", node.addrs()[0])).api(version);
            assert_eq!(client.connect().await.unwrap().is_outdated(), is_outdated, "{version} in {listed}");
        }
        node.stop().await;
    }
}
