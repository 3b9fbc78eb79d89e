//! Received and sent messages of a member, as its transport and its task handle them.

use std::collections::BTreeSet;

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{ConfChangeV2, Message};
use dunlin_rafthttp::{Admission, AdmitError, LocalView, MemberId, UnknownPeers, admit};

use super::requests::check_change;
use super::{Member, Running};
use crate::bug::Bug;
use crate::environment::{Envelope, Environment};
use crate::machine::Machine;

impl Member {
    /// Handles a received message, first in the transport, then in the task.
    pub(crate) fn handle_message(&mut self, mut envelope: Envelope, environment: &mut Environment) {
        let Some(running) = &mut self.running else {
            environment.lose(&envelope);
            return;
        };
        running.connections.insert(envelope.from, envelope.place);
        running.received_from.insert(envelope.from);

        let me = MemberId(self.id);
        // Each request contains the sender's address, so an unknown member becomes known soon.
        let joining = (1..=environment.plan.members).map(MemberId).collect();
        let none = BTreeSet::new();
        let view = LocalView {
            me,
            sender: MemberId(envelope.from),
            members: &running.known,
            joining: &joining,
            removed: &none,
            unknown_peers: UnknownPeers::Announced,
            term: running.view.0,
            last_index: running.view.1,
        };
        let admission = admit(&view, &mut envelope.message);

        if let Some(database) = envelope.database.clone() {
            // The transport writes the database before it delivers the message.
            let is_written = self.directory.room.fits_received();
            self.leave_remains(is_written, environment);
            environment.tell_sender(&envelope, is_written && admission.is_ok());
            let is_kept = || admission == Ok(Admission::Deliver);
            if !is_written || (is_kept() && !self.receive_snapshot(&envelope.message, database, environment))
            {
                return;
            }
        }

        match admission {
            Ok(Admission::Deliver) => {
                if let Some(running) = &mut self.running {
                    running.restored = running.restored.max(envelope.message.snapshot.metadata.index);
                    running.hear(self.id, envelope.message, environment);
                }
                self.wake(environment);
            }
            Ok(Admission::Ignore(ignored)) => {
                environment.note(3, [self.id, envelope.from, 0], || {
                    format!("{} ignores a message of {}: {ignored}", self.id, envelope.from)
                });
            }
            // A member that has just restarted from an early snapshot does not know all members yet.
            Err(rejection @ AdmitError::UnknownPeer { .. }) => {
                environment.note(13, [self.id, envelope.from, 0], || {
                    format!("{} refuses a message of {}: {rejection}", self.id, envelope.from)
                });
            }
            Err(rejection) => {
                let text = format!("member {} refuses a message of {}: {rejection}", self.id, envelope.from);
                environment.fail("members refuse nothing of each other", text);
            }
        }
    }

    /// Keeps the database of a received snapshot if it is valid.
    fn receive_snapshot(
        &mut self,
        message: &Message,
        database: Bytes,
        environment: &mut Environment,
    ) -> bool {
        let index = message.snapshot.metadata.index;
        let store = Machine::from_image(environment.plan.subject, &database);
        let fits = store.is_ok_and(|store| store.applied() == index);
        if !fits && !environment.has(Bug::SnapshotOfOtherIndex) {
            let text = format!("member {} received an invalid snapshot of index {index}", self.id);
            environment.fail("snapshots are what they say", text);
            return false;
        }
        self.directory.snapshots.insert(index, database);
        true
    }

    fn envelope(&self, message: Message, database: Option<Bytes>) -> Envelope {
        let connections = self.running.as_ref().map(|running| &running.connections);
        let to_place = connections.and_then(|connections| connections.get(&message.to)).copied();
        let to_place = to_place.unwrap_or(message.to);
        Envelope { from: self.id, place: self.place, to_place, life: self.life, message, database }
    }

    pub(super) fn send(&self, messages: Vec<Message>, environment: &mut Environment) {
        for message in messages {
            environment.note(5, [self.id, message.to, message.index], || {
                let kind = message.msg_type().map_or_else(|_| "?".to_owned(), |kind| format!("{kind:?}"));
                let to = message.to;
                let term = message.term;
                let index = message.index;
                let commit = message.commit;
                let entries = message.entries.len();
                let reject = message.reject;
                format!("{} -> {to} {kind} term {term} index {index} commit {commit} entries {entries} reject {reject}", self.id)
            });
            environment.send(self.envelope(message, None));
        }
    }

    /// Sends snapshots with their databases.
    pub(super) fn send_snapshots(&self, messages: Vec<Message>, environment: &mut Environment) {
        for message in messages {
            let index = message.snapshot.metadata.index;
            environment.note(6, [self.id, message.to, index], || {
                format!("{} -> {} snapshot of {index}", self.id, message.to)
            });
            let Some(database) = self.directory.snapshots.get(index) else {
                environment.fail(
                    "snapshots are there",
                    format!("member {} has no snapshot {index} to send", self.id),
                );
                return;
            };
            environment.send(self.envelope(message, Some(database)));
        }
    }
}

impl Running {
    /// The task handles a message.
    fn hear(&mut self, me: u64, message: Message, environment: &mut Environment) {
        let from = message.from;
        let voters = self.driver.conf_state().voters;
        self.contact.receive(from);
        let check = |change: &ConfChangeV2| check_change(self.store.roster(), &voters, change);
        if let Err(error) = self.driver.handle_message(message, check) {
            environment.note(14, [me, from, 0], || {
                format!("{me} does not propose what {from} passed on: {error:?}")
            });
        }
        // No voter of the simulation is started from an old copy, so this would stop a sound one.
        if let Some(old_copy) = self.driver.old_copy() {
            environment.fail("no directory is taken for an old copy", old_copy.to_string());
        }
    }

    /// Proposes changes that waited for the one that was applied now.
    pub(super) fn take_forwarded_changes(&mut self, me: u64, environment: &mut Environment) {
        if let Some(message) = self.driver.take_forwarded_changes() {
            self.hear(me, message, environment);
        }
    }
}
