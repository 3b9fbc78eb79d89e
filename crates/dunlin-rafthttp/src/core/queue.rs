//! A channel's message queue, bounded by both count and size.

use std::collections::VecDeque;

use crate::raftpb::Message;

/// Limits of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QueueLimits {
    /// Maximum number of messages.
    pub(crate) messages_max: usize,
    /// Maximum total encoded size in bytes. An empty queue still accepts a larger message, which could
    /// otherwise never be sent.
    pub(crate) bytes_max: usize,
}

/// The capacity, in messages, that an empty queue retains so that occasional messages don't allocate. This is
/// a few tens of KiB.
const IDLE_CAPACITY_MAX: usize = 64;

/// Queued messages in order, each with its encoded length.
#[derive(Debug)]
pub(crate) struct MessageQueue {
    messages: VecDeque<(Message, usize)>,
    bytes: usize,
    limits: QueueLimits,
}

impl MessageQueue {
    /// Creates an empty queue without allocating.
    #[must_use]
    pub(crate) const fn new(limits: QueueLimits) -> Self {
        Self { messages: VecDeque::new(), bytes: 0, limits }
    }

    /// Appends a message with an encoded length of `len` bytes.
    ///
    /// # Errors
    ///
    /// Returns the message when the queue is full.
    #[expect(clippy::result_large_err, reason = "a rejected message is returned, so that it can be reported")]
    pub(crate) fn push(&mut self, message: Message, len: usize) -> Result<(), Message> {
        let is_full = self.messages.len() >= self.limits.messages_max
            || (!self.messages.is_empty() && self.bytes.saturating_add(len) > self.limits.bytes_max);
        if is_full {
            return Err(message);
        }
        self.bytes += len;
        self.messages.push_back((message, len));
        Ok(())
    }

    /// Takes the oldest message.
    pub(crate) fn pop(&mut self) -> Option<Message> {
        let (message, len) = self.messages.pop_front()?;
        self.bytes -= len;
        self.give_back_memory();
        Some(message)
    }

    /// Takes up to `bytes_max` encoded bytes of messages, but at least one unless the queue is empty. Also
    /// returns their encoded length.
    pub(crate) fn pop_batch(&mut self, bytes_max: usize) -> (Vec<Message>, usize) {
        let mut count = 0;
        let mut bytes = 0_usize;
        for (_, len) in &self.messages {
            if count > 0 && bytes.saturating_add(*len) > bytes_max {
                break;
            }
            count += 1;
            bytes = bytes.saturating_add(*len);
        }
        let batch = self.messages.drain(..count).map(|(message, _)| message).collect();
        self.bytes -= bytes;
        self.give_back_memory();
        (batch, bytes)
    }

    /// Releases excess capacity after a burst.
    fn give_back_memory(&mut self) {
        if self.messages.is_empty() && self.messages.capacity() > IDLE_CAPACITY_MAX {
            self.messages = VecDeque::new();
        }
    }

    /// Removes all messages and returns them.
    pub(crate) fn clear(&mut self) -> Vec<Message> {
        self.bytes = 0;
        std::mem::take(&mut self.messages).into_iter().map(|(message, _)| message).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(index: u64) -> Message {
        Message { index, ..Message::default() }
    }

    #[test]
    fn a_full_queue_accepts_a_message_after_one_was_removed() {
        let mut queue = MessageQueue::new(QueueLimits { messages_max: 2, bytes_max: usize::MAX });
        assert!(queue.push(message(1), 1).is_ok() && queue.push(message(2), 1).is_ok());
        assert_eq!(queue.push(message(3), 3), Err(message(3)));
        queue.pop();
        assert!(queue.push(message(3), 3).is_ok());
    }

    #[test]
    fn a_queue_is_limited_in_bytes_except_for_a_single_long_message() {
        let mut queue = MessageQueue::new(QueueLimits { messages_max: 100, bytes_max: 1000 });
        assert!(queue.push(message(1), 2000).is_ok());
        assert!(queue.push(message(2), 1).is_err());
        assert_eq!(queue.pop(), Some(message(1)));
        assert_eq!((queue.bytes, queue.messages.len()), (0, 0));
        assert!(queue.push(message(3), 600).is_ok() && queue.push(message(4), 600).is_err());
    }

    #[test]
    fn an_empty_queue_releases_the_memory_of_a_burst() {
        let mut queue = MessageQueue::new(QueueLimits { messages_max: 10_000, bytes_max: usize::MAX });
        for index in 0..1000 {
            assert!(queue.push(message(index), 1).is_ok());
        }
        let (batch, bytes) = queue.pop_batch(usize::MAX);
        assert_eq!(bytes, 1000);
        assert!(batch.iter().map(|message| message.index).eq(0..1000));
        assert_eq!((queue.messages.capacity(), queue.bytes), (0, 0));
    }
}
