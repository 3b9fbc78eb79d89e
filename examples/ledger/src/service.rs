//! Connects Raft's outputs to the disk, the peers, the state machine and the waiting clients.

use std::collections::HashMap;

use anyhow::{Context, Result};
use bytes::{Buf, Bytes};
use dunlin_raft::{Application, ChangeError, Status, Write};
use dunlin_rafthost::log::Batch;
use dunlin_rafthttp::raftpb::{ConfChangeV2, ConfState, Entry, Message, Snapshot, SnapshotMetadata};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, to_value};

use super::codec;
use super::members::Members;
use super::peers::Peers;
use super::request::{Failure, Operation, Proposal, Request};
use super::state::State;
use super::storage::Storage;

pub(super) struct Service {
    storage: Storage,
    pub(super) peers: Peers,
    replicated: Replicated,
    /// Requests that wait for a quorum, by ID.
    pub(super) pending: HashMap<u64, Request>,
}

/// The contents of a snapshot.
#[derive(Default, Serialize, Deserialize)]
struct Replicated {
    state: State,
    members: Members,
}

impl Replicated {
    fn decode(snapshot: &Snapshot) -> Result<Self> {
        codec::decode(&snapshot.data).context("cannot decode a snapshot")
    }
}

impl Service {
    pub(super) fn new(storage: Storage, peers: Peers) -> Self {
        Self { storage, peers, replicated: Replicated::default(), pending: HashMap::new() }
    }

    pub(super) fn members(&self) -> &Members {
        &self.replicated.members
    }

    /// Responds to a request if its client is waiting on this member.
    fn respond(&mut self, request_id: u64, response: Result<Value, Failure>) {
        if let Some(request) = self.pending.remove(&request_id) {
            request.reply.send(response).ok();
        }
    }
}

impl Application for Service {
    type Error = anyhow::Error;

    fn persist(&mut self, write: &Write) -> Result<()> {
        // The leader may run another version, so check its snapshot before it replaces this member's log.
        if let Some(snapshot) = &write.snapshot {
            Replicated::decode(snapshot)?;
        }
        self.storage.write(write)
    }

    fn send(&mut self, messages: Vec<Message>, status: &Status) {
        self.peers.transport.set_progress(status.term, status.last_index);
        self.peers.transport.send(messages);
    }

    fn apply(&mut self, entry: &Entry) -> Result<()> {
        let Proposal { request_id, body } = Proposal::decode(&entry.data)?;
        let outcome = self.replicated.state.apply(body);
        self.respond(request_id, to_value(outcome).map_err(Failure::Unencodable));
        Ok(())
    }

    fn admit_change(&mut self, change: &ConfChangeV2) -> bool {
        // If the change can't be decoded, `change_members` stops this member.
        if let Ok(Proposal { request_id, body }) = Proposal::decode(&change.context)
            && let Err(error) = self.replicated.members.check(&body)
        {
            self.respond(request_id, Err(Failure::Rejected(error.to_string())));
            return false;
        }
        true
    }

    fn change_members(
        &mut self,
        change: &ConfChangeV2,
        outcome: Result<&ConfState, ChangeError>,
    ) -> Result<()> {
        let Proposal { request_id, body } = Proposal::decode(&change.context)?;
        if let Err(error) = outcome {
            self.respond(request_id, Err(Failure::Rejected(error.to_string())));
            return Ok(());
        }

        self.replicated.members.apply(body);
        self.respond(request_id, Ok(json!(self.replicated.members.urls)));
        self.peers.update(&self.replicated.members)
    }

    fn snapshot(&mut self, metadata: &SnapshotMetadata) -> Result<Bytes> {
        let data = codec::encode::<Replicated>(&self.replicated).context("cannot encode a snapshot")?;
        self.storage.write_snapshot(metadata, &data, Batch::default())?;
        Ok(data)
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<()> {
        self.replicated = Replicated::decode(snapshot)?;
        self.peers.update(&self.replicated.members)
    }

    fn read(&mut self, mut context: Bytes) {
        if let Ok(request_id) = context.try_get_u64()
            && let Some(Request { operation: Operation::Query(query), .. }) = self.pending.get(&request_id)
        {
            let result = self.replicated.state.query(query);
            self.respond(request_id, to_value(result).map_err(Failure::Unencodable));
        }
    }
}
