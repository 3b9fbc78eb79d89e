//! What a reply means with the defaults of each release, unless the service says otherwise.

use dunlin::Defaults::V0_1_4;
use dunlin::{App, ClientConfig, ConnectError};
use dunlin_bridge::{HttpService, HttpServices as _};
use serde_json::{Value, json};

use crate::bridge::rig::WebApp;
use crate::variants::Release;

/// A service can have the release from its application, or by itself.
fn both_ways(release: Release, app: &WebApp) -> [(App, HttpService); 2] {
    let own = release.0.into_iter().fold(app.service(), HttpService::with_defaults);
    [(release.app(), app.service()), (App::new(), own)]
}

#[tokio::test]
async fn a_null_uid_logs_the_user_out_before_0_1_4() {
    let app = WebApp::obedient().await;
    for release in Release::all() {
        for (gate, service) in both_ways(release, &app) {
            let gate = gate.http_service("Chat", service).unwrap();
            let client = gate.connect().await.unwrap();
            for reply in [json!({ "uid": "ann" }), json!({ "uid": null })] {
                client.request::<Value>("Chat.do", reply).await.unwrap();
            }

            let me: Value = client.request("Chat.me", ()).await.unwrap();
            assert_eq!(me["uid"].as_str(), if release.predates(V0_1_4) { None } else { Some("ann") });
        }
    }
}

#[tokio::test]
async fn an_empty_uid_among_empty_fields_admits_a_guest_before_0_1_4() {
    let app = WebApp::obedient().await;
    for release in Release::all() {
        for (gate, service) in both_ways(release, &app) {
            let gate = gate.http_login(service).unwrap();
            let user = json!({ "uid": "", "join": null, "kick": "" });
            let outcome = gate.connect_with(ClientConfig { user, ..ClientConfig::default() }).await.map(drop);

            if release.predates(V0_1_4) {
                outcome.unwrap();
            } else {
                assert!(matches!(outcome, Err(ConnectError::Refused { code: 400, .. })), "{outcome:?}");
            }
        }
    }
}
