//! A match that has freed a player after two failed returns.

use std::sync::Arc;

use dunlin::{App, Node};
use dunlin_matchmaking::CurrentMatch;

use super::fixtures::RETURNS;
use super::scripts::mount;
use super::support::gate;

fn app() -> App {
    mount(gate(), "returns.ts")
}

async fn has_match(node: &Arc<Node>, user: &str) -> bool {
    CurrentMatch::find(&node.rooms(), user).await.unwrap().is_some()
}

/// Both users' records name the match, so only its lineup shows that Cat is free.
#[tokio::test(start_paused = true)]
async fn a_player_whom_a_match_of_each_release_has_freed_stays_free() {
    for fixture in RETURNS.fixtures() {
        let check = async |node: &_| {
            assert!(has_match(node, "ann").await);
            assert!(!has_match(node, "cat").await);
        };
        fixture.with_store("returns", app(), check).await;
    }
}
