//! Starts a member, and passes ticks, messages and requests to Raft. It waits for the disk, so it runs on a
//! thread of its own.

use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use dunlin_raft::{Config, Raft, Recovered, Replica, StepError};
use dunlin_rafthost::log::Identity;
use dunlin_rafthttp::raftpb::{ConfChangeV2, Message};
use dunlin_rafthttp::{ClusterId, MemberId, SnapshotStatus, Transport};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::Arguments;
use super::members::Change;
use super::peers::{Inbox, Peers};
use super::request::{Failure, Operation, Proposal, Request};
use super::service::Service;
use super::storage::Storage;

/// With the default `Config`, followers replace a silent leader after one to two seconds.
const TICK: Duration = Duration::from_millis(100);

/// Maximum number of inputs that share one disk write.
const BATCH_LEN_MAX: usize = 256;

/// Maximum number of waiting requests, which bounds memory while there is no quorum.
pub(super) const REQUESTS_MAX: usize = 4096;

pub(super) struct Node {
    replica: Replica<Service>,
    inbox: Inbox,
}

impl Node {
    pub(super) fn open(arguments: &Arguments) -> Result<Self> {
        let Arguments { id, cluster_id, .. } = *arguments;
        let (storage, mut recovered) = Storage::open(&arguments.dir, Identity { cluster_id, member_id: id })?;
        if recovered == Recovered::default() && !arguments.founders.is_empty() {
            recovered = bootstrap(arguments)?;
        }
        let raft = Raft::new(Config::new(id, fastrand::u64(..)), recovered)?;

        let builder = Transport::builder(MemberId(id), ClusterId(cluster_id));
        let (peers, inbox) = Peers::start(builder.urls([arguments.url.as_str()])?.plain_text())?;
        let replica = Replica::new(raft, Service::new(storage, peers))?;
        Ok(Self { replica: replica.with_snapshot_interval(arguments.snapshot_entries), inbox })
    }

    pub(super) fn transport(&self) -> &Transport {
        &self.replica.application().peers.transport
    }

    /// Runs until the disk fails, or a peer reports that this member was removed.
    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<Request>) -> Result<()> {
        let critical = self.transport().critical();
        let mut ticks = interval(TICK);
        // Catching up on ticks after a slow write would start a needless election.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            self.replica.advance()?;
            if let Some(reason) = *critical.borrow() {
                return Err(reason.into());
            }

            let mut messages = Vec::new();
            let mut requests = Vec::new();
            tokio::select! {
                _ = ticks.tick() => self.tick(),
                1.. = self.inbox.messages.recv_many(&mut messages, BATCH_LEN_MAX) => {
                    for message in messages {
                        self.handle_message(message);
                    }
                }
                1.. = queue.recv_many(&mut requests, BATCH_LEN_MAX) => {
                    for request in requests {
                        self.handle_request(request);
                    }
                }
                Some(id) = self.inbox.unreachable.recv() => self.replica.raft_mut().handle_unreachable(id.0),
                Some((id, status)) = self.inbox.snapshots.recv() => {
                    self.replica.raft_mut().handle_snapshot_sent(id.0, status == SnapshotStatus::Finished);
                }
            }
        }
    }

    fn tick(&mut self) {
        self.replica.raft_mut().handle_tick();
        // Raft may lose a request without notice, in which case its client times out.
        self.replica.application_mut().pending.retain(|_, request| !request.reply.is_closed());
    }

    fn handle_message(&mut self, message: Message) {
        match self.replica.raft_mut().handle_message(message) {
            // These are normal while the leader or the members change.
            Ok(()) | Err(StepError::ProposalDropped | StepError::UnknownMember { .. }) => {}
            Err(error) => tracing::error!(%error, "Raft rejected a message"),
        }
    }

    fn handle_request(&mut self, request: Request) {
        let request_id = fastrand::u64(1..);
        let response = match self.submit(request_id, &request.operation) {
            Ok(Submission::Pending) => {
                self.replica.application_mut().pending.insert(request_id, request);
                return;
            }
            Ok(Submission::Served(result)) => Ok(result),
            Ok(Submission::Dropped) => Err(Failure::Unavailable),
            Err(error) => Err(Failure::Rejected(format!("{error:#}"))),
        };
        request.reply.send(response).ok();
    }

    /// Passes an operation to Raft if it needs a quorum. Fails if the log can't store it.
    fn submit(&mut self, request_id: u64, operation: &Operation) -> Result<Submission> {
        let leader = NonZeroU64::new(self.replica.raft().status().leader);
        let is_available = leader.is_some() && self.replica.application().pending.len() < REQUESTS_MAX;

        let raft = self.replica.raft_mut();
        let submitted = match operation {
            Operation::Members => {
                let members = &self.replica.application().members().urls;
                return Ok(Submission::Served(json!({"leader": leader, "members": members})));
            }
            _ if !is_available => return Ok(Submission::Dropped),
            Operation::Command(body) => raft.propose(Proposal { request_id, body }.encode()?),
            Operation::Change(body) => raft.propose_change(&ConfChangeV2 {
                changes: vec![body.step()],
                context: Proposal { request_id, body }.encode()?,
                ..ConfChangeV2::default()
            }),
            Operation::Query(_) => {
                raft.read_index(Bytes::copy_from_slice(&request_id.to_be_bytes()));
                Ok(())
            }
        };

        Ok(if submitted.is_ok() { Submission::Pending } else { Submission::Dropped })
    }
}

enum Submission {
    Served(Value),
    /// `Service` responds once a quorum has confirmed the operation.
    Pending,
    Dropped,
}

/// Returns a new group's first entries, which add the founders like any later member.
fn bootstrap(arguments: &Arguments) -> Result<Recovered> {
    let founders = (1..).zip(&arguments.founders);
    let is_founder = founders.clone().any(|(id, url)| id == arguments.id && *url == arguments.url);
    ensure!(is_founder, "--url must be at position --id in --founders; to join a group, omit --founders");

    let mut contexts = Vec::new();
    for (id, url) in founders {
        let body = &Change::Add { id, url: url.clone() };
        contexts.push((id, Proposal { request_id: 0, body }.encode()?));
    }
    Ok(Recovered::bootstrap(contexts))
}
