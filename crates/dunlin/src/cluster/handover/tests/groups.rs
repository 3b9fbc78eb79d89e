//! Named groups and shared values of sessions that move.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin_wire::ClientEvent;
use tokio::time::sleep;

use super::{Player, gate};
use crate::app::{App, Node, TestCluster};
use crate::group::Groups;
use crate::reach::{Push, Reach, Recipients};
use crate::service::{Msg, Raw};
use crate::session::Session;

const MOMENT: Duration = Duration::from_millis(100);

/// A chat whose members are in the group `pond`.
fn chat() -> App {
    let join = |session: Session, groups: Groups, Msg(ms): Msg<u64>| async move {
        sleep(Duration::from_millis(ms)).await;
        groups.group("pond").add(&session)?;
        session.share("joined_after", &ms)?;
        Ok(session.bind("ann").await?)
    };
    let say = |groups: Groups, Raw(line): Raw| async move {
        let pond = groups.group("pond");
        pond.broadcast_raw("onLine", line)?;
        Ok(pond.local().count())
    };
    let think = |Msg(ms): Msg<u64>| async move {
        sleep(Duration::from_millis(ms)).await;
        Ok(ms)
    };
    gate().route("Chat.think", think).route("Chat.join", join).route("Chat.say", say)
}

async fn two_nodes(app: fn() -> App) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("one", app()).await.unwrap();
    cluster.start("two", app()).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    cluster
}

fn members(node: &Node) -> usize {
    node.shared().groups.find("pond").map_or(0, |group| group.count())
}

async fn member_at(node: &Node) -> Player {
    let mut player = Player::connect(node).await;
    player.request("Chat.join", "0").await;
    player
}

#[tokio::test(start_paused = true)]
async fn the_stamp_that_an_eviction_needs_lasts_until_the_member_leaves_or_is_kept() {
    let cluster = two_nodes(chat).await;
    let node = cluster.node("one");
    let _player = member_at(node).await;
    let pond = node.shared().groups.find("pond").unwrap();
    let member = pond.members().pop().unwrap();
    let id = member.id();
    assert_eq!(pond.stamp(id, 1), Some(1));
    assert_eq!(pond.stamp(id, 2), Some(1));

    pond.remove(&member).unwrap();
    assert_eq!(pond.stamp(id, 3), None);
    pond.add(&member).unwrap();
    assert_eq!(pond.stamp(id, 4), Some(4));

    assert!(pond.clear_stamp(id));
    assert_eq!(pond.stamp(id, 5), Some(5));
}

#[tokio::test(start_paused = true)]
async fn a_named_group_moves_with_its_session() {
    let cluster = two_nodes(chat).await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = member_at(one).await;
    for (from, to) in [(one, two), (two, one)] {
        player.resume_at(to).await;
        player.ask("Chat.say", "hi");
        assert_eq!([player.push().await, player.response().await], ["hi", "1"]);
        assert_eq!((members(from), members(to)), (0, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn changes_of_a_call_that_runs_at_the_old_gate_follow_the_session() {
    // Before and after the old gate has the confirmation of the new one.
    for is_confirmed in [false, true] {
        let cluster = two_nodes(chat).await;
        let (one, two) = (cluster.node("one"), cluster.node("two"));
        let mut player = Player::connect(one).await;
        player.ask("Chat.join", "200");
        player.flush().await;
        sleep(MOMENT).await;
        let delay_confirmation = async {
            if !is_confirmed {
                // The claim gets through, and its response is held until the other direction is blocked.
                cluster.cut_one_way("one", "two");
                sleep(MOMENT / 10).await;
                cluster.heal();
                cluster.cut_one_way("two", "one");
                sleep(3 * MOMENT).await;
                cluster.heal();
            }
        };
        tokio::join!(biased; delay_confirmation, player.resume_at(two));
        player.response().await;
        sleep(MOMENT).await;
        assert_eq!((members(one), members(two)), (0, 1));
        assert_eq!(two.sessions().of_uid("ann")[0].shared::<u64>("joined_after"), Some(200));
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_of_a_backend_that_its_old_gate_adds_during_a_move_keeps_one_membership() {
    let mut cluster = two_nodes(chat).await;
    let backend = App::for_tests().route("Lobby.join", |session: Session, groups: Groups| async move {
        Ok(groups.group("pond").add(&session)?)
    });
    cluster.start("backend", backend).await.unwrap();
    sleep(MOMENT).await;

    let nodes = [cluster.node("one"), cluster.node("two"), cluster.node("backend")];
    let mut player = Player::connect(nodes[0]).await;
    player.request("Lobby.join", "0").await;
    player.ask("Chat.join", "200");
    player.flush().await;
    sleep(MOMENT).await;
    player.resume_at(nodes[1]).await;
    sleep(10 * MOMENT).await;

    assert_eq!(nodes.map(|node| members(node)), [0, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_member_stays_in_the_group_of_the_node_that_has_its_key() {
    let cluster = two_nodes(|| chat().dispatch_by("Chat", |_| b"pond".to_vec())).await;
    let mut other = member_at(cluster.node("one")).await;
    let mut nodes = [cluster.node("one"), cluster.node("two")];
    nodes.sort_by_key(|node| members(node));
    let [second, keeper] = nodes;
    let mut player = member_at(keeper).await;
    for gate in [second, keeper, second] {
        player.resume_at(gate).await;
        player.ask("Chat.say", "hi");
        assert_eq!([player.push().await, player.response().await, other.push().await], ["hi", "2", "hi"]);
        assert_eq!((members(keeper), members(second)), (2, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_stays_in_the_group_of_a_service_that_its_new_gate_lacks() {
    let mut cluster = TestCluster::new();
    cluster.start("chat", chat()).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let mut player = member_at(cluster.node("chat")).await;
    player.resume_at(cluster.node("gate")).await;
    player.ask("Chat.say", "hi");
    assert_eq!([player.push().await, player.response().await], ["hi", "1"]);
}

fn send(node: &Node, to: &Recipients, line: &'static str) {
    let push = Push::raw("onLine".to_owned(), line.into(), to.clone(), BTreeSet::new());
    node.extract::<Reach>().unwrap().push_without_waiting(push);
}

#[tokio::test(start_paused = true)]
async fn pushes_by_name_arrive_once_and_in_order_whichever_link_stalls_during_a_move() {
    let recipients =
        [Recipients::Group("pond".to_owned()), Recipients::Users(vec!["ann".to_owned()]), Recipients::All];
    for to in &recipients {
        for (from, stalled) in [("sender", "one"), ("sender", "two"), ("two", "sender")] {
            let mut cluster = two_nodes(chat).await;
            cluster.start("sender", App::for_tests()).await.unwrap();
            sleep(MOMENT).await;
            let sender = cluster.node("sender");
            send(sender, &recipients[0], "before the join");
            let mut player = member_at(cluster.node("one")).await;

            cluster.cut_one_way(from, stalled);
            send(sender, to, "before");
            sleep(MOMENT).await;
            player.resume_at(cluster.node("two")).await;
            send(sender, to, "during");
            sleep(7 * MOMENT).await;
            cluster.heal();
            send(sender, to, "after");
            sleep(MOMENT).await;
            send(sender, to, "end");

            for line in ["before", "during", "after", "end"] {
                assert_eq!(player.push().await, line, "{to:?}, stalled from {from} to {stalled}");
            }
        }
    }
}

/// A lobby whose members are in the group `lake`.
fn lobby() -> App {
    gate().route("Lobby.join", |session: Session, groups: Groups| async move {
        Ok(groups.group("lake").add(&session)?)
    })
}

fn both_groups() -> Recipients {
    Recipients::Groups(vec!["pond".to_owned(), "lake".to_owned()])
}

/// Adds the node `sender`, and returns a client of the gate `one` that is in both groups.
async fn member_of_both_groups(cluster: &mut TestCluster) -> Player {
    cluster.start("sender", App::for_tests()).await.unwrap();
    sleep(30 * MOMENT).await;
    send(cluster.node("sender"), &both_groups(), "before the joins");
    sleep(MOMENT).await;

    let mut player = Player::connect(cluster.node("one")).await;
    player.link_gates(cluster.node("one"), cluster.node("two")).await;
    player.request("Chat.join", "0").await;
    player.request("Lobby.join", "0").await;
    sleep(MOMENT).await;
    player
}

#[tokio::test(start_paused = true)]
async fn a_push_to_two_groups_arrives_once_if_the_session_moves_between_its_copies() {
    let mut cluster = two_nodes(chat).await;
    cluster.start("backend", lobby()).await.unwrap();
    let mut player = member_of_both_groups(&mut cluster).await;
    let sender = cluster.node("sender");

    cluster.cut_one_way("sender", "backend");
    send(sender, &both_groups(), "before the claim");
    assert_eq!(player.push().await, "before the claim");

    let delay_grant = async {
        cluster.cut_one_way("one", "two");
        sleep(MOMENT).await;
        send(sender, &both_groups(), "after the claim");
        sleep(MOMENT).await;
        cluster.heal_between("one", "two");
    };
    tokio::join!(biased; delay_grant, player.resume_at(cluster.node("two")));
    sleep(MOMENT).await;

    // This push follows the backend's copies of the other two.
    cluster.heal();
    send(sender, &Recipients::Group("lake".to_owned()), "end");
    assert_eq!([player.push().await, player.push().await], ["after the claim", "end"]);
}

#[tokio::test(start_paused = true)]
async fn a_push_to_two_groups_that_both_gates_accept_during_a_move_is_a_gap() {
    let mut cluster = TestCluster::new();
    for (name, app) in [("one", gate()), ("two", lobby()), ("backend", chat())] {
        cluster.start(name, app).await.unwrap();
    }
    let mut player = member_of_both_groups(&mut cluster).await;

    // The old gate stays frozen, and queues the backend's copy while the new gate delivers its own.
    let delay_confirmation = async {
        cluster.cut_one_way("one", "two");
        sleep(MOMENT / 10).await;
        cluster.heal();
        cluster.cut_one_way("two", "one");
        sleep(MOMENT).await;
        send(cluster.node("sender"), &both_groups(), "hi");
        sleep(MOMENT).await;
        cluster.heal();
    };
    tokio::join!(biased; delay_confirmation, player.resume_at(cluster.node("two")));

    assert_eq!(player.push().await, "hi");
    // The notice and the second copy may arrive in either order.
    let next = [player.event().await, player.event().await];
    let is_gap =
        |event: &ClientEvent| matches!(event, ClientEvent::Push { route, .. } if route == "$session.gap");
    assert!(next.iter().any(is_gap), "{next:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_moves_on_before_it_has_caught_up_misses_nothing() {
    let mut cluster = two_nodes(chat).await;
    cluster.start("three", chat()).await.unwrap();
    cluster.start("sender", App::for_tests()).await.unwrap();
    sleep(MOMENT).await;
    let pond = Recipients::Group("pond".to_owned());
    let mut player = member_at(cluster.node("one")).await;

    cluster.cut("sender", "two");
    player.resume_at(cluster.node("two")).await;
    sleep(MOMENT).await;
    send(cluster.node("sender"), &pond, "missed");
    player.resume_at(cluster.node("three")).await;
    sleep(MOMENT).await;
    cluster.heal();
    sleep(MOMENT).await;
    send(cluster.node("sender"), &pond, "end");

    assert_eq!([player.push().await, player.push().await], ["missed", "end"]);
}

#[tokio::test(start_paused = true)]
async fn a_session_that_is_removed_from_a_group_while_it_moves_does_not_bring_the_group_along() {
    let cluster = two_nodes(chat).await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = member_at(one).await;
    player.ask("Chat.think", "500");
    player.flush().await;
    sleep(MOMENT).await;
    player.resume_at(two).await;
    two.shared().groups.group("pond").remove(&two.sessions().of_uid("ann")[0]).unwrap();
    player.response().await;
    assert_eq!(player.request("Chat.say", "hi").await, "0");
    assert_eq!((members(one), members(two)), (0, 0));
}
