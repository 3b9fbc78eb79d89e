//! An acknowledged logout, removal or kick takes effect even on a node that missed it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use dunlin::{App, Error, Logins, Msg, Node, Session, TestCluster};
use dunlin_channels::{ChannelRules, Grant, WithChannels as _};
use serde_json::{Value, json};

use crate::channels::cluster::{NAMES, three};
use crate::channels::permission::assert_is_outside;
use crate::channels::support::{HOUR, Line, Member, channels, chat, pause, publish};

/// Either of two nodes keeps serving when it is cut off. One of three would disconnect its clients, and
/// leave none who could keep any access.
async fn two(app: impl Fn() -> App) -> (TestCluster, Vec<Arc<Node>>) {
    let mut cluster = TestCluster::new();
    let mut nodes = Vec::new();
    for name in &NAMES[..2] {
        cluster.start(name, app()).await.unwrap();
        nodes.push(cluster.node(name).clone());
    }
    cluster.settle().await;
    (cluster, nodes)
}

/// The application's database of permissions.
#[derive(Default)]
struct Bans {
    users: Mutex<BTreeSet<String>>,
    checks: AtomicUsize,
}

impl Bans {
    /// Its check decides first, then sleeps for the number of seconds in `data`.
    fn app(self: &Arc<Self>) -> App {
        let bans = self.clone();
        let rules = ChannelRules::allow(move |session: Session, _, data: Value| {
            bans.checks.fetch_add(1, Ordering::Relaxed);
            let is_permitted = session.uid().is_some_and(|uid| !bans.users.lock().unwrap().contains(&*uid));
            async move {
                pause(data.as_f64().unwrap_or(0.0)).await;
                if is_permitted { Ok(Grant::new()) } else { Err(Error::forbidden("banned")) }
            }
        });
        with_logout(rules)
    }

    async fn ban(&self, node: &Node, uid: &str) -> Result<usize, u32> {
        self.users.lock().unwrap().insert(uid.to_owned());
        channels(node)
            .remove("chat:pond", uid)
            .await
            .map(|removed| removed.count)
            .map_err(|error| error.code())
    }
}

fn with_logout(rules: ChannelRules) -> App {
    let change = |session: Session, Msg(next): Msg<Option<String>>| async move {
        session.unbind();
        if let Some(next) = next {
            session.bind(next).await?;
        }
        Ok::<_, Error>(())
    };
    chat(rules.history(9, HOUR).presence().may_send()).route("User.change", change)
}

async fn change_user(member: &Member, next: Option<&str>) {
    member.client.request::<_, Value>("User.change", &next).await.unwrap();
}

async fn listed(node: &Node) -> Vec<String> {
    channels(node).members("chat:pond", None).await.unwrap().members.into_keys().collect()
}

/// Opens the channel. Returns the indexes of its node and of another one.
async fn open(nodes: &[Arc<Node>]) -> (usize, usize) {
    publish(&nodes[0], [0]).await;
    let host = nodes.iter().position(|node| !node.open_rooms().is_empty()).unwrap();
    (host, (host + 1) % nodes.len())
}

/// Cuts one of [`two`] nodes off from the other and from the registry.
fn isolate(cluster: &TestCluster, node: usize) {
    cluster.cut_registry(NAMES[node]);
    cluster.cut(NAMES[0], NAMES[1]);
}

fn heal(cluster: &TestCluster) {
    cluster.heal();
    NAMES[..2].iter().for_each(|name| cluster.heal_registry(name));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_user_ends_subscription_history_and_presence_on_any_gate() {
    let (_cluster, nodes) = three(|| with_logout(ChannelRules::users())).await;
    for (node, next) in nodes.iter().flat_map(|node| [(node, None), (node, Some("bob"))]) {
        let mut member = Member::subscribed(node, "ann").await;
        change_user(&member, next).await;
        assert_eq!(member.pushed("$channel.removed").await, [json!({"channel": "chat:pond"})]);
        assert_eq!(listed(node).await, [""; 0]);
        publish(node, [1]).await;
        assert_is_outside(&mut member).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_user_can_subscribe_at_once_and_other_devices_stay() {
    let (_cluster, nodes) = three(|| with_logout(ChannelRules::users())).await;
    let mut phone = Member::subscribed(&nodes[0], "ann").await;
    for node in &nodes {
        let mut member = Member::subscribed(node, "ann").await;
        change_user(&member, Some("bob")).await;
        member.call("subscribe", json!({})).await.unwrap();
        publish(node, [1]).await;
        assert_eq!((member.items().await, phone.items().await), (vec![1], vec![1]));
        assert_eq!(listed(node).await, ["ann", "bob"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_channel_for_anyone_keeps_the_session_and_drops_its_user() {
    let (_cluster, nodes) = three(|| with_logout(ChannelRules::anyone())).await;
    for node in &nodes {
        let mut member = Member::subscribed(node, "ann").await;
        change_user(&member, Some("bob")).await;
        publish(node, [1]).await;
        assert_eq!(member.items().await, [1]);
        assert_eq!(listed(node).await, [""; 0]);
        assert_eq!(member.call("send", json!({"event": "onLine"})).await, Err(401));
        assert_eq!(channels(node).remove("chat:pond", "bob").await.unwrap().count, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_logout_holds_that_the_node_of_the_channel_has_missed() {
    let mut cluster = TestCluster::new();
    let rules = ChannelRules::users().presence();
    cluster.start("host", chat(rules).channels("news", ChannelRules::anyone())).await.unwrap();
    let login = |session: Session| async move { Ok::<_, Error>(session.bind("ann").await?) };
    cluster.start("gate", App::for_tests().route("User.login", login)).await.unwrap();
    cluster.settle().await;
    let (host, gate) = (cluster.node("host"), cluster.node("gate"));
    let mut member = Member::connect(gate, "", false).await;
    for route in ["User.login", "$channel:chat.subscribe", "$channel:news.subscribe"] {
        member.client.request::<_, Value>(route, &json!({"key": "pond"})).await.unwrap();
    }
    let session = gate.users().sessions("ann").remove(0);
    cluster.cut("gate", "host");
    cluster.reset("gate", "host");
    session.unbind();
    publish(host, [1]).await;
    channels(host).publish("news:pond", &Line(2)).await.unwrap();
    cluster.heal();
    pause(1.0).await;
    assert_eq!(member.items().await, [2]);
    assert_eq!(member.call("subscribe", json!({})).await, Err(401));
    assert_eq!((session.uid(), listed(host).await), (None, vec![]));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_logout_holds_at_each_moment_of_a_deployment() {
    for (stops_host, delay_ms) in
        [false, true].into_iter().flat_map(|host| [0, 1, 2, 5, 50, 500].map(|ms| (host, ms)))
    {
        let (mut cluster, nodes) = three(|| with_logout(ChannelRules::users())).await;
        let (host, gate) = open(&nodes).await;
        let third = &nodes[3 - host - gate];
        let mut member = Member::connect(&nodes[gate], "ann", true).await;
        member.call("subscribe", json!({})).await.unwrap();
        member.dial(third);
        let changing = async {
            pause(f64::from(delay_ms) / 1e3).await;
            change_user(&member, None).await;
            publish(third, [1]).await;
        };
        tokio::join!(cluster.stop(NAMES[if stops_host { host } else { gate }]), changing);
        pause(15.0).await;
        assert_is_outside(&mut member).await;
        assert_eq!(member.call("subscribe", json!({})).await, Err(401));
        assert_eq!(listed(third).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_permission_that_is_checked_during_a_logout_does_not_pass_to_the_next_user() {
    let node = Arc::<Bans>::default().app().local().await.unwrap();
    let member = Member::connect(&node, "ann", false).await;
    let meanwhile = async {
        pause(1.0).await;
        let session = node.users().sessions("ann").remove(0);
        session.unbind();
        session.bind("bob").await.unwrap();
    };
    assert_eq!(tokio::join!(member.call("subscribe", json!({"data": 2})), meanwhile).0, Err(503));
}

#[tokio::test(start_paused = true)]
async fn a_removal_at_a_node_whose_channel_was_opened_again_succeeds_only_with_the_later_one() {
    let bans = Arc::<Bans>::default();
    let (cluster, nodes) = two(|| bans.app()).await;
    let (host, other) = open(&nodes).await;
    isolate(&cluster, host);
    pause(12.0).await;
    let mut eve = Member::subscribed(&nodes[other], "eve").await;
    assert_eq!(bans.ban(&nodes[host], "eve").await, Err(503));
    heal(&cluster);
    assert_eq!(bans.ban(&nodes[host], "eve").await, Ok(1));
    publish(&nodes[other], [1]).await;
    assert_is_outside(&mut eve).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_a_removal_serves_only_the_other_users() {
    for is_back in [false, true] {
        let bans = Arc::<Bans>::default();
        let (cluster, nodes) = two(|| bans.app()).await;
        let (host, other) = open(&nodes).await;
        let mut ann = Member::subscribed(&nodes[host], "ann").await;
        let mut devices = Vec::new();
        for _ in 0..3 {
            devices.push(Member::subscribed(&nodes[host], "eve").await);
        }
        isolate(&cluster, host);
        pause(12.0).await;
        assert_eq!(bans.ban(&nodes[other], "eve").await, Ok(0));
        if is_back {
            heal(&cluster);
            pause(20.0).await;
        }
        let line = json!({"event": "onLine", "body": 1});
        assert_eq!(devices[0].call("send", line.clone()).await, Err(409));
        assert_eq!(devices[1].call("history", json!({})).await, Err(409));
        ann.call("send", line).await.unwrap();
        publish(&nodes[host], [2, 3]).await;
        pause(1.0).await;
        assert_eq!(ann.items().await, [1, 2, 3]);
        assert_is_outside(&mut devices[2]).await;
        assert_eq!(listed(&nodes[host]).await, ["ann"]);
    }
}

#[tokio::test(start_paused = true)]
async fn permissions_are_checked_again_only_in_doubt_and_at_a_bounded_rate() {
    let bans = Arc::<Bans>::default();
    let (cluster, nodes) = two(|| bans.app()).await;
    let (host, _) = open(&nodes).await;
    let mut ann = Member::subscribed(&nodes[host], "ann").await;
    let mut checks_of_burst = async || {
        bans.checks.store(0, Ordering::Relaxed);
        for number in 0..100 {
            publish(&nodes[host], [number]).await;
            pause(0.02).await;
        }
        pause(1.0).await;
        assert_eq!(ann.items().await, Vec::from_iter(0..100));
        bans.checks.load(Ordering::Relaxed)
    };
    assert_eq!(checks_of_burst().await, 0);
    isolate(&cluster, host);
    pause(12.0).await;
    assert!((4..=6).contains(&checks_of_burst().await));
    heal(&cluster);
    pause(20.0).await;
    assert_eq!((checks_of_burst().await, checks_of_burst().await), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_removal_fails_while_another_node_is_unreachable() {
    let (bans, mut cluster) = (Arc::<Bans>::default(), TestCluster::new());
    cluster.start("host", bans.app()).await.unwrap();
    let _eve = Member::subscribed(cluster.node("host"), "eve").await;
    cluster.start("other", bans.app()).await.unwrap();
    cluster.settle().await;

    cluster.cut("host", "other");
    assert_eq!(bans.ban(cluster.node("host"), "eve").await, Err(503));
}

#[tokio::test(start_paused = true)]
async fn a_removal_outlasts_the_death_of_another_node() {
    let bans = Arc::<Bans>::default();
    let (mut cluster, nodes) = three(|| bans.app()).await;
    let (host, other) = open(&nodes).await;
    let _eve = Member::subscribed(&nodes[host], "eve").await;
    cluster.kill(NAMES[other]);
    assert_eq!(bans.ban(&nodes[host], "eve").await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_kick_reaches_a_gate_that_was_cut_off_and_spares_later_logins() {
    let (cluster, nodes) = two(|| chat(ChannelRules::users()).logins(Logins::newest_wins())).await;
    let _eve = Member::connect(&nodes[0], "eve", false).await;
    isolate(&cluster, 0);
    pause(12.0).await;
    for uid in ["eve", "ann"] {
        assert_eq!(nodes[1].users().kick(uid, "out").await.unwrap(), 0);
    }
    pause(1.0).await;
    let _ann = Member::connect(&nodes[0], "ann", false).await;
    heal(&cluster);
    pause(8.0).await;
    assert_eq!(["eve", "ann"].map(|uid| nodes[0].users().sessions(uid).len()), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_kick_of_a_copy_outlasts_the_link_to_its_gate() {
    let (cluster, nodes) = two(|| chat(ChannelRules::users())).await;
    let (host, gate) = open(&nodes).await;
    let _eve = Member::subscribed(&nodes[gate], "eve").await;
    isolate(&cluster, gate);
    assert_eq!(nodes[host].users().kick("eve", "out").await.unwrap_err().code(), 503);
    pause(12.0).await;
    assert_eq!(nodes[gate].users().sessions("eve").len(), 1);
    heal(&cluster);
    pause(8.0).await;
    assert_eq!(nodes[gate].users().sessions("eve").len(), 0);
}
