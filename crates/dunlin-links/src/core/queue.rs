//! A link's send queue: a FIFO of frames, bounded by their total size.

use std::collections::VecDeque;

use dunlin_cluster_proto::frame::{Batch, Frame};

use crate::limits::{BATCH_LEN_MAX, LINK_QUEUE_LEN_MAX};

/// Why a frame was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueError {
    /// The queue is full.
    Full,
    /// Even a frame that must arrive did not fit, so the queue was closed. The link must end.
    Overflowed,
    /// The queue was closed.
    Closed,
}

/// A queue of frames.
#[derive(Debug)]
pub(crate) struct FrameQueue {
    frames: VecDeque<Frame>,
    len: usize,
    len_max: usize,
    is_closed: bool,
    /// Whether the frames must be flushed now. Otherwise they are all patient, and a timer flushes them.
    is_due: bool,
    /// Whether the batch timer is running, so that patient frames wait for it.
    pub(crate) has_timer: bool,
    /// Patient frames since the last [`take_patient_count`](Self::take_patient_count).
    patient_count: u32,
}

impl Default for FrameQueue {
    fn default() -> Self {
        Self {
            frames: VecDeque::new(),
            len: 0,
            len_max: LINK_QUEUE_LEN_MAX,
            is_closed: false,
            is_due: false,
            has_timer: false,
            patient_count: 0,
        }
    }
}

impl FrameQueue {
    /// Appends a frame, and returns whether the queue has become due. An empty queue accepts a frame of any
    /// size. For frames that must arrive the limit is twice as high.
    pub(crate) fn push(&mut self, frame: Frame, is_patient: bool) -> Result<bool, QueueError> {
        if self.is_closed {
            return Err(QueueError::Closed);
        }
        let len = frame.size();
        let over = |len_max: usize| self.len + len > len_max && !self.frames.is_empty();
        if frame.must_arrive() && over(2 * self.len_max) {
            self.close();
            return Err(QueueError::Overflowed);
        }
        if !frame.must_arrive() && over(self.len_max) {
            return Err(QueueError::Full);
        }
        self.append(frame, is_patient)
    }

    /// Like [`push`](Self::push), but the caller enforces its own limit.
    pub(crate) fn append(&mut self, frame: Frame, is_patient: bool) -> Result<bool, QueueError> {
        if self.is_closed {
            return Err(QueueError::Closed);
        }
        self.len += frame.size();
        self.frames.push_back(frame);
        self.patient_count = self.patient_count.saturating_add(is_patient.into());
        Ok(!(is_patient && self.has_timer) && self.make_due())
    }

    /// Stops delaying patient frames. Returns whether the queue has become due.
    pub(crate) fn make_due(&mut self) -> bool {
        !self.frames.is_empty() && !std::mem::replace(&mut self.is_due, true)
    }

    pub(crate) fn take_patient_count(&mut self) -> u32 {
        std::mem::take(&mut self.patient_count)
    }

    /// Takes the frames of the next batch; `None` if none is due.
    pub(crate) fn pop_batch(&mut self) -> Option<Batch> {
        if !self.is_due {
            return None;
        }

        let mut count = 0;
        let mut len = 0;
        for frame in &self.frames {
            let next = len + frame.size();
            if next > BATCH_LEN_MAX && count > 0 {
                break;
            }
            count += 1;
            len = next;
        }

        self.len -= len;
        let frames = self.frames.drain(..count).collect();
        self.is_due = !self.frames.is_empty();
        debug_assert!(!self.frames.is_empty() || self.len == 0, "the length is that of the frames");
        Some(Batch { frames })
    }

    /// The approximate size of the queued frames in bytes.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Closes the queue to new frames. Queued frames can still be drained.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.make_due();
    }

    pub(crate) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether the queue is closed and empty.
    pub(crate) fn is_done(&self) -> bool {
        self.is_closed && self.frames.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dunlin_cluster_proto::frame::{Call, Ended, FRAME_OVERHEAD, FrameMessage};
    use proptest::prelude::*;

    use super::*;

    fn call(id: u64, len: usize) -> Frame {
        Call { id, body: Bytes::from(vec![0; len]), ..Call::default() }.into()
    }

    fn id(frame: &Frame) -> u64 {
        match &frame.message {
            Some(FrameMessage::Call(call)) => call.id,
            _ => 0,
        }
    }

    proptest! {
        #[test]
        fn frames_keep_their_order_and_the_queue_its_limit(
            steps in proptest::collection::vec((0_usize..5, 0_usize..3_000), 0..200),
        ) {
            let mut queue = FrameQueue { len_max: 10_000, ..FrameQueue::default() };
            let (mut waiting, mut next) = (VecDeque::new(), 1);
            for (step, len) in steps {
                if step == 0 {
                    let frames = queue.pop_batch().map_or_else(Vec::new, |batch| batch.frames);
                    let popped: Vec<(u64, usize)> = frames.iter().map(|frame| (id(frame), frame.size())).collect();
                    let expected: Vec<(u64, usize)> = waiting.drain(..popped.len()).collect();
                    prop_assert_eq!(popped, expected);
                } else if let Ok(is_first) = queue.push(call(next, len), false) {
                    prop_assert_eq!(is_first, waiting.is_empty());
                    waiting.push_back((next, len + FRAME_OVERHEAD));
                    next += 1;
                }
                let len: usize = waiting.iter().map(|(_, len)| len).sum();
                prop_assert_eq!(queue.len, len);
                prop_assert!(len <= 10_000 || waiting.len() == 1);
            }
        }
    }

    #[test]
    fn a_batch_is_bounded_and_a_longer_frame_is_a_batch_of_its_own() {
        let mut queue = FrameQueue::default();
        for (id, len) in [(1, 10), (2, 2 * BATCH_LEN_MAX), (3, 10), (4, 10)] {
            queue.push(call(id, len), false).unwrap();
        }
        let mut ids = Vec::new();
        while let Some(batch) = queue.pop_batch() {
            ids.push(batch.frames.iter().map(id).collect::<Vec<_>>());
        }
        assert_eq!(ids, [vec![1], vec![2], vec![3, 4]]);
    }

    #[test]
    fn frames_that_must_arrive_fit_into_a_full_queue_and_close_it_when_they_do_not() {
        let mut queue = FrameQueue { len_max: 10_000, ..FrameQueue::default() };
        while queue.push(call(1, 100), false).is_ok() {}
        let ended = || Frame::from(Ended { session: 7, ..Ended::default() });
        assert_eq!(queue.push(call(1, 100), false), Err(QueueError::Full));
        let queued = (0..10_000).take_while(|_| queue.push(ended(), false).is_ok()).count();
        assert!(queued > 200, "{queued}");
        assert_eq!(queue.push(ended(), false), Err(QueueError::Closed));
    }

    #[test]
    fn patient_frames_leave_with_the_timer_the_next_other_frame_or_the_end() {
        let ends: [fn(&mut FrameQueue); 3] = [
            |queue| assert!(queue.make_due()),
            |queue| assert_eq!(queue.push(call(3, 1), false), Ok(true)),
            FrameQueue::close,
        ];
        for end in ends {
            let mut queue = FrameQueue { has_timer: true, ..FrameQueue::default() };
            assert_eq!([1, 2].map(|id| queue.push(call(id, 1), true)), [Ok(false); 2]);
            assert_eq!(queue.pop_batch(), None);
            end(&mut queue);
            assert_eq!(queue.pop_batch().unwrap().frames.iter().map(id).take(2).collect::<Vec<_>>(), [1, 2]);
        }
    }

    #[test]
    fn a_closed_queue_still_returns_its_frames_and_accepts_no_more() {
        let mut queue = FrameQueue::default();
        queue.push(call(1, 1), false).unwrap();
        queue.close();
        assert_eq!(queue.push(call(2, 1), false), Err(QueueError::Closed));
        assert!(!queue.is_done());
        assert_eq!(queue.pop_batch().unwrap().frames.len(), 1);
        assert!(queue.is_done());
    }
}
