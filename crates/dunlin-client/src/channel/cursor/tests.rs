//! A cursor against a model of a channel, with pages, joins, leaves, moves, crashes, restored backups,
//! dropped and late pushes, and a slow reader.

use fastrand::Rng;

use super::*;

/// A message in flight to the client.
enum Message {
    Push(ChannelPosition, bool),
    Response(ChannelResponse),
    /// The call has failed with a transient error.
    Failed,
    /// A gap, a new session, or the loss of the room.
    Notice,
}

struct Run {
    rng: Rng,
    now_us: u64,
    /// The channel's positions, starting with the empty item 0.
    log: Vec<ChannelPosition>,
    /// The position preceding each item ever published, indexed by the item's time.
    previous: Vec<Option<ChannelPosition>>,
    history_len: usize,
    last: usize,
    is_member: bool,
    wire: VecDeque<Message>,
    cursor: Cursor,
    /// The call that the channel has not run yet, with its `since`.
    call: Option<Option<ChannelPosition>>,
    is_calling: bool,
    is_due: bool,
    /// The position after which the program expects its next item.
    shown: Option<ChannelPosition>,
    items: u64,
    resets: u64,
}

fn at(number: u64, time_us: u64) -> ChannelPosition {
    ChannelPosition { number, time_us }
}

fn item(position: ChannelPosition) -> ChannelItem {
    ChannelItem { position, event: String::new(), body: bytes::Bytes::new(), from: None }
}

impl Run {
    fn new(seed: u64, keeps_all: bool) -> Self {
        let mut rng = Rng::with_seed(seed);
        Self {
            now_us: 0,
            log: vec![at(0, 0)],
            previous: vec![None],
            history_len: if keeps_all { usize::MAX } else { rng.usize(..8) },
            last: rng.usize(..4),
            is_member: false,
            wire: VecDeque::new(),
            cursor: Cursor::new(None, rng.usize(1..12)),
            call: None,
            is_calling: false,
            is_due: true,
            shown: None,
            items: 0,
            resets: 0,
            rng,
        }
    }

    fn newest(&self) -> ChannelPosition {
        *self.log.last().unwrap()
    }

    fn publish(&mut self) {
        let previous = self.newest();
        self.now_us += 1;
        self.previous.push(Some(previous));
        self.log.push(at(previous.number + 1, self.now_us));
        if self.is_member && self.rng.u8(..8) > 0 {
            self.wire.push_back(Message::Push(self.newest(), true));
        }
    }

    /// Restarts the channel, empty or from a backup.
    fn crash(&mut self) {
        self.now_us += 1;
        self.previous.push(None);
        self.log.truncate(self.rng.usize(..=self.log.len()));
        if self.log.is_empty() {
            self.log.push(at(0, self.now_us));
        }
        self.lose_membership();
    }

    fn lose_membership(&mut self) {
        if std::mem::take(&mut self.is_member) {
            self.wire.push_back(Message::Notice);
        }
    }

    fn run_call(&mut self) {
        let Some(since) = self.call.take() else { return };
        let kept = &self.log[(self.log.len() - 1).saturating_sub(self.history_len)..];
        let known = kept.iter().position(|position| Some(*position) == since);
        let first = known.map_or(kept.len().saturating_sub(self.last).max(1), |index| index + 1);
        let end = kept.len().min(first + self.rng.usize(1..6));
        let items = kept[first..end].iter().copied().map(item).collect();
        let (recovered, has_more) = (since.map(|_| known.is_some()), end < kept.len());
        let response = ChannelResponse { position: kept[end - 1], items, recovered, has_more, is_cut: false };
        self.is_member = true;
        self.wire.push_back(if self.rng.u8(..8) == 0 {
            Message::Failed
        } else {
            Message::Response(response)
        });
    }

    /// Models `stay`: one call at a time, and no pushes while one is due or in flight.
    fn run_client(&mut self) {
        match self.wire.pop_front() {
            Some(Message::Push(position, has_item)) if !self.is_due && !self.is_calling => {
                let item = has_item.then(|| item(position));
                self.is_due = self.cursor.handle_push(position, item) == Next::Subscribe;
            }
            Some(Message::Response(response)) => {
                self.is_calling = false;
                self.is_due |= self.cursor.handle_response(response) == Next::Subscribe;
            }
            Some(Message::Failed) => (self.is_calling, self.is_due) = (false, true),
            Some(Message::Notice) => self.is_due = true,
            Some(Message::Push(..)) | None => {}
        }
        if self.is_due && !self.is_calling {
            (self.call, self.is_calling, self.is_due) = (Some(self.cursor.since()), true, false);
        }
        assert!(self.cursor.queue.len() <= self.cursor.queue_len_max.saturating_add(self.history_len));
    }

    fn read(&mut self) {
        if self.cursor.queue.is_empty() {
            self.shown = self.shown.or(self.cursor.read());
        }
        let Some((received, next)) = self.cursor.pop() else { return };
        self.is_due |= next == Next::Subscribe;
        match received {
            SubscriptionEvent::Reset => (self.shown, self.resets) = (None, self.resets + 1),
            SubscriptionEvent::Item(item) => {
                let previous = self.previous[usize::try_from(item.position.time_us).unwrap()];
                assert!(self.shown.is_none() || self.shown == previous, "{item:?} follows {:?}", self.shown);
                (self.shown, self.items) = (Some(item.position), self.items + 1);
            }
            other => panic!("{other:?}"),
        }
    }

    /// Leaves and rejoins from the read position. In-flight messages belong to the previous subscription.
    fn rejoin(&mut self) {
        self.cursor = Cursor::new(self.cursor.read(), self.cursor.queue_len_max);
        self.wire.retain(|message| matches!(message, Message::Push(..)));
        (self.call, self.is_calling, self.is_due) = (None, false, true);
    }

    fn step(&mut self, may_crash: bool) {
        match self.rng.u8(..100) {
            0..20 => self.publish(),
            20..52 => self.run_client(),
            52..66 => self.run_call(),
            66..90 => self.read(),
            90..92 if may_crash => self.crash(),
            // A new session, or a channel that could not move but is stored.
            92..94 => self.lose_membership(),
            94 => self.rejoin(),
            95 => self.wire.push_back(Message::Notice),
            // A push that was delayed or duplicated by a move.
            96..98 if self.is_member && self.log.len() > 1 => {
                self.wire.push_back(Message::Push(self.log[self.rng.usize(1..self.log.len())], true));
            }
            _ if self.is_member => self.wire.push_back(Message::Push(self.newest(), false)),
            _ => {}
        }
    }

    /// Ends the burst and reads everything.
    fn settle(&mut self) {
        if self.is_member {
            self.wire.push_back(Message::Push(self.newest(), false));
        }
        while self.is_due || self.is_calling || !self.wire.is_empty() || !self.cursor.queue.is_empty() {
            self.run_client();
            self.run_call();
            self.read();
        }
        self.read();
    }
}

fn assert_complete(seeds: std::ops::Range<u64>) {
    let (mut items, mut resets) = (0, 0);
    for seed in seeds {
        let keeps_all = seed % 4 == 0;
        let outcome = std::panic::catch_unwind(|| {
            let mut run = Run::new(seed, keeps_all);
            (0..300).for_each(|_| run.step(!keeps_all));
            run.settle();
            assert_eq!(run.shown, Some(run.newest()), "the program lacks items without a reset");
            assert!(!keeps_all || run.resets == 0, "a reset although the channel has kept all");
            (run.items, run.resets)
        });
        let counts = outcome.unwrap_or_else(|_| panic!("seed {seed}"));
        (items, resets) = (items + counts.0, resets + counts.1);
    }
    assert!(items > resets && resets > 0, "{items} items, {resets} resets");
}

#[test]
fn no_item_is_repeated_reordered_or_missing_without_a_reset() {
    assert_complete(0..500);
}

#[test]
#[ignore = "slow: runs in CI"]
fn no_item_is_repeated_reordered_or_missing_without_a_reset_for_10_000_seeds() {
    assert_complete(500..10_500);
}

#[test]
fn erasure_removes_the_unread_items_that_it_covers() {
    for (body, unread) in [(r#"{"positions":["1-1"]}"#, vec![at(2, 2)]), (r#"{"all":true}"#, vec![])] {
        let mut cursor = Cursor::new(Some(at(0, 0)), 8);
        let notice = ChannelItem { event: "$erased".into(), body: body.into(), ..item(at(3, 3)) };
        for item in [item(at(1, 1)), item(at(2, 2)), notice] {
            assert_eq!(cursor.handle_push(item.position, Some(item)), Next::Continue);
        }
        for position in unread {
            assert_eq!(cursor.pop().unwrap().0, SubscriptionEvent::Item(item(position)));
        }
        assert!(matches!(cursor.pop(), Some((SubscriptionEvent::Erased(_), _))));
        assert_eq!(cursor.read(), Some(at(3, 3)));
    }
}

#[test]
fn unread_passing_events_leave_room_for_items() {
    let mut cursor = Cursor::new(Some(at(0, 0)), 4);
    (0..100).for_each(|_| assert_eq!(cursor.handle_passing(item(at(0, 0))), Next::Continue));
    assert_eq!(cursor.handle_push(at(1, 1), Some(item(at(1, 1)))), Next::Continue);
    assert_eq!((cursor.queue.len(), cursor.since()), (3, Some(at(1, 1))));
}

#[test]
fn position_of_a_channel_that_has_started_again_causes_a_new_subscription() {
    for (position, has_item) in [(at(5, 60), false), (at(5, 40), true), (at(2, 60), true), (at(6, 40), true)]
    {
        let mut cursor = Cursor::new(Some(at(5, 50)), 8);
        assert_eq!(cursor.handle_push(position, has_item.then(|| item(position))), Next::Subscribe);
        assert_eq!(cursor.pop(), None);
    }
}
