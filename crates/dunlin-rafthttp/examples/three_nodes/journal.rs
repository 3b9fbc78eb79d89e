//! A member's application: lines of text in memory, in a group whose members never change.

use std::io::Write as _;

use bytes::Bytes;
use dunlin_raft::{Application, ChangeError, Status, Write};
use dunlin_rafthttp::Transport;
use dunlin_rafthttp::raftpb::{ConfChangeV2, ConfState, Entry, Message, Snapshot, SnapshotMetadata};

use crate::Error;

pub(crate) struct Journal {
    pub(crate) id: u64,
    pub(crate) transport: Transport,
    pub(crate) lines: Vec<String>,
}

impl Application for Journal {
    type Error = Error;

    // These members never restart. One that does must store every write.
    fn persist(&mut self, _: &Write) -> Result<(), Error> {
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>, status: &Status) {
        self.transport.set_progress(status.term, status.last_index);
        self.transport.send(messages);
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Error> {
        let line = String::from_utf8_lossy(&entry.data).into_owned();
        writeln!(std::io::stdout(), "member {} applies: {line}", self.id)?;
        self.lines.push(line);
        Ok(())
    }

    // The only changes add the founders, which are peers from the start.
    fn change_members(&mut self, _: &ConfChangeV2, _: Result<&ConfState, ChangeError>) -> Result<(), Error> {
        Ok(())
    }

    fn snapshot(&mut self, _: &SnapshotMetadata) -> Result<Bytes, Error> {
        Ok(serde_json::to_vec(&self.lines)?.into())
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        self.lines = serde_json::from_slice(&snapshot.data)?;
        Ok(())
    }

    // No member calls `read_index`.
    fn read(&mut self, _: Bytes) {}
}
