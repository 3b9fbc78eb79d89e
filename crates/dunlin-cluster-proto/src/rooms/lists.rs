//! Room lists. Each host lists its own rooms, and nodes that need a service's list replicate it from all
//! hosts.
//!
//! ```text
//!                     List
//! node with a copy ──────────▶ host
//!                  ◀────────── Listed: all rooms first, then each change
//! ```
//!
//! Key owners aren't involved, because they may be out of date for a few seconds after a node dies.
//!
//! Invariants: a replica holds the rooms that each linked host last sent, and none from other hosts; a list
//! that goes unread for [`LIST_TIME`] is dropped; a host's messages are numbered consecutively, so those
//! meant for a previous replica are ignored.

#[cfg(feature = "frames")]
mod convert;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use dunlin_ids::NodeId;

use super::limits::{LIST_TIME, LISTED_LEN_MAX};
use crate::Time;
use crate::directory::token::RoomToken;

/// Stands for this node among a list's hosts.
const HERE: NodeId = NodeId(0);
/// Approximate encoded size of a room in bytes, excluding its key and metadata.
const ROOM_LEN: usize = 64;

/// A room in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedRoom {
    /// Its token.
    pub token: RoomToken,
    /// Number of members and reserved seats.
    pub members: u32,
    /// Maximum number of members.
    pub members_max: u32,
    /// Time since it was opened.
    pub age: Duration,
    /// Service-defined metadata, as JSON.
    pub info: Arc<str>,
}

/// A room's key and its new list entry, which is `None` if the room has ended or is unlisted.
pub type RoomChange = (Arc<str>, Option<ListedRoom>);

/// A room list message. The transport must preserve message order between any two nodes, and close the link
/// if it loses a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListMessage {
    /// Subscribes to or unsubscribes from a host's rooms for a service. Sent on a link that the sender
    /// opened.
    List {
        /// Name of the service.
        service: Arc<str>,
        /// Whether to unsubscribe.
        is_end: bool,
    },
    /// From a host, on the same link.
    Listed(Listed),
}

/// Changes to a host's rooms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Name of the service.
    pub service: Arc<str>,
    /// The sequence number, which restarts at 1 for each [`ListMessage::List`].
    pub version: u64,
    /// The changes.
    pub rooms: Vec<RoomChange>,
    /// Whether the receiver now has all of the host's rooms.
    pub is_whole: bool,
}

/// A service's rooms across all hosts. Cloning is cheap.
#[derive(Debug, Clone, Default)]
pub struct RoomList(Arc<BTreeMap<(Arc<str>, NodeId), Entry>>);

/// A room, and when this node received it.
#[derive(Debug, Clone)]
struct Entry {
    room: ListedRoom,
    at: Time,
}

impl Entry {
    fn room(&self, now: Time) -> ListedRoom {
        ListedRoom { age: self.room.age + now.saturating_sub(self.at), ..self.room.clone() }
    }
}

impl RoomList {
    /// The rooms whose keys follow `after`, in key order. If two rooms share a key, the newer one is listed.
    pub fn after(&self, now: Time, after: &str) -> impl Iterator<Item = (&Arc<str>, ListedRoom)> {
        let begin = Bound::Excluded((after.into(), NodeId(u64::MAX)));
        let mut entries = self.0.range((begin, Bound::Unbounded)).peekable();
        iter::from_fn(move || {
            let ((key, _), mut latest) = entries.next()?;
            while let Some((_, other)) = entries.next_if(|((next, _), _)| next == key) {
                if other.room.token > latest.room.token {
                    latest = other;
                }
            }
            Some((key, latest.room(now)))
        })
    }

    fn change(&mut self, now: Time, host: NodeId, changes: impl IntoIterator<Item = RoomChange>) {
        let entries = Arc::make_mut(&mut self.0);
        for (key, room) in changes {
            match room {
                Some(room) => drop(entries.insert((key, host), Entry { room, at: now })),
                None => drop(entries.remove(&(key, host))),
            }
        }
    }

    fn keep_hosts(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        Arc::make_mut(&mut self.0).retain(|(_, host), _| is_kept(*host));
    }

    fn keys_here(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.keys().filter(|(_, host)| *host == HERE).map(|(key, _)| key)
    }
}

/// One node's room lists. While [`services`](Self::services) isn't empty, the caller must pass in local room
/// changes and the other hosts, then call [`handle_tick`](Self::handle_tick), every
/// [`LIST_INTERVAL`](super::limits::LIST_INTERVAL).
#[derive(Debug, Default)]
pub struct RoomLists {
    lists: BTreeMap<Arc<str>, List>,
    out: VecDeque<(NodeId, ListMessage)>,
}

/// One service's list.
#[derive(Debug, Default)]
struct List {
    rooms: RoomList,
    /// Whether `rooms` includes the local rooms.
    has_own: bool,
    /// When this node last read the list, or `None` if only other nodes read it.
    read_at: Option<Time>,
    /// The other hosts whose rooms this node reads; `None` until they are known.
    sources: Option<BTreeMap<NodeId, Source>>,
    /// Nodes subscribed to this node's rooms.
    readers: BTreeMap<NodeId, Reader>,
}

/// Another host whose rooms this node reads.
#[derive(Debug)]
struct Source {
    /// The ID of the link to it.
    link: u64,
    /// The sequence number of its last message.
    version: u64,
    /// Whether this node has all its rooms.
    is_whole: bool,
}

/// A node subscribed to this node's rooms.
#[derive(Debug)]
struct Reader {
    /// Rooms with unsent changes.
    pending: BTreeSet<Arc<str>>,
    /// The sequence number of the last message sent to it.
    version: u64,
    /// Whether it has been sent all rooms.
    is_whole: bool,
}

impl RoomLists {
    /// Returns a service's list, or `None` if it is incomplete. For a new list, the caller must first pass in
    /// the rooms and hosts; see [`services`](Self::services).
    pub fn read(&mut self, now: Time, service: &str) -> Option<RoomList> {
        if !self.lists.contains_key(service) {
            self.lists.insert(service.into(), List::default());
        }
        let list = self.lists.get_mut(service)?;
        list.read_at = Some(now);
        let is_complete = |sources: &BTreeMap<NodeId, Source>| sources.values().all(|source| source.is_whole);
        let is_complete = list.has_own && list.sources.as_ref().is_some_and(is_complete);
        if is_complete { Some(list.rooms.clone()) } else { None }
    }

    /// Returns a service's list without waiting for hosts that haven't sent their rooms. Those hosts no
    /// longer make the list count as incomplete.
    pub fn read_incomplete(&mut self, service: &str) -> RoomList {
        let Some(list) = self.lists.get_mut(service) else { return RoomList::default() };
        list.sources.iter_mut().flat_map(BTreeMap::values_mut).for_each(|source| source.is_whole = true);
        list.rooms.clone()
    }

    /// The services whose lists are in use, here or on other nodes.
    #[must_use]
    pub fn services(&self) -> Vec<Arc<str>> {
        self.lists.keys().cloned().collect()
    }

    /// Applies the local room changes since the last call. Pass all rooms if the list is new.
    pub fn handle_rooms(&mut self, now: Time, service: &str, changes: Vec<RoomChange>) {
        let Some(list) = self.lists.get_mut(service) else { return };
        list.has_own = true;
        for reader in list.readers.values_mut() {
            reader.pending.extend(changes.iter().map(|(key, _)| key.clone()));
        }
        if !changes.is_empty() {
            list.rooms.change(now, HERE, changes);
        }
    }

    /// Sets the service's other linked hosts, each with its link's ID.
    pub fn handle_hosts(&mut self, service: &str, hosts: &BTreeMap<NodeId, u64>) {
        let Some(list) = self.lists.get_mut(service) else { return };
        if list.read_at.is_none() {
            return;
        }

        let sources = list.sources.get_or_insert_default();
        let count = sources.len();
        sources.retain(|host, source| hosts.get(host) == Some(&source.link));
        if sources.len() < count {
            list.rooms.keep_hosts(|host| host == HERE || sources.contains_key(&host));
        }
        for (host, link) in hosts {
            sources.entry(*host).or_insert_with(|| {
                let message = ListMessage::List { service: service.into(), is_end: false };
                self.out.push_back((*host, message));
                Source { link: *link, version: 0, is_whole: false }
            });
        }
    }

    /// Handles a message from another node.
    pub fn handle_message(&mut self, now: Time, from: NodeId, message: ListMessage) {
        match message {
            ListMessage::List { service, is_end: false } => {
                let list = self.lists.entry(service).or_default();
                let pending = list.rooms.keys_here().cloned().collect();
                list.readers.insert(from, Reader { pending, version: 0, is_whole: false });
            }
            ListMessage::List { service, is_end: true } => {
                if let Some(list) = self.lists.get_mut(&service) {
                    list.readers.remove(&from);
                }
            }
            ListMessage::Listed(listed) => {
                if let Some(list) = self.lists.get_mut(&listed.service) {
                    list.handle_listed(now, from, listed);
                }
            }
        }
    }

    /// Drops a reader after a message to it was lost with its link. It resubscribes on the next link.
    pub fn forget_reader(&mut self, reader: NodeId) {
        for list in self.lists.values_mut() {
            list.readers.remove(&reader);
        }
    }

    /// Sends local room changes to their readers. Returns the services whose lists are no longer in use.
    pub fn handle_tick(&mut self, now: Time) -> Vec<Arc<str>> {
        for (service, list) in &mut self.lists {
            if list.read_at.is_some_and(|at| at + LIST_TIME <= now) {
                list.stop_reading(service, &mut self.out);
            }
            if list.has_own {
                list.send_changes(now, service, &mut self.out);
            }
        }
        let is_unused = |list: &List| list.read_at.is_none() && list.readers.is_empty();
        let unused =
            self.lists.iter().filter(|(_, list)| is_unused(list)).map(|(service, _)| service.clone());
        let unused: Vec<_> = unused.collect();
        self.lists.retain(|_, list| !is_unused(list));
        unused
    }

    /// The next message to another node.
    pub fn poll_message(&mut self) -> Option<(NodeId, ListMessage)> {
        self.out.pop_front()
    }
}

impl List {
    fn handle_listed(&mut self, now: Time, host: NodeId, listed: Listed) {
        let Some(source) = self.sources.as_mut().and_then(|sources| sources.get_mut(&host)) else { return };
        if listed.version == 1 {
            self.rooms.keep_hosts(|other| other != host);
        } else if listed.version != source.version + 1 {
            return;
        }
        source.version = listed.version;
        source.is_whole |= listed.is_whole;
        self.rooms.change(now, host, listed.rooms);
    }

    fn stop_reading(&mut self, service: &Arc<str>, out: &mut VecDeque<(NodeId, ListMessage)>) {
        self.read_at = None;
        for host in self.sources.take().unwrap_or_default().into_keys() {
            out.push_back((host, ListMessage::List { service: service.clone(), is_end: true }));
        }
        self.rooms.keep_hosts(|host| host == HERE);
    }

    /// Sends each reader its pending changes, up to [`LISTED_LEN_MAX`]. The rest follows with the next tick.
    fn send_changes(&mut self, now: Time, service: &Arc<str>, out: &mut VecDeque<(NodeId, ListMessage)>) {
        for (node, reader) in &mut self.readers {
            if reader.pending.is_empty() && reader.is_whole {
                continue;
            }

            let mut rooms = Vec::new();
            let mut len = 0;
            while len < LISTED_LEN_MAX
                && let Some(key) = reader.pending.pop_first()
            {
                let entry = self.rooms.0.get(&(key.clone(), HERE));
                len += ROOM_LEN + key.len() + entry.map_or(0, |entry| entry.room.info.len());
                rooms.push((key, entry.map(|entry| entry.room(now))));
            }

            reader.version += 1;
            reader.is_whole |= reader.pending.is_empty();
            let version = reader.version;
            let is_whole = reader.is_whole;
            let listed = Listed { service: service.clone(), version, rooms, is_whole };
            out.push_back((*node, ListMessage::Listed(listed)));
        }
    }
}
