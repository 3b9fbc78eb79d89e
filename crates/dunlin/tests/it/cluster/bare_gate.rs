//! A gate without an application, whose sessions are only numbers. It shows the pushes as they cross a link.

use std::sync::{Arc, Mutex};

use dunlin_cluster_proto::frame::{Call, Client, Frame, FrameMessage, Outcome, Push};
use dunlin_links::{Host, IncomingLink, LinkHandler, Peer};

#[derive(Default)]
pub(crate) struct BareGate(Mutex<Vec<Push>>);

impl BareGate {
    pub(crate) fn take_pushes(&self) -> Vec<Push> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

struct NoFrames;

impl LinkHandler for NoFrames {
    fn handle_frame(&mut self, _: Frame) {}
}

impl Host for BareGate {
    fn accept(&self, _: Arc<IncomingLink>) -> Box<dyn LinkHandler> {
        Box::new(NoFrames)
    }

    fn forget(&self, _: u64) {}

    fn leave(&self, _: &Peer) {}

    fn alive(&self, _: &Peer) -> Vec<u64> {
        Vec::new()
    }

    fn handle_peer_frame(&self, _: &Arc<Peer>, frame: Frame) {
        if let Some(FrameMessage::Push(push)) = frame.message {
            self.0.lock().unwrap().push(push);
        }
    }
}

pub(crate) async fn outcome(peer: &Arc<Peer>, session: u64, route: &str, body: &str) -> Outcome {
    let call = Call {
        session,
        route: route.to_owned(),
        body: body.to_owned().into(),
        timeout_ms: 10_000,
        client: Some(Client::default()),
        ..Call::default()
    };
    peer.call(call).unwrap().await.unwrap()
}

pub(crate) async fn call(peer: &Arc<Peer>, session: u64, route: &str, body: &str) -> String {
    match outcome(peer, session, route, body).await {
        Outcome::Reply(reply) => String::from_utf8(reply.body.to_vec()).unwrap(),
        other => panic!("{route}: {other:?}"),
    }
}
