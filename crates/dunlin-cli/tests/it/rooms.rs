//! Tests `dunlin rooms` against a single server, which has no registry and no cluster port.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use dunlin_client::Client;
use serde_json::{Value, json};

use crate::project::{dunlin, text};

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Every member of the room `bad` makes its state unsavable.
const ROOMS: &str = r#"import { Room } from "dunlin";
export class Match extends Room {
  state = {};
  onJoin() { if (this.key === "bad") this.state.later = Promise.resolve(); }
}"#;

/// Kills its process when dropped.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// Starts a server in a folder, and returns its URL.
fn serve(folder: &Path) -> (Server, String) {
    let [clients, admin] = [(); 2].map(|()| dunlin_test_ports::reserve().unwrap());
    let settings = format!(
        "node.name = 'solo'
        scripts.main = 'rooms.ts'
        store.directory = 'data'
        channels.chat.allow = 'anyone'
        clients.listen = '{clients}'
        admin = {{ listen = '{admin}', token = '0123456789abcdef' }}"
    );
    fs::write(folder.join("dunlin.toml"), settings).unwrap();
    fs::write(folder.join("rooms.ts"), ROOMS).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_dunlin"));
    command.args(["serve", "--config", "dunlin.toml"]).current_dir(folder).stderr(Stdio::null());
    let mut server = Server(command.spawn().unwrap());
    let began = Instant::now();
    while !dunlin(folder, &["health", "--config", "dunlin.toml"]).status.success() {
        assert!(began.elapsed() < TIMEOUT && server.0.try_wait().unwrap().is_none());
    }
    (server, format!("ws://{clients}"))
}

/// Returns the command's output, or its error.
fn rooms(folder: &Path, line: &str) -> Result<String, String> {
    let args: Vec<_> = "rooms --config dunlin.toml".split(' ').chain(line.split(' ')).collect();
    let output = dunlin(folder, &args);
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Enters the room `bad` until it is parked.
async fn park(client: &Client) {
    let began = Instant::now();
    loop {
        let result = client.request::<_, Value>("Match.join", &json!({ "room": "bad" })).await;
        if result.is_err_and(|error| error.server().is_some_and(|error| error.message.contains("parked"))) {
            return;
        }
        assert!(began.elapsed() < TIMEOUT);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn a_single_server_lists_and_ends_its_rooms_for_a_command_with_its_token() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path();
    let (_server, url) = serve(folder);
    let client = Client::connect(&url).await.unwrap();
    client.request::<_, Value>("Match.join", &json!({ "room": "pond" })).await.unwrap();
    client.request::<_, Value>("$channel:chat.subscribe", &json!({ "key": "lake" })).await.unwrap();

    let room: Value = serde_json::from_str(&rooms(folder, "Match --json").unwrap()).unwrap();
    assert_eq!([&room["key"], &room["node"], &room["members"]], [&json!("pond"), &json!("solo"), &json!(1)]);
    let member: Value = serde_json::from_str(&rooms(folder, "members Match pond --json").unwrap()).unwrap();
    assert_eq!([&member["node"], &member["gate"]], ["solo", "solo"]);
    assert_eq!(rooms(folder, "user zoe --json").unwrap(), "");
    assert!(rooms(folder, "chat").unwrap().contains("chat:lake"));
    assert_eq!(rooms(folder, "--unreadable --json").unwrap(), "");

    for (line, wanted) in [
        ("end Match pond --set admin.token=another-long-token", "wrong token"),
        ("end Match lake", "has no room `lake`"),
        ("members $channel:chat lake", "no open room `lake`"),
        ("move solo", "a single server"),
        ("--set admin.listen=off", "needs an admin port"),
    ] {
        let error = rooms(folder, line).unwrap_err();
        assert!(error.contains(wanted), "{error}");
    }
    for (line, wanted) in [("Macth", "no open room of `Macth`"), ("user zoe", "waits in the store")] {
        let args: Vec<_> = "rooms --config dunlin.toml".split(' ').chain(line.split(' ')).collect();
        let hint = text(&dunlin(folder, &args).stderr);
        assert!(hint.contains(wanted), "{hint}");
    }
    assert_eq!(rooms(folder, "end Match pond").unwrap(), "ended Match pond\n");
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_single_server_lists_releases_and_deletes_a_room_that_could_not_be_saved() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path();
    let (_server, url) = serve(folder);
    let client = Client::connect(&url).await.unwrap();

    park(&client).await;
    let room: Value = serde_json::from_str(&rooms(folder, "--failing --json").unwrap()).unwrap();
    assert_eq!([&room["key"], &room["condition"]], ["bad", "parked"]);
    assert_eq!(rooms(folder, "release Match").unwrap(), "released Match bad\n");
    assert_eq!(rooms(folder, "--failing --json").unwrap(), "");

    park(&client).await;
    rooms(folder, "end Match bad").unwrap();
    assert_eq!(rooms(folder, "--failing --json").unwrap(), "");
}
