//! Frames for clients arrive once and in order over any number of links, or their loss is reported.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{FrameMessage, Push};
use dunlin_links::{IncomingLink, Loss, SendError};
use tokio::time::sleep;

use crate::rig::{Deferred, Node, Rig, until};

fn push(session: u64, len: usize) -> Push {
    Push { sessions: vec![session], body: vec![0; len].into(), ..Push::default() }
}

fn link(node: &Node) -> Arc<IncomingLink> {
    node.notes.link.lock().unwrap().clone().unwrap()
}

/// The sessions of the pushes and gaps that have arrived; `true` for a gap.
fn received(node: &Node) -> Vec<(u64, bool)> {
    let sessions = |message: &FrameMessage| match message {
        FrameMessage::Push(push) => vec![(push.sessions[0], false)],
        FrameMessage::Gap(gap) => gap.sessions.iter().map(|session| (*session, true)).collect(),
        _ => Vec::new(),
    };
    node.notes.frames.lock().unwrap().iter().flat_map(sessions).collect()
}

async fn linked() -> (Rig, Node, Node) {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    gate.peer(&backend).await;
    (rig, backend, gate)
}

#[tokio::test(start_paused = true)]
async fn pushes_arrive_once_and_in_order_although_links_are_reset() {
    let (rig, backend, gate) = linked().await;
    let mut random = fastrand::Rng::with_seed(1);
    for number in 0..2_000 {
        link(&backend).send(push(number, 10)).unwrap();
        match number % 50 {
            40 => rig.network.cut_one_way("backend", "gate"),
            49 => {
                rig.network.reset("backend", "gate");
                rig.network.heal();
            }
            _ => {}
        }
        sleep(Duration::from_millis(random.u64(0..30))).await;
    }
    sleep(Duration::from_secs(2)).await;
    assert!(gate.peer(&backend).await.links() > 30);
    assert!(received(&gate).into_iter().eq((0..2_000).map(|number| (number, false))));
    assert_eq!(*gate.notes.losses.lock().unwrap(), []);
    assert!(backend.notes.forgotten.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_given_up_a_link_is_forgotten_before_its_next_one() {
    let rig = Rig::new();
    let mut patient = rig.config("backend");
    patient.timing.comeback = Duration::from_secs(60);
    let (backend, gate) = (rig.start(&patient, &["Echo"]).await, rig.node("gate", &[]).await);
    gate.peer(&backend).await;
    rig.network.cut("backend", "gate");
    link(&backend).send(push(1, 10)).unwrap();
    sleep(Duration::from_secs(4)).await;
    assert_eq!(*gate.notes.losses.lock().unwrap(), [(Loss::Sessions, 0)]);
    rig.network.heal();
    gate.peer(&backend).await;
    assert_eq!(backend.notes.forgotten.lock().unwrap().len(), 1);
    link(&backend).send(push(2, 10)).unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(received(&gate), [(2, false)]);
}

#[tokio::test(start_paused = true)]
async fn an_overload_causes_one_gap_for_the_sessions_of_the_rejected_pushes() {
    let (rig, backend, gate) = linked().await;
    rig.network.cut_one_way("backend", "gate");
    let accepted = (0..100).take_while(|_| link(&backend).send(push(1, 1 << 20)).is_ok()).count();
    assert_eq!(accepted, 16);
    assert_eq!(link(&backend).send(push(2, 1)), Err(SendError::Overloaded));
    rig.network.heal();
    until(|| (received(&gate).len() == 18).then_some(())).await;
    link(&backend).send(push(3, 1)).unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(received(&gate)[15..], [(1, false), (1, true), (2, true), (3, false)]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_parts_has_delivered_all_frames() {
    let (_rig, backend, gate) = linked().await;
    (0..5).for_each(|number| link(&backend).send(push(number, 1 << 20)).unwrap());
    link(&backend).part().await;
    assert_eq!(link(&backend).send(push(5, 1)), Err(SendError::Unreachable));
    backend.stop().await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(*gate.notes.losses.lock().unwrap(), [(Loss::Stopped, 5)]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_stopped_is_not_lost_before_a_busy_host_knows_why() {
    let (_rig, backend, gate) = linked().await;
    let id = backend.cluster.node_id();
    backend.cluster.drain().await.unwrap();
    link(&backend).part().await;
    *gate.notes.deferred.lock().unwrap() = Some(Deferred::default());
    backend.stop().await;
    while gate.notes.losses.lock().unwrap().is_empty() {
        sleep(Duration::from_millis(10)).await;
        assert!(!gate.cluster.is_lost(id));
        let jobs = gate.notes.deferred.lock().unwrap().replace(Deferred::default()).unwrap();
        jobs.0.into_iter().for_each(|job| job());
    }
    sleep(Duration::from_millis(10)).await;
    assert_eq!(*gate.notes.losses.lock().unwrap(), [(Loss::Stopped, 0)]);
    assert!(gate.cluster.is_lost(id));
}
