//! Lasting removals, in each form of their records.

use std::sync::Arc;

use dunlin::Node;
use dunlin_channels::{ChannelRules, WithChannels as _};
use serde_json::json;

use super::database::Server;
use super::fixtures::{SCRIPTED, TABLES};
use super::support::{FORTY_YEARS, call, gate_with_log, login_with, unix_time};

/// A Unix time before all stored removals.
const BEFORE_REMOVALS: u64 = 1_700_000_000;

pub(super) fn rules(namespace: &str) -> ChannelRules {
    ChannelRules::matching(&[&format!("{namespace}:{{uid}}/*")]).unwrap().removal_lasts(FORTY_YEARS)
}

/// Subscribes with a token that Ann received at this time, and returns each response's code.
async fn codes(node: &Arc<Node>, issued: u64, channels: &[&str]) -> Vec<u32> {
    let claims = json!({ "iat": issued, "exp": unix_time().as_secs() + 3_600 });
    let ann = login_with(node, json!({ "uid": "ann", "claims": claims })).await;

    let mut codes = Vec::new();
    for channel in channels {
        let (namespace, key) = channel.split_once(':').unwrap();
        let response = call(&ann, &format!("$channel:{namespace}.subscribe"), json!({ "key": key })).await;
        codes.push(response.map_or_else(|(code, _)| code, |_| 200));
    }
    codes
}

/// Asserts that Ann was removed from `own:ann/notes` and `own:ann/team/*`.
pub(super) async fn check_wildcard_removal(node: &Arc<Node>) {
    let channels = ["own:ann/notes", "own:ann/team/a", "own:ann/other"];
    assert_eq!(codes(node, BEFORE_REMOVALS, &channels).await, [403, 403, 200]);
    // No claim decides here, so a newer token changes nothing.
    assert_eq!(codes(node, unix_time().as_secs(), &channels).await, [403, 403, 200]);
}

/// The oldest of these dumps has only the plain record of `own:ann/team/*`, which states no scope.
#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_a_wildcard_removal_of_each_release_denies_older_tokens() {
    let server = Server::start();
    for fixture in SCRIPTED.fixtures() {
        let app = gate_with_log().channels("own", rules("own"));
        let node = server.restore(&fixture, "scripted.sql.gz").serve(app).await;
        check_wildcard_removal(&node).await;
        node.stop().await;
    }
}

/// Each literal removal also has a plain record, which only the newer dumps mark as a copy.
#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_removals_of_each_release_keep_their_scope_under_opposite_rules() {
    let app = || {
        gate_with_log().channels("own", rules("own").literal_removals()).channels("literal", rules("literal"))
    };
    let server = Server::start();
    for fixture in TABLES.fixtures() {
        let node = server.restore(&fixture, "tables.sql.gz").serve(app()).await;

        let wildcard = ["own:ann/team", "own:ann/team/a", "own:ann/other"];
        assert_eq!(codes(&node, BEFORE_REMOVALS, &wildcard).await, [403, 403, 200]);
        let literal = ["literal:ann/team", "literal:ann/team/a", "literal:ann/team/*"];
        assert_eq!(codes(&node, BEFORE_REMOVALS, &literal).await, [200, 200, 403]);
        node.stop().await;
    }
}
