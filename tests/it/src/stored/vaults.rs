//! Rooms with each tag of format 2, and channels with each kind of item.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::{App, EarlierRoom, Error, FileStore, Msg, Node, Result, service};
use dunlin_channels::{Body, Item, Published};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::database::Server;
use super::fixtures::VAULTS;
use super::support::{ask, becomes, channels, gate_with_log, login};

#[derive(Default, Serialize, Deserialize)]
struct Vault {
    visits: u32,
    floats: Vec<f64>,
    cells: BTreeMap<(i8, i8), Option<Option<u128>>>,
    words: Vec<String>,
}

#[service(room, saved = "100ms", version = 2, migrate = Self::migrate)]
impl Vault {
    fn migrate(earlier: EarlierRoom<'_>) -> Result<Self> {
        Err(Error::conflict(format!("no vault was stored with version {}", earlier.version())))
    }

    /// Returns the number of visits, and the other fields as text.
    #[request(to)]
    async fn visit(&mut self, Msg(_key): Msg<String>) -> Result<(u32, String)> {
        self.visits += 1;
        Ok((self.visits, format!("{:?} {:?} {}", self.floats, self.cells, self.words.join(" "))))
    }
}

fn app() -> App {
    gate_with_log().rooms::<Vault>()
}

/// Compares the rooms and channels with what a client saw of them before the writer stopped.
async fn check(node: &Arc<Node>, seen: &Value) {
    let bob = login(node, "bob").await;
    for (key, seen) in seen.as_object().unwrap() {
        assert_eq!(ask(&bob, "Vault.visit", key).await, json!([2, seen["vault"]]));

        let channel = ask(&bob, "$channel:log.subscribe", json!({ "key": key, "since": seen["zero"] })).await;
        assert_eq!(channel["recovered"], true);
        assert_eq!(channel["items"], seen["items"]);

        // The first item's ID still deduplicates, and new items continue the numbers.
        let publish = async |id: &str| {
            let item = Item::new("onBytes", Body::Bytes("new".into())).id(id);
            channels(node).publish_item(&format!("log:{key}"), item).await.unwrap()
        };
        let first: Published = serde_json::from_str(&seen["items"][0].to_string()).unwrap();
        let retried = channels(node).publish_item(&format!("log:{key}"), first.item.id("first")).await;
        assert_eq!(retried.unwrap(), first.position);
        assert_eq!(publish("later").await.number, seen["items"].as_array().unwrap().len() as u64 + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_files_of_each_release_keep_values_of_format_2_and_the_items_of_channels() {
    for fixture in VAULTS.fixtures() {
        let seen = fixture.json("stores.json");
        fixture.with_store("store", app(), async |node| check(node, &seen["store"]).await).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_database_of_each_release_keeps_its_rooms_items_and_grants() {
    let server = Server::start();
    for fixture in VAULTS.fixtures() {
        let database = server.restore(&fixture, "postgres.sql");
        let role = format!("web_{}", fixture.release);
        database.sql(&format!(
            "CREATE ROLE {role}; GRANT USAGE ON SCHEMA dunlin TO {role};
            GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA dunlin TO {role}"
        ));

        let node = database.serve(app()).await;
        check(&node, &fixture.json("stores.json")["postgres"]).await;

        let positions = database.sql(&format!(
            "SET ROLE {role}; SELECT dunlin.publish('log:pond', 'onLine', '1'); SELECT dunlin.position('log:pond')"
        ));
        assert_eq!(positions[0], positions[1]);
        let newest = async || channels(&node).position("log:pond").await.unwrap().to_string();
        becomes(newest, positions[0].clone()).await;
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_files_of_each_release_can_be_copied_into_a_database() {
    let server = Server::start();
    for fixture in VAULTS.fixtures() {
        let database = server.create(&fixture);
        let files = FileStore::open(fixture.copy("store")).unwrap();
        database.store().await.copy_from(&files).await.unwrap();

        let node = database.serve(app()).await;
        check(&node, &fixture.json("stores.json")["store"]).await;
        node.stop().await;
    }
}
