//! A web app's login reply gives a TypeScript room its claims, and the room follows their changes.

use dunlin::{App, ClientConfig, LocalClient};
use dunlin_api::HttpServices as _;
use dunlin_scripts::{ScriptOptions, Scripts};
use serde_json::{Value, json};

use crate::http_services::rig::{WebApp, code, login_at};

const ROOMS: &str = r#"
import { Room } from "dunlin";

export class Office extends Room {
  state = { log: [] };
  static onAuth(client) {
    return client.claims.role === "admin";
  }
  onJoin() {
    return this.state.log;
  }
  onLeave(client, why) {
    this.state.log.push([client.userId, client.claims.role, why]);
    client.send("onLine", "goodbye");
  }
  messages = { role: (client) => client.claims.role };
}
"#;

fn admin(uid: &str) -> Value {
    json!({ "uid": uid, "claims": { "role": "admin" }, "set": { "is_admin": true }, "join": ["staff"] })
}

/// The web app replies with the client's `user`, or with its payload.
async fn join(gate: &App, uid: &str) -> LocalClient {
    let client =
        gate.connect_with(ClientConfig { user: admin(uid), ..ClientConfig::default() }).await.unwrap();
    client.request::<Value>("Office.join", "board").await.unwrap();
    assert_eq!(client.request::<Value>("Office.role", ()).await.unwrap(), "admin");
    client
}

async fn left_reason(client: &LocalClient) -> Value {
    loop {
        let push = client.next_push().await.unwrap();
        if push.route == "$room.left" {
            return serde_json::from_slice::<Value>(&push.body).unwrap()["reason"].clone();
        }
    }
}

#[tokio::test]
async fn a_demotion_and_a_logout_by_a_web_app_end_a_scripts_seat() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("rooms.ts"), ROOMS).unwrap();
    let web_app = WebApp::obedient().await;
    let scripts = Scripts::load(folder.path().join("rooms.ts"), ScriptOptions::default()).unwrap();
    let gate = scripts.mount(web_app.gate().http_login(login_at(web_app.service())).unwrap());

    let ann = join(&gate, "ann").await;
    let demotion = json!({ "user": { "uid": "ann", "claims": { "role": "user" } } });
    ann.request::<Value>("$login.refresh", demotion).await.unwrap();
    assert_eq!(left_reason(&ann).await, "removed");
    assert_eq!(ann.request::<Value>("Chat.me", ()).await.unwrap()["attributes"], json!({}));

    let bob = join(&gate, "bob").await;
    let switch = json!({ "logout": true, "uid": "eve", "claims": { "role": "spy" } });
    bob.request::<Value>("Chat.do", switch).await.unwrap();
    assert_eq!(left_reason(&bob).await, "logged_out");
    assert_eq!(code(&bob.request::<Value>("Office.role", ()).await.unwrap_err()), 409);

    let cid = join(&gate, "cid").await;
    let log: Value = cid.request("Office.join", "board").await.unwrap();
    assert_eq!(log, json!([["ann", "user", "removed"], ["bob", "admin", "logged_out"]]));

    cid.request::<Value>("Chat.do", json!({ "push": [{ "group": "staff", "event": "onSecret" }] }))
        .await
        .unwrap();
    for (client, expected) in [(ann, vec!["onLine".to_owned()]), (bob, Vec::new())] {
        client.request::<Value>("Chat.me", ()).await.unwrap();
        assert_eq!(
            std::iter::from_fn(|| client.try_push()).map(|push| push.route).collect::<Vec<_>>(),
            expected
        );
    }
}
