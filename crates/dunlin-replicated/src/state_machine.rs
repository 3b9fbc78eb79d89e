//! [`StateMachine`]: the trait that a program implements for a state in memory.

use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// State that every member of a group holds in memory, and that only commands change.
///
/// A new group starts from `Default`. For a snapshot or a checksum, a member clones the state, and serializes
/// the clone on another thread. **Later commands must not change that clone**, so share no `Mutex`, `RwLock`
/// or atomic through an `Arc`. If cloning is slow, the member keeps the clone, and applies each command to
/// both.
///
/// For a state that doesn't fit in memory, implement [`Store`](crate::Store) instead.
pub trait StateMachine: Default + Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// A change to the state, usually an enum. It is rejected unless it decodes as an equal value.
    type Command: PartialEq + Serialize + DeserializeOwned + Send;

    /// What [`Group::propose`](crate::Group::propose) returns. Use a `Result` for commands that can be
    /// rejected.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Applies a command. Every member does so once, in the same order, and again when it replays its log
    /// after a restart.
    ///
    /// **It must be deterministic**: no clock, randomness or I/O, and nothing that depends on the order of a
    /// `HashMap`. A member whose state differs from the majority's stops. A panic stops all of them.
    fn apply(&mut self, command: Self::Command, entry: Entry) -> Self::Output;

    /// Rebuilds what serde doesn't store, such as an index in a `#[serde(skip)]` field. It is called after
    /// the state has been loaded from a snapshot or a backup.
    fn after_load(&mut self) {}
}

/// A command's place in the log. It is the same on every member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Greater than that of every earlier command, so it can serve as an ID or a fencing token. It has gaps.
    pub index: u64,
    /// The leader's clock when it received the command. It never goes back, even if the next leader's clock
    /// is behind.
    pub time: SystemTime,
}

impl Entry {
    /// Creates an entry, to call [`StateMachine::apply`] in a test.
    #[must_use]
    pub const fn new(index: u64, time: SystemTime) -> Self {
        Self { index, time }
    }

    /// Sends an event to this member's [subscribers](crate::Group::subscribe) of a topic, once the command is
    /// applied. Every member applies the command, so every member emits it.
    ///
    /// Call it on the thread that runs `apply`. In a test, [`emitted_by`](crate::emitted_by) collects events.
    pub fn emit<E: Clone + Send + Sync + 'static>(self, topic: impl Into<String>, event: E) {
        crate::events::emit(self.index, topic.into(), event);
    }
}
