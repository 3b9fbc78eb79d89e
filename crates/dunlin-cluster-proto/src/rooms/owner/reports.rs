//! Reconciles the owner's entries with the rooms that hosts report as running or ended.

use dunlin_ids::NodeId;

use super::{Entry, Owner};
use crate::Time;
use crate::directory::token::RoomToken;
use crate::rooms::message::{Found, Hosted, HostedRoom, RoomId, RoomKey, RoomMessage};

impl Owner {
    pub(in crate::rooms) fn handle_hosted(&mut self, now: Time, host: NodeId, hosted: Hosted) {
        self.doubt(host, &hosted);
        self.handle_load(host, &hosted);
        let Hosted { view, rooms, is_last, .. } = hosted;

        let mut rooms = rooms.into_iter().peekable();
        while let Some(room) = rooms.next() {
            let is_its_end = |next: &HostedRoom| !room.is_ended && next.is_ended && next.room == room.room;
            let has_run = rooms.next_if(is_its_end).is_some();

            let partition = room.room.key.partition();
            let is_early = view > self.tenure.view();
            if is_early {
                self.early.insert(partition, view);
            }

            if is_early || self.tenure.owns(partition) {
                self.tenure.reporters.get_mut(host).data.unconfirmed.remove(&room.room);
                if has_run {
                    self.handle_run(now, host, &room.room);
                } else if room.is_ended {
                    self.handle_ended(now, host, &room.room);
                } else {
                    self.handle_room(host, room.room);
                }
            }
        }

        if is_last {
            // They have ended, or the requests to open them were lost with the link.
            for room in std::mem::take(&mut self.tenure.reporters.get_mut(host).data.unconfirmed) {
                self.handle_ended(now, host, &room);
            }
            if view <= self.tenure.view() {
                self.tenure.reporters.set_reported(host, view);
            } else {
                // The report omits partitions that this node owns only in its own view, and the report for
                // that view may have been lost.
                self.tenure.reporters.get_mut(host).data.early_view = view;
            }
            self.retry_waiting(now);
        }
    }

    /// Expects a host to report its rooms in these partitions. This node may have missed a view in which
    /// another node owned them, and so missed some rooms ending.
    fn doubt(&mut self, host: NodeId, hosted: &Hosted) {
        let Hosted { rooms, partitions, is_last, .. } = hosted;
        if !partitions.is_empty() || (*is_last && rooms.is_empty()) {
            // In the host's view the other partitions have another owner, which gets their rooms.
            let is_reported = |room: &RoomId| partitions.binary_search(&room.key.partition()).is_ok();
            self.tenure.reporters.get_mut(host).data.unconfirmed.retain(is_reported);
        }
        let entries = partitions.iter().filter_map(|partition| self.entries.get(partition)).flatten();
        let entries = entries.filter(|(_, entry)| entry.host == host && entry.opening.is_none());
        let rooms = entries.map(|(key, entry)| RoomId { key: key.clone(), token: entry.token });
        let rooms: Vec<RoomId> = rooms.collect();
        self.tenure.reporters.get_mut(host).data.unconfirmed.extend(rooms);
    }

    /// Records a host's room. If two rooms share a key, the greater token wins.
    fn handle_room(&mut self, host: NodeId, id: RoomId) {
        self.newest = self.newest.max(id.token);
        self.shut_if_replaced(host, &id.key, id.token);
        match self.entry(&id.key).map(|entry| entry.token) {
            Some(token) if token == id.token => return self.settle(&id.key),
            Some(token) if token > id.token => return self.out.push_back((host, RoomMessage::Shut(id))),
            Some(_) => self.shut(&id.key),
            None => {}
        }
        let opening = self.take(&id.key).and_then(|entry| entry.opening);
        let entry = Entry { opening, ..Entry::of(host, id.token) };
        self.put(id.key.clone(), entry);
        self.settle(&id.key);
    }

    /// Records a room that ran and ended, which supersedes all older rooms with its key.
    fn handle_run(&mut self, now: Time, host: NodeId, id: &RoomId) {
        self.newest = self.newest.max(id.token);
        self.ended.add(id);
        self.handle_ended(now, host, id);
        // Keep an older room's entry until it ends, so that a third room can't run alongside it.
        if let Some((host, token)) = self.entry(&id.key).map(|entry| (entry.host, entry.token)) {
            self.shut_if_replaced(host, &id.key, token);
        }
    }

    /// Asks a host to end its room if a newer one with the same key has ended. Returns whether one has.
    pub(super) fn shut_if_replaced(&mut self, host: NodeId, key: &RoomKey, token: RoomToken) -> bool {
        let is_replaced = self.ended.has_later(key, token);
        if is_replaced {
            self.out.push_back((host, RoomMessage::Shut(RoomId { key: key.clone(), token })));
        }
        is_replaced
    }

    fn handle_ended(&mut self, now: Time, host: NodeId, id: &RoomId) {
        let Some(entry) = self.entry_mut(&id.key) else { return };
        if entry.next == Some((host, id.token)) {
            // The next host discarded the room, but its request to take it may still be queued here.
            entry.next = None;
        }

        if (entry.host, entry.token) != (host, id.token) {
            return;
        }
        if entry.opening.is_some() {
            self.try_another(now, &id.key);
        } else {
            self.remove(&id.key, &Found::NoRoom);
        }
    }
}
