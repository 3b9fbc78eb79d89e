//! A dunlin node as a member of a Go master.

use std::time::Duration;

use tokio::time::sleep;

use super::go::{AsMaster, Go, Received};
use super::rig::{Rig, until};
use super::{body, call, request};
use crate::messages::MemberInfo;

#[tokio::test(start_paused = true)]
async fn a_node_registers_with_its_go_master_sends_heartheartbeats_and_unregisters() {
    let rig = Rig::new();
    let master = Go::start(&rig, "master", &["Chat"]).await;
    let (backend, gate) = (Go::start(&rig, "backend", &["Game"]).await, Go::start(&rig, "gate", &[]).await);
    master.set_master(AsMaster { is_old: false, members: vec![master.info(), backend.info()] });
    let node = rig.start(&rig.config("node").nano_master(master.addr()), &["Room"]).await;
    for service in ["Chat", "Game"] {
        let response =
            node.peer_with(service).await.call(call(5, &format!("{service}.echo"))).unwrap().await.unwrap();
        assert_eq!(body(&response), b"hi");
    }
    gate.handle_request(&node, request(&gate, 5, 1, "Room.echo")).await.unwrap();
    until(|| gate.has_received(|message| matches!(message, Received::Response(_))).then_some(())).await;
    sleep(Duration::from_secs(95)).await;
    let me =
        MemberInfo { label: "node".to_owned(), service_addr: node.addr(), services: vec!["Room".to_owned()] };
    let heartbeats =
        master.received(|message| if let Received::Heartbeat(info) = message { Some(info) } else { None });
    assert_eq!(heartbeats, vec![me.clone(); 4]);
    let registered =
        master.received(|message| if let Received::Register(info) = message { Some(info) } else { None });
    assert_eq!(registered, [me]);
    node.stop().await;
    let last = master.received(Some).pop().unwrap();
    assert!(matches!(last, Received::Unregister(addr) if addr == node.addr()));
}

#[tokio::test(start_paused = true)]
async fn repeated_notifications_of_a_member_have_no_effect() {
    let rig = Rig::new();
    let master = Go::start(&rig, "master", &[]).await;
    master.set_master(AsMaster { is_old: false, members: vec![master.info()] });
    let node = rig.start(&rig.config("node").nano_master(master.addr()), &["Room"]).await;
    let game = Go::start(&rig, "game", &["Game"]).await;
    master.new_member(&node, game.info()).await;
    let peer = node.peer_with("Game").await;
    master.new_member(&node, game.info()).await;
    // A node ignores a notification of itself.
    master
        .new_member(
            &node,
            MemberInfo { services: vec!["Self".to_owned()], service_addr: node.addr(), ..game.info() },
        )
        .await;
    sleep(Duration::from_secs(1)).await;
    assert!(node.cluster.peers_with("Self").is_empty());
    assert_eq!(node.cluster.peers_with("Game").len(), 1);
    game.handle_request(&node, request(&game, 5, 1, "Room.echo")).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    for _ in 0..2 {
        master.del_member(&node, game.addr()).await;
    }
    until(|| node.cluster.peers_with("Game").is_empty().then_some(())).await;
    until(|| (node.notes.forgotten.lock().unwrap().len() == 1).then_some(())).await;
    assert!(peer.is_up() && !peer.takes_new(), "running calls are still answered");
    sleep(Duration::from_secs(60)).await;
    assert!(!peer.is_up());
    assert_eq!(node.notes.forgotten.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_registers_again_after_it_lost_a_master_without_heartheartbeats() {
    let rig = Rig::new();
    let addr = rig.network.addr_of("master");
    let master = Go::start_at(&rig, "master", addr.clone(), &[]).await;
    let node = rig.config("node").nano_master(addr.clone());
    // An earlier process of the node is still registered.
    let previous = MemberInfo { service_addr: node.listen.clone(), ..MemberInfo::default() };
    master.set_master(AsMaster { is_old: true, members: vec![master.info(), previous] });
    let node = rig.start(&node, &["Room"]).await;
    let registered =
        |master: &Go| master.received(|message| matches!(message, Received::Register(_)).then_some(())).len();
    until(|| (registered(&master) == 1).then_some(())).await;
    sleep(Duration::from_secs(300)).await;
    assert_eq!(registered(&master), 1);
    master.kill();
    sleep(Duration::from_secs(10)).await;
    let master = Go::start_at(&rig, "master", addr, &[]).await;
    master.set_master(AsMaster { is_old: true, members: vec![master.info()] });
    until(|| (registered(&master) == 1).then_some(())).await;
    drop(node);
}

#[tokio::test(start_paused = true)]
async fn a_node_registers_once_with_a_restarted_master_that_has_heartheartbeats() {
    let rig = Rig::new();
    let addr = rig.network.addr_of("master");
    let master = Go::start_at(&rig, "master", addr.clone(), &[]).await;
    let backend = Go::start(&rig, "backend", &["Game"]).await;
    master.set_master(AsMaster { is_old: false, members: vec![backend.info()] });
    let node = rig.start(&rig.config("node").nano_master(addr.clone()), &["Room"]).await;
    node.peer_with("Game").await;
    master.kill();
    sleep(Duration::from_secs(10)).await;
    let master = Go::start_at(&rig, "master", addr, &[]).await;
    until(|| master.has_received(|message| matches!(message, Received::Register(_))).then_some(())).await;
    // The heartbeat adds the node silently, so it unregisters and registers to notify the other members.
    let calls = master.received(|message| match message {
        Received::Heartbeat(_) => Some("heartbeat"),
        Received::Unregister(_) => Some("unregister"),
        Received::Register(_) => Some("register"),
        _ => None,
    });
    assert_eq!(calls[..3], ["heartbeat", "unregister", "register"]);
    // A member that the new master does not know yet stays known.
    sleep(Duration::from_secs(1)).await;
    assert_eq!(node.cluster.peers_with("Game").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_alone_causes_no_new_registration() {
    let rig = Rig::new();
    let master = Go::start(&rig, "master", &[]).await;
    let node = rig.start(&rig.config("node").nano_master(master.addr()), &["Room"]).await;
    let heartbeats =
        || master.received(|message| matches!(message, Received::Heartbeat(_)).then_some(())).len();
    until(|| (heartbeats() == 1).then_some(())).await;
    rig.network.cut("node", "master");
    sleep(Duration::from_secs(60)).await;
    rig.network.heal();
    sleep(Duration::from_secs(60)).await;
    assert!(heartbeats() > 2);
    assert_eq!(master.received(|message| matches!(message, Received::Register(_)).then_some(())).len(), 1);
    drop(node);
}
