//! The features that nodes announce. Other releases read their text, so it is spelled out here.

use dunlin::{App, Logins, Resume, TestCluster};
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_registry::nodes::features;

/// An application that doesn't resume sessions.
fn plain() -> App {
    App::for_tests().configure(|gate| gate.resume = None)
}

async fn assert_announces(app: App, expected: &[&str]) {
    let mut cluster = TestCluster::new();
    cluster.start("node", app).await.unwrap();
    let mut announced = cluster.node("node").record().unwrap().features.clone();
    announced.sort_unstable();
    assert_eq!(announced, expected);
}

#[tokio::test(start_paused = true)]
async fn a_node_announces_only_the_settings_that_it_has() {
    let resuming = plain().configure(|gate| gate.resume = Some(Resume::default()));
    assert_announces(resuming, &["answers/1", "offers/1"]).await;

    assert_announces(plain(), &["answers/1"]).await;
    assert_announces(plain().dispatch_by("Game", |_| Vec::new()), &["answers/1", "by-key/1"]).await;
    assert_announces(plain().logins(Logins::newest_wins()), &["answers/1", "directory/1", "owner/1"]).await;
    assert_announces(plain().logins(Logins::newest_wins().strict()), &["directory/1", "owner/1"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_rooms_announces_them() {
    let app = plain().channels("chat", ChannelRules::users()).channels("news", ChannelRules::anyone());
    assert_announces(app, &["answers/1", "outlasts-logout/1:$channel:news", "rooms/1"]).await;
}

#[test]
fn the_protocol_page_lists_each_feature() {
    let page = include_str!("../../../crates/dunlin-cluster-proto/docs/protocol.md");
    let (_, section) = page.split_once("\n## Node features\n").unwrap();
    let lines =
        section.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
    let rows = lines.filter_map(|line| line.strip_prefix("| `"));
    let documented: Vec<&str> = rows.filter_map(|row| Some(row.split_once('`')?.0)).collect();
    assert_eq!(documented, features::ALL);
}
