//! Links over gRPC: which nodes use through a proxy that passes only HTTP.

use dunlin_cluster_proto::frame::{FrameMessage, Push};
use dunlin_links::Network as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};

use super::call;
use crate::rig::{Node, Rig, until};

const BAD_REQUEST: &[u8] = b"HTTP/1.1 400 Bad Request\r\n\r\n";

/// Starts a backend behind a proxy that responds to anything but HTTP/2 with `rejection`.
async fn proxied_backend(rig: &Rig, rejection: &'static [u8]) -> Node {
    let (mut config, proxy) = (rig.config("backend"), rig.network.addr_of("proxy"));
    let mut listening = rig.network.listen(&proxy).await.unwrap();
    let (network, addr) = (rig.network.clone(), config.listen.clone());
    tokio::spawn(async move {
        while let Ok(mut client) = listening.accept().await {
            if client.read_u8().await.unwrap() != b'P' {
                client.write_all(rejection).await.unwrap();
                continue;
            }
            let mut node = network.dial("proxy", &addr).await.unwrap();
            node.write_u8(b'P').await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut node).await });
        }
    });

    config.advertise = Some(proxy);
    rig.start(&config, &["Echo"]).await
}

#[tokio::test(start_paused = true)]
async fn calls_and_pushes_pass_and_a_new_link_continues_the_last_one() {
    let rig = Rig::new();
    let (backend, gate) = (proxied_backend(&rig, BAD_REQUEST).await, rig.node("gate", &[]).await);
    let peer = gate.peer(&backend).await;
    peer.call(call("Echo.say", 1)).unwrap().await.unwrap();
    let (link, push) = (backend.notes.link.lock().unwrap().clone().unwrap(), Push::default());
    rig.network.cut("proxy", "gate");
    link.send(push.clone()).unwrap();
    rig.network.reset("proxy", "gate");
    rig.network.heal();
    until(|| gate.notes.frames.lock().unwrap().contains(&FrameMessage::Push(push.clone())).then_some(()))
        .await;
    assert_eq!((peer.links(), gate.notes.losses.lock().unwrap().len()), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_has_its_reason_with_and_without_grpc() {
    for has_only_grpc in [true, false] {
        let rig = Rig::new();
        let backend = if has_only_grpc {
            proxied_backend(&rig, BAD_REQUEST).await
        } else {
            rig.node("backend", &["Echo"]).await
        };
        let mut config = rig.config("foreign");
        "other".clone_into(&mut config.cluster);
        let foreign = rig.start(&config, &[]).await;
        let peer = foreign.cluster.peer(backend.cluster.node_id()).unwrap();
        assert!(!peer.linked().await);
        // The first attempt through a proxy only finds out that it needs gRPC.
        let cause =
            until(|| peer.outage().map(|outage| outage.cause).filter(|cause| !cause.contains("proxy"))).await;
        assert!(cause.starts_with("the node rejected the link: "), "{cause}");
        assert!(cause.contains("this node belongs to the cluster `"), "{cause}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_behind_a_proxy_that_passes_only_http_gets_its_link() {
    let empty_settings = b"\0\0\0\x04\0\0\0\0\0";
    let settings = b"\0\0\x06\x04\0\0\0\0\0\0\x03\0\0\0\x80";
    for rejection in [BAD_REQUEST, empty_settings, settings] {
        let rig = Rig::new();
        let (backend, gate) = (proxied_backend(&rig, rejection).await, rig.node("gate", &[]).await);
        gate.peer(&backend).await.call(call("Echo.say", 1)).unwrap().await.unwrap();
    }
}
