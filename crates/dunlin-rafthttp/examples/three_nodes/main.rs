//! Runs a three-member Raft group over loopback, with `dunlin-raft` as the core and nothing on disk. The
//! members elect a leader, the leader proposes its name, and all three apply it.
//!
//! Run it with `cargo run -p dunlin-rafthttp --example three_nodes`. For a disk log, restarts, reads and
//! membership changes, use `dunlin-replicated`.

mod journal;

use std::time::Duration;

use bytes::Bytes;
use dunlin_raft::{Config, Raft, Recovered, Replica, Role, StepError};
use dunlin_rafthttp::raftpb::Message;
use dunlin_rafthttp::{ClusterId, MemberId, ProcessError, SnapshotStatus, Transport};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::journal::Journal;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Passes messages and reports to the loop. Each kind has its own queue, so that nothing crowds out a
/// snapshot's report: the follower receives no entries until the leader has it.
struct Inbox {
    messages: mpsc::Sender<Message>,
    unreachable: mpsc::Sender<MemberId>,
    snapshots: mpsc::Sender<(MemberId, SnapshotStatus)>,
}

impl dunlin_rafthttp::Raft for Inbox {
    async fn process(&self, message: Message) -> Result<(), ProcessError> {
        self.messages.try_send(message).map_err(|_| ProcessError::Overloaded)
    }

    fn is_id_removed(&self, _id: MemberId) -> bool {
        false
    }

    fn report_unreachable(&self, id: MemberId) {
        self.unreachable.try_send(id).ok();
    }

    fn report_snapshot(&self, id: MemberId, status: SnapshotStatus) {
        self.snapshots.try_send((id, status)).ok();
    }
}

/// Runs one member until it has applied three proposals.
async fn member(id: u64, listener: TcpListener, urls: [String; 3]) -> Result<(), Error> {
    let (messages, mut received) = mpsc::channel(1024);
    let (unreachable, mut unreachable_reports) = mpsc::channel(1024);
    let (snapshots, mut snapshot_reports) = mpsc::channel(1024);
    let transport = Transport::builder(MemberId(id), ClusterId(0x1000))
        .urls([format!("http://{}", listener.local_addr()?).as_str()])?
        .plain_text()
        .start(Inbox { messages, unreachable, snapshots })?;
    for (peer, url) in (1..).zip(&urls).filter(|(peer, _)| *peer != id) {
        transport.add_peer(MemberId(peer), [url.as_str()])?;
    }
    let serving = transport.clone();
    tokio::spawn(async move { serving.serve(listener, std::future::pending()).await });

    let founders = Recovered::bootstrap([1, 2, 3].map(|id| (id, Bytes::new())));
    let journal = Journal { id, transport: transport.clone(), lines: Vec::new() };
    let mut replica = Replica::new(Raft::new(Config::new(id, id), founders)?, journal)?;

    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    let mut proposals = tokio::time::interval(Duration::from_secs(1));
    while replica.application().lines.len() < 3 {
        let raft = replica.raft_mut();
        tokio::select! {
            _ = ticks.tick() => raft.handle_tick(),
            _ = proposals.tick() => if raft.status().role == Role::Leader {
                // If the proposal is dropped, the next one serves as a retry.
                raft.propose(format!("{id} leads").into()).ok();
            },
            Some(message) = received.recv() => match raft.handle_message(message) {
                // A proposal with no leader and a response from an unknown member are both harmless.
                Ok(()) | Err(StepError::ProposalDropped | StepError::UnknownMember { .. }) => {}
                Err(error) => return Err(error.into()),
            },
            Some(peer) = unreachable_reports.recv() => raft.handle_unreachable(peer.0),
            Some((peer, status)) = snapshot_reports.recv() => {
                raft.handle_snapshot_sent(peer.0, status == SnapshotStatus::Finished);
            }
        }
        replica.advance()?;
    }

    // The other members still need this one for their quorum.
    tokio::time::sleep(Duration::from_secs(1)).await;
    transport.stop().await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut listeners = Vec::new();
    for _ in 0..3 {
        listeners.push(TcpListener::bind("127.0.0.1:0").await?);
    }
    let urls = [0, 1, 2].map(|n| listeners[n].local_addr().map(|addr| format!("http://{addr}")));
    let [one, two, three] = urls;
    let urls = [one?, two?, three?];
    let members = (1..).zip(listeners).map(|(id, listener)| tokio::spawn(member(id, listener, urls.clone())));
    for member in members.collect::<Vec<_>>() {
        member.await??;
    }
    Ok(())
}
