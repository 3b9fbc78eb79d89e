//! Two gates of a cluster whose shards are blocked.

use dunlin::{ClusterConfig, Logins};
use dunlin_registry::MemoryRegistry;

use super::*;

async fn two_gates(app: impl Fn() -> App) -> [Node; 2] {
    let registry = MemoryRegistry::new();
    let start =
        |name| serve(app().cluster(ClusterConfig::new(name, "127.0.0.1:0").registry(registry.clone())));
    let nodes = [start("one").await.0, start("two").await.0];
    let is_linked = |node: &Node| node.links().iter().any(|link| link.is_up) && node.check_state().is_ok();
    eventually("links in both directions", || nodes.iter().all(is_linked)).await;
    nodes
}

async fn readiness([one, two]: &[Node; 2]) -> [bool; 2] {
    let (one, two) = tokio::join!(one.ready(PROBE_TIME), two.ready(PROBE_TIME));
    [one.is_ok(), two.is_ok()]
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_gate_without_a_free_shard_is_ready_only_if_the_other_gate_has_none_either() {
    let gate = Gate::default();
    let _opener = Opener(gate.clone());
    let nodes = two_gates(|| app(&gate, Resume::default(), &Journal::default())).await;
    let mut blockers = Vec::new();
    for (node, wanted) in nodes.iter().zip([[false, true], [true, true]]) {
        for shard in 0..2 {
            blockers.push(block_shard(node, shard, &gate).await);
        }
        let settling = async {
            while let ready = readiness(&nodes).await
                && ready != wanted
            {
                assert!(ready[1], "the last gate has left the balancer");
                sleep(PROBE_TIME).await;
            }
        };
        timeout(PATIENCE, settling).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn claims_that_a_blocked_shard_could_not_handle_do_not_delay_the_move_afterwards() {
    let gate = Gate::default();
    let [one, two] = two_gates(|| app(&gate, Resume::default(), &Journal::default())).await;
    assert_session_waits_for_its_shard(&one, &two, &gate).await;
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn after_blocked_wait_another_gate_serves_the_client_and_no_call_of_its_old_session_runs() {
    let (gate, journal) = (Gate::default(), Journal::default());
    let resume = Resume::default().blocked_wait(Duration::from_secs(1));
    let [one, two] = two_gates(|| app(&gate, resume.clone(), &journal)).await;
    assert_session_is_replaced(&one, &two, &gate, &journal).await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_user_whose_session_is_on_a_blocked_shard_can_log_in_on_another_gate() {
    let gate = Gate::default();
    let _opener = Opener(gate.clone());
    let app = || app(&gate, Resume::default(), &Journal::default()).logins(Logins::newest_wins());
    let [one, two] = two_gates(app).await;
    let mut player = Player::connect(&one).await;
    call(&mut player.wire, "Session.login", json!(null)).await;
    let _blocker = block_shard(&one, 0, &gate).await;
    call(&mut client(&two).await, "Session.login", json!(null)).await;
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_client_of_a_vanished_gate_does_not_wait_for_a_blocked_shard_of_another() {
    let gate = Gate::default();
    let _opener = Opener(gate.clone());
    let [one, two] = two_gates(|| app(&gate, Resume::default(), &Journal::default())).await;
    let player = Player::connect(&one).await;
    let _blocker = block_shard(&one, 0, &gate).await;
    player.probe(&one, 503).await;
    let (_, response) =
        shake_hands(&two, 2, json!({ "token": player.altered_token(4), "received": 0 })).await;
    assert_eq!(response["sys"]["resume"]["reason"], "gate_lost", "{response}");
}
