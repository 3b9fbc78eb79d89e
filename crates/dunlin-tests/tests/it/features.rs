//! The features that nodes announce. Other releases read their text, so it is spelled out here.

#![expect(clippy::unwrap_used, reason = "a failed test panics")]

use dunlin::{App, Logins, Resume, TestCluster};
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_registry::nodes::features::{self, Kind, Layer};

/// What every application announces, whatever its settings.
const ALWAYS: [&str; 12] = [
    "balance/1",
    "fitness/1",
    "framed/1",
    "groups/1",
    "keys/1",
    "kicks/1",
    "move/1",
    "move/2",
    "move/3",
    "rechecks/1",
    "relay/1",
    "session-calls/1",
];

/// An application that doesn't resume sessions.
fn plain() -> App {
    App::for_tests().configure(|gate| gate.resume = None)
}

async fn assert_announces(app: App, others: &[&str]) {
    let mut cluster = TestCluster::new();
    cluster.start("node", app).await.unwrap();
    let mut announced = cluster.node("node").record().unwrap().features.clone();
    // This one depends on a Cargo feature, and has its own test.
    announced.retain(|feature| feature != "nano-seats/1");
    announced.sort_unstable();

    let mut expected = [&ALWAYS[..], others].concat();
    expected.sort_unstable();
    assert_eq!(announced, expected);
}

#[tokio::test(start_paused = true)]
async fn a_node_announces_its_ages_and_only_the_settings_that_it_has() {
    let resuming = plain().configure(|gate| gate.resume = Some(Resume::default()));
    assert_announces(resuming, &["answers/1", "offers/1"]).await;

    assert_announces(plain(), &["answers/1"]).await;
    assert_announces(plain().dispatch_by("Game", |_| Vec::new()), &["answers/1", "by-key/1"]).await;
    assert_announces(plain().logins(Logins::newest_wins()), &["answers/1", "directory/1", "owner/1"]).await;
    assert_announces(plain().logins(Logins::newest_wins().strict()), &["directory/1", "owner/1"]).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_node_with_rooms_announces_their_ages() {
    let app = plain().channels("chat", ChannelRules::users());
    let others = ["answers/1", "followers/1", "logout/1:$channel:chat", "rooms/1", "samples/1"];
    assert_announces(app, &others).await;
}

#[test]
fn the_protocol_page_lists_each_feature_with_its_release_and_kind() {
    let page = include_str!("../../../../docs/protocol/cluster.md");
    let (_, section) = page.split_once("\n## Node features\n").unwrap();
    let lines =
        section.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
    let rows = lines.filter_map(|line| line.strip_prefix("| `"));
    let documented: Vec<Vec<&str>> =
        rows.map(|row| row.split('|').take(3).map(|cell| cell.trim_matches([' ', '`'])).collect()).collect();

    let mut listed = Vec::new();
    for feature in features::ALL {
        let kind = if feature.kind == Kind::Setting {
            "setting"
        } else if feature.kind == Kind::Age(Layer::Rooms) {
            "age, with rooms"
        } else {
            "age"
        };
        listed.push(vec![feature.name, feature.since, kind]);
    }
    assert_eq!(documented, listed);
}
