//! Replay state for one direction of a link, which outlives its connections: [`Backlog`] at the sender,
//! [`Receipt`] at the receiver.
//!
//! Invariants: each accepted frame is delivered once and in order, or the sequence ends; a session whose push
//! was rejected is listed in a [`Gap`] before any later frame.

use std::collections::{BTreeSet, VecDeque};

use dunlin_cluster_proto::frame::{Frame, FrameMessage, Gap, Position};

use super::QueueError;
use crate::limits::{
    ACK_LEN, BATCH_LEN_MAX, FRAME_SESSIONS_MAX, LARGE_FRAMES_LEN_MAX, LINK_QUEUE_LEN_MAX, MESSAGE_LEN_MAX,
    SHORT_RESPONSE_LEN_MAX, SMALL_FRAME_LEN_MAX, STALLS_MAX,
};

/// Which frames of one direction are kept until they are acknowledged. Both ends count the same ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replay {
    /// The other end speaks another protocol.
    None,
    /// All frames except connection-level ones.
    All,
}

impl Replay {
    pub(crate) const fn covers(self, frame: &Frame) -> bool {
        match self {
            Self::None => false,
            Self::All => !matches!(
                frame.message,
                Some(
                    FrameMessage::Hello(_)
                        | FrameMessage::Ping(_)
                        | FrameMessage::Pong(_)
                        | FrameMessage::Received(_)
                        | FrameMessage::Draining(_)
                )
            ),
        }
    }
}

/// The frames that the receiver has not acknowledged.
#[derive(Debug)]
pub(crate) struct Backlog {
    frames: VecDeque<Frame>,
    /// Number of frames before the first one in `frames`.
    acked: u64,
    /// How many of `frames` were handed to the current connection.
    sent: usize,
    /// The number of consecutive connections that were given frames but delivered none.
    stalls: u32,
    /// The size of all frames except the large ones.
    len: usize,
    len_max: usize,
    large_len: usize,
    /// Sessions whose pushes were rejected. All pushes are rejected while this is non-empty, so an overload
    /// causes a single gap rather than one per push.
    rejected: BTreeSet<u64>,
    /// Whether client-bound frames are no longer accepted.
    has_parted: bool,
    /// Whether confirmations of moves are still accepted after parting.
    may_confirm: bool,
    /// The link has ended, or has to because a frame that must arrive did not fit.
    is_broken: bool,
}

impl Default for Backlog {
    fn default() -> Self {
        Self {
            frames: VecDeque::new(),
            acked: 0,
            sent: 0,
            stalls: 0,
            len: 0,
            len_max: LINK_QUEUE_LEN_MAX,
            large_len: 0,
            rejected: BTreeSet::new(),
            has_parted: false,
            may_confirm: true,
            is_broken: false,
        }
    }
}

impl Backlog {
    /// Appends a frame. For frames that must arrive the limit is twice as high.
    pub(crate) fn push(&mut self, frame: Frame) -> Result<(), QueueError> {
        if self.is_broken {
            return Err(QueueError::Closed);
        }

        if self.has_parted && frame.is_for_clients() {
            // A moving session waits for this node's confirmation. That proves that all previous frames have
            // arrived, so it is true only until one is rejected.
            self.may_confirm &=
                matches!(&frame.message, Some(FrameMessage::Late(late)) if late.passed_by != 0);
            if !self.may_confirm {
                return Err(QueueError::Closed);
            }
        }

        let size = frame.size();
        let (len, len_max) = if size > SMALL_FRAME_LEN_MAX {
            (self.large_len, LARGE_FRAMES_LEN_MAX)
        } else {
            (self.len, self.len_max)
        };
        // The receiver would close each connection that resends it.
        let is_oversized = size > MESSAGE_LEN_MAX - 2 * BATCH_LEN_MAX;
        let is_full = is_oversized || len >= len_max;

        match &frame.message {
            Some(FrameMessage::Push(push)) if is_full || !self.rejected.is_empty() => {
                self.rejected.extend(&push.sessions);
                // If only large frames lack space, the other sessions' pushes can continue.
                self.end_overload();
                return Err(QueueError::Full);
            }
            Some(FrameMessage::Push(_)) => {}
            Some(FrameMessage::Answer(_))
                if size <= SHORT_RESPONSE_LEN_MAX && len < len_max + len_max / 2 => {}
            _ if is_full && !frame.must_arrive() => return Err(QueueError::Full),
            _ if len >= 2 * len_max => {
                self.is_broken = true;
                return Err(QueueError::Overflowed);
            }
            message if frame.is_for_clients() => {
                self.has_parted |= matches!(message, Some(FrameMessage::Parting(_)));
                // The frame may lead a session to another node, whose pushes must not arrive before the gap.
                self.report_rejected();
            }
            _ => {}
        }

        self.append(frame);
        Ok(())
    }

    fn append(&mut self, frame: Frame) {
        let size = frame.size();
        *self.len_of_class(size) += size;
        self.frames.push_back(frame);
    }

    /// Returns the total that frames of this size count toward.
    const fn len_of_class(&mut self, size: usize) -> &mut usize {
        if size > SMALL_FRAME_LEN_MAX { &mut self.large_len } else { &mut self.len }
    }

    /// Reports the rejected pushes and accepts new ones, once half of the capacity is free.
    fn end_overload(&mut self) {
        if self.len <= self.len_max / 2 {
            self.report_rejected();
        }
    }

    fn report_rejected(&mut self) {
        let rejected: Vec<u64> = std::mem::take(&mut self.rejected).into_iter().collect();
        for sessions in rejected.chunks(FRAME_SESSIONS_MAX) {
            self.append(Gap { sessions: sessions.to_vec(), ..Gap::default() }.into());
        }
    }

    /// Handles an acknowledgment of `count` frames. Returns `false` and changes nothing if the count goes
    /// backward or exceeds the number of frames.
    pub(crate) fn handle_ack(&mut self, count: u64) -> bool {
        let new = count.checked_sub(self.acked).and_then(|new| usize::try_from(new).ok());
        let Some(new) = new else { return false };
        if new > self.frames.len() {
            return false;
        }

        for _ in 0..new {
            let size = self.frames.pop_front().map_or(0, |frame| frame.size());
            *self.len_of_class(size) -= size;
        }
        self.acked = count;
        self.sent = self.sent.saturating_sub(new);
        if new > 0 {
            self.stalls = 0;
        }
        self.end_overload();
        true
    }

    /// Handles a new connection whose other end has received `count` frames. Returns whether it can resume
    /// the link.
    pub(crate) fn handle_link(&mut self, count: u64) -> bool {
        self.stalls += u32::from(std::mem::take(&mut self.sent) > 0);
        !self.is_broken && self.handle_ack(count) && self.stalls < STALLS_MAX
    }

    /// The next frame for the current connection.
    pub(crate) fn poll_frame(&mut self) -> Option<Frame> {
        let frame = self.frames.get(self.sent)?.clone();
        self.sent += 1;
        Some(frame)
    }

    /// Whether there are no more acknowledgments to wait for.
    pub(crate) fn is_settled(&self) -> bool {
        self.frames.is_empty() || self.is_broken
    }

    pub(crate) const fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Ends the sequence, and drops its frames.
    pub(crate) fn end(&mut self) {
        *self = Self { is_broken: true, ..Self::default() };
    }
}

/// The receiver's progress through a sequence.
#[derive(Debug, Default)]
pub(crate) struct Receipt {
    position: Position,
    /// The size of the unacknowledged frames in bytes.
    unacked_len: usize,
    is_complete: bool,
}

impl Receipt {
    /// Starts at the beginning of a sequence.
    pub(crate) fn new(sequence: u64) -> Self {
        Self { position: Position { sequence, count: 0 }, ..Self::default() }
    }

    pub(crate) const fn position(&self) -> Position {
        self.position
    }

    /// The frame that acknowledges all frames so far.
    pub(crate) fn ack(&self) -> Frame {
        FrameMessage::Received(self.position).into()
    }

    /// Whether the sender shut down gracefully and all of its frames have arrived.
    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Counts a frame of any type. Returns whether an acknowledgment is due.
    pub(crate) fn handle_frame(&mut self, frame: &Frame) -> bool {
        if Replay::All.covers(frame) {
            self.position.count += 1;
            self.unacked_len += frame.size();
            self.is_complete |= matches!(frame.message, Some(FrameMessage::Parting(_)));
        }
        let is_time = self.is_complete || matches!(frame.message, Some(FrameMessage::Ping(_)));
        self.unacked_len >= ACK_LEN || (self.unacked_len > 0 && is_time)
    }

    /// Records that the current position was sent.
    pub(crate) const fn handle_acked(&mut self) {
        self.unacked_len = 0;
    }
}

#[cfg(test)]
mod tests {
    use dunlin_cluster_proto::frame::{Answer, Close, Late, Parting, Ping, Push};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_frame_that_no_connection_can_carry_does_not_block_the_link_for_good() {
        let mut backlog = Backlog::default();
        let oversized =
            dunlin_cluster_proto::frame::Call { body: vec![0; MESSAGE_LEN_MAX].into(), ..Default::default() };
        assert_eq!(backlog.push(oversized.into()), Err(QueueError::Full));
        backlog.push(push(1, 1)).unwrap();
        let resumes = (0..100).take_while(|_| backlog.poll_frame().is_some() && backlog.handle_link(0));
        assert_eq!(resumes.count(), STALLS_MAX as usize - 1);
    }

    #[test]
    fn large_frames_have_their_own_limit_and_cost_only_their_own_sessions_a_gap() {
        let body = bytes::Bytes::from(vec![0; 16 << 20]);
        let large = || Push { sessions: vec![1], body: body.clone(), ..Push::default() }.into();
        let mut backlog = Backlog::default();
        assert_eq!((0..10).take_while(|_| backlog.push(large()).is_ok()).count(), 4);
        backlog.push(push(2, 0)).unwrap();

        let frames: Vec<Frame> = std::iter::from_fn(|| backlog.poll_frame()).skip(4).collect();
        assert_eq!(frames, [Gap { sessions: vec![1], ..Gap::default() }.into(), push(2, 0)]);

        assert!(backlog.handle_ack(1));
        backlog.push(large()).unwrap();
    }

    #[test]
    fn a_full_backlog_accepts_short_responses_and_keeps_space_for_frames_that_must_arrive() {
        let mut backlog = Backlog { len_max: 1_000, ..Backlog::default() };
        while backlog.push(push(1, 0)).is_ok() {}

        let accepted = (0..100).take_while(|_| backlog.push(Answer::default().into()).is_ok()).count();
        assert!((5..20).contains(&accepted), "{accepted}");
        backlog.push(Close::default().into()).unwrap();
    }

    fn push(session: u64, number: u64) -> Frame {
        let body = vec![0; 100].into();
        Push { sessions: vec![session], body, coalesce_key: Some(number), ..Push::default() }.into()
    }

    /// Three sessions that get numbered pushes.
    #[derive(Default)]
    struct Clients {
        next: [u64; 3],
        has_gap: [bool; 3],
    }

    impl Clients {
        fn receive(&mut self, frame: Frame) {
            let index = |session: u64| usize::try_from(session).unwrap();
            match frame.message {
                Some(FrameMessage::Push(push)) => {
                    let (session, number) = (index(push.sessions[0]), push.coalesce_key.unwrap());
                    if std::mem::take(&mut self.has_gap[session]) {
                        assert!(number > self.next[session], "a gap without a missing push");
                    } else {
                        assert_eq!(number, self.next[session]);
                    }
                    self.next[session] = number + 1;
                }
                Some(FrameMessage::Gap(gap)) => {
                    gap.sessions.iter().for_each(|id| self.has_gap[index(*id)] = true);
                }
                _ => {}
            }
        }
    }

    proptest! {
        #[test]
        fn a_session_gets_each_push_once_or_a_gap_before_the_next_one(
            steps in proptest::collection::vec((0_u8..12, 0_u8..3), 0..400),
        ) {
            let (mut backlog, mut receipt) = (Backlog { len_max: 1_000, ..Backlog::default() }, Receipt::new(1));
            let (mut link, mut clients, mut made) = (VecDeque::new(), Clients::default(), [0; 3]);
            // The last steps deliver everything.
            let rest = [(0, 0); 100].into_iter().chain([(3, 0)]).chain([(0, 0); 2]);
            for (step, session) in steps.into_iter().chain(rest) {
                match step {
                    0..=2 => {
                        if let Some(frame) = link.pop_front() {
                            receipt.handle_frame(&frame);
                            clients.receive(frame);
                        }
                    }
                    3 => prop_assert!(backlog.handle_ack(receipt.position().count)),
                    4 => {
                        link.clear();
                        prop_assert!(backlog.handle_link(receipt.position().count));
                    }
                    5 if backlog.len < 1_500 => backlog.push(Close::default().into()).unwrap(),
                    _ => {
                        backlog.push(push(session.into(), made[usize::from(session)])).ok();
                        made[usize::from(session)] += 1;
                    }
                }
                link.extend(std::iter::from_fn(|| backlog.poll_frame()));
                prop_assert!(backlog.len < 2_000);
            }
            for (session, made) in made.into_iter().enumerate() {
                prop_assert_eq!(clients.next[session] < made, clients.has_gap[session]);
            }
        }
    }

    #[test]
    fn no_link_continues_from_a_place_that_the_backlog_does_not_have() {
        let mut backlog = Backlog::default();
        (0..3).for_each(|number| backlog.push(push(1, number)).unwrap());
        assert!(backlog.handle_ack(2));
        assert_eq!([1, 4, u64::MAX, 2].map(|count| backlog.handle_link(count)), [false, false, false, true]);
        assert_eq!((backlog.poll_frame(), backlog.poll_frame()), (Some(push(1, 2)), None));
    }

    #[test]
    fn a_sequence_ends_when_a_frame_that_must_arrive_does_not_fit() {
        let mut backlog = Backlog { len_max: 1_000, ..Backlog::default() };
        let rejection = (0..100).find_map(|_| backlog.push(Close::default().into()).err());
        assert_eq!(rejection, Some(QueueError::Overflowed));
        assert!(!backlog.handle_link(0));
    }

    #[test]
    fn moves_are_confirmed_after_parting_until_a_push_is_rejected() {
        let confirmation = || Frame::from(Late { passed_by: 7, ..Late::default() });
        let mut backlog = Backlog::default();
        let frames = [Parting {}.into(), confirmation(), confirmation(), push(1, 0), confirmation()];
        assert_eq!(frames.map(|frame| backlog.push(frame).is_ok()), [true, true, true, false, false]);
    }

    #[test]
    fn frames_are_acknowledged_at_the_next_ping_and_the_last_one_at_once() {
        let mut receipt = Receipt::new(1);
        let frames = [Ping::default().into(), push(1, 0), Ping::default().into(), Parting {}.into()];
        assert_eq!(frames.each_ref().map(|frame| receipt.handle_frame(frame)), [false, false, true, true]);
        assert!(receipt.is_complete());
    }
}
