//! A list of rooms as synchronized state.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::{Msg, Node, Result, Rooms, service};
use serde_json::json;

use super::tables;
use super::viewer::{Viewer, pause};

#[derive(Default)]
pub(super) struct Lobby {
    players: BTreeMap<String, usize>,
}

#[service(room, ephemeral, members_max = 100_000)]
impl Lobby {
    #[request(enter)]
    async fn join(&mut self, rooms: Rooms, Msg(_key): Msg<String>) -> Result<()> {
        self.refresh(rooms).await
    }

    #[every("500ms")]
    async fn refresh(&mut self, rooms: Rooms) -> Result<()> {
        let tables = rooms.list::<()>("Table").page(None, 100).await?;
        self.players = tables.into_iter().map(|table| (table.key, table.members)).collect();
        Ok(())
    }

    #[synced]
    fn tables(&self) -> &BTreeMap<String, usize> {
        &self.players
    }
}

/// Checks that a visitor sees tables fill and end, and gets nothing in between.
pub(super) async fn assert_lobby_is_live(gate: &Arc<Node>) {
    let ann = Viewer::enter(gate, "Table", "pond").await;
    let visitor = Viewer::enter(gate, "Lobby", "all").await;
    assert_eq!(visitor.value(), json!({ "tables": { "pond": 1 } }));
    let _others = [Viewer::enter(gate, "Table", "pond").await, Viewer::enter(gate, "Table", "lake").await];
    assert_eq!(visitor.value(), json!({ "tables": { "pond": 2, "lake": 1 } }));
    ann.call("win", ()).await;
    pause(1_100).await;
    assert_eq!(visitor.value(), json!({ "tables": { "lake": 1 } }));
    visitor.take_kinds();
    pause(6_000).await;
    assert_eq!(visitor.take_kinds(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_lobby_shows_each_change_of_the_list_and_sends_nothing_without_one() {
    let app = tables().rooms::<Lobby>();
    assert_lobby_is_live(&app.local().await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_lobby_has_thousands_of_visitors() {
    let app = tables().rooms::<Lobby>();
    let mut visitors = Vec::new();
    for _ in 0..3_000 {
        let visitor = app.connect().await.unwrap();
        visitor.request::<()>("Lobby.join", "all").await.unwrap();
        visitor.request_raw("Lobby.$sync", "{}").await.unwrap();
        visitors.push(visitor);
    }
    let _ann = Viewer::enter(&app.local().await.unwrap(), "Table", "pond").await;
    for visitor in visitors {
        let pushes: Vec<_> = std::iter::from_fn(|| visitor.try_push()).collect();
        assert!(pushes.len() == 2 && pushes[1].body.windows(4).any(|text| text == b"pond"), "{pushes:?}");
    }
}
