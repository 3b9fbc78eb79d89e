//! Large states in transit between two hosts. The tests play the part of the rooms' owner.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::rooms::limits::{
    CARRY_TIMEOUT, PIECE_LEN, PIECES_WINDOW_LEN, STATE_LEN_MAX, size_allowance,
};
use dunlin_cluster_proto::rooms::{
    Carry, Find, FindMode, Found, HostOffer, RoomDirectory, RoomId, RoomKey, RoomMessage, RoomOutput,
    RoomToken,
};
use dunlin_ids::NodeId;

const HOST: NodeId = NodeId(1);
const OWNER: NodeId = NodeId(2);
const NEXT: NodeId = NodeId(3);
const MOMENT: Time = Time::from_millis(1);

struct Pair {
    host: RoomDirectory,
    next: RoomDirectory,
    now: Time,
    /// The states that the next host was asked to read.
    read: Vec<Bytes>,
    /// Whether the host has given up on a move, and asked to keep its room.
    has_given_up: bool,
}

fn directory(node: NodeId) -> RoomDirectory {
    let offer =
        HostOffer { services: BTreeSet::from(["Log".into()]), takes_new: true, ..HostOffer::default() };
    let mut directory = RoomDirectory::new(node);
    directory.handle_hosts(Time::ZERO, &Arc::new([HOST, OWNER, NEXT].map(|id| (id, offer.clone())).into()));
    directory.handle_view(Time::ZERO, &Arc::new(Placement::new(View { number: 1, nodes: vec![OWNER] })));
    for other in [HOST, OWNER, NEXT].into_iter().filter(|other| *other != node) {
        directory.handle_link(Time::ZERO, other, true);
    }
    directory
}

/// A state whose pieces all differ.
fn state(len: usize) -> Bytes {
    let pieces: Vec<_> = (0..len / PIECE_LEN).map(|index| vec![index as u8; PIECE_LEN]).collect();
    pieces.concat().into()
}

impl Pair {
    fn new() -> Self {
        let host = directory(HOST);
        Self { host, next: directory(NEXT), now: Time::ZERO, read: Vec::new(), has_given_up: false }
    }

    /// Starts a room's move, and returns the pieces that the host sends at once.
    fn stop(&mut self, key: &str, state: Bytes) -> Vec<Carry> {
        let room = RoomId { key: RoomKey::new("Log", key), token: RoomToken::new(1, 1) };
        self.host.move_room(self.now, room.clone(), None);
        while let Some(output) = self.host.poll_output() {
            if let RoomOutput::Send { message: RoomMessage::Find(Find { id, .. }), .. } = output {
                let found = Found::At { host: NEXT, token: RoomToken::new(1, 2) };
                self.host.handle_message(self.now, OWNER, RoomMessage::Found { id, found });
            }
        }
        self.host.handle_stopped(self.now, &room, Some(state));
        self.sent_pieces()
    }

    fn sent_pieces(&mut self) -> Vec<Carry> {
        let mut pieces = Vec::new();
        while let Some(output) = self.host.poll_output() {
            let RoomOutput::Send { message, .. } = output else { continue };
            match message {
                RoomMessage::Carry(piece) => pieces.push(piece),
                RoomMessage::Find(Find { mode: FindMode::Keep(_), .. }) => self.has_given_up = true,
                _ => {}
            }
        }
        pieces
    }

    /// Delivers pieces and their responses, and returns the pieces that the host sends next.
    fn deliver(&mut self, pieces: Vec<Carry>) -> Vec<Carry> {
        for piece in pieces {
            self.next.handle_message(self.now, HOST, RoomMessage::Carry(piece));
        }
        while let Some(output) = self.next.poll_output() {
            match output {
                RoomOutput::Send { to: HOST, message } => self.host.handle_message(self.now, NEXT, message),
                RoomOutput::Read { state, .. } => self.read.push(state),
                _ => {}
            }
        }
        self.sent_pieces()
    }

    fn wait(&mut self, time: Time) {
        self.now += time;
        self.host.handle_timeout(self.now);
        self.next.handle_timeout(self.now);
        assert_eq!(self.sent_pieces(), []);
    }
}

#[test]
fn rooms_share_one_window_and_the_smaller_arrives_first() {
    let large = state(4 * PIECES_WINDOW_LEN);
    let small = state(2 * PIECES_WINDOW_LEN);
    let mut pair = Pair::new();
    let mut pieces = pair.stop("large", large.clone());
    pieces.extend(pair.stop("small", small.clone()));
    assert_eq!(pair.stop("tiny", state(PIECE_LEN)).len(), 1, "one piece needs no window");

    while !pieces.is_empty() {
        assert!(pieces.iter().map(|carry| carry.piece.len()).sum::<usize>() <= PIECES_WINDOW_LEN);
        pieces = pair.deliver(pieces);
    }
    assert!(pair.read == [small, large]);
}

#[test]
fn a_slow_transfer_continues_and_its_reader_gets_time_for_its_size() {
    let len = 4 * PIECES_WINDOW_LEN;
    let mut pair = Pair::new();
    let mut pieces = pair.stop("log", state(len));
    while !pieces.is_empty() {
        pair.wait(CARRY_TIMEOUT - MOMENT);
        pieces = pair.deliver(pieces);
    }

    pair.wait(CARRY_TIMEOUT + size_allowance(len) - MOMENT);
    assert!(pair.read.len() == 1 && !pair.has_given_up);
    assert_eq!(pair.host.next_timeout(), Some(pair.now + MOMENT));
    pair.wait(MOMENT);
    assert!(pair.has_given_up);
}

#[test]
fn both_hosts_drop_a_transfer_that_stalls_or_loses_its_link() {
    let stall: fn(&mut Pair) = |pair| {
        pair.wait(CARRY_TIMEOUT);
        assert!(pair.has_given_up);
        pair.wait(CARRY_TIMEOUT);
    };
    let lose_link: fn(&mut Pair) = |pair| {
        pair.host.handle_link(pair.now, NEXT, false);
        pair.next.handle_host_link(pair.now, HOST, false);
    };

    for fail in [stall, lose_link] {
        let mut pair = Pair::new();
        let first_half = pair.stop("log", state(2 * PIECES_WINDOW_LEN));
        let second_half = pair.deliver(first_half);
        fail(&mut pair);

        assert_eq!(pair.next.next_timeout(), None);
        assert_eq!(pair.deliver(second_half), []);
        assert!(pair.has_given_up && pair.read.is_empty());
    }
}

#[test]
fn a_state_with_a_missing_piece_or_a_wrong_size_is_rejected() {
    let mistakes: [fn(&mut Vec<Carry>); 3] = [
        |pieces| drop(pieces.remove(1)),
        |pieces| pieces[0].state_len = STATE_LEN_MAX + 1,
        |pieces| pieces[0].state_len = PIECE_LEN + 1,
    ];
    for mistake in mistakes {
        let mut pair = Pair::new();
        let mut pieces = pair.stop("log", state(3 * PIECE_LEN));
        mistake(&mut pieces);
        pair.deliver(pieces);
        assert!(pair.has_given_up && pair.read.is_empty());
        assert_eq!(pair.next.next_timeout(), None);
    }
}
