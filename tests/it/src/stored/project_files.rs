//! Files that the command writes for a project: API keys, a signing secret and the API document.

use dunlin_api::HttpService;
use dunlin_api::{Api, ApiConfig, ServerApi as _};
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_gen::Document;
use dunlin_http::{RequestBody, Transport};
use serde_json::{Value, json};

use super::fixtures::{API_DOCUMENT, SECRETS};
use super::support::gate;

async fn status_of(api: &Api, key: &str, method: &str, body: &Value) -> u16 {
    let request = http::Request::post(format!("{}/v1/{method}", api.url()))
        .header("authorization", format!("Bearer {key}"))
        .body(RequestBody::from(body.to_string()))
        .unwrap();
    Transport::builder().build().round_trip(request).await.unwrap().status().as_u16()
}

#[tokio::test]
async fn the_api_keys_of_each_release_keep_their_permissions() {
    let calls = [
        ("online", json!({ "users": ["ann"] })),
        ("publish", json!({ "channel": "chat:pond", "event": "onLine", "body": 1 })),
        ("publish", json!({ "channel": "news:pond", "event": "onLine", "body": 1 })),
    ];
    let app = gate().channels("chat", ChannelRules::anyone()).channels("news", ChannelRules::anyone());
    let node = app.server_api().local().await.unwrap();

    for fixture in SECRETS.fixtures() {
        let config = ApiConfig::new("127.0.0.1:0", fixture.path("api-keys.toml"));
        let api = Api::start(config, &node).await.unwrap();

        for (name, key) in fixture.json("api-keys.json").as_object().unwrap() {
            let expected: &[u16] = match name.as_str() {
                "all" => &[200, 200, 200],
                "shop" => &[200, 403, 403],
                "feed" => &[403, 200, 403],
                // This key's rate limit could reject a second call.
                "slow" => &[200],
                other => panic!("unknown key {other}"),
            };
            for ((method, body), status) in calls.iter().zip(expected) {
                assert_eq!(
                    status_of(&api, key.as_str().unwrap(), method, body).await,
                    *status,
                    "{name}: {body}"
                );
            }
        }
        api.stop().await;
    }
}

#[test]
fn the_signing_secret_of_each_release_is_accepted() {
    let url = format!("http://{}/", dunlin_test_ports::reserve().unwrap());
    for fixture in SECRETS.fixtures() {
        HttpService::new(&url).secret_file(fixture.path("dunlin.secret")).check().unwrap();
    }
}

#[test]
fn the_api_document_of_each_release_keeps_its_text_and_its_id() {
    for fixture in API_DOCUMENT.fixtures() {
        let text = fixture.text("api.json");
        let document = Document::parse(&text).unwrap();

        assert_eq!(document.id(), "a2996a7b");
        assert_eq!(document.text(), text);
    }
}
