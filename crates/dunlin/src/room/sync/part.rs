//! Cache of one part's serialized values. The application's method runs once per key and round, or less often
//! if the part has a version. An *audit* runs it once despite an unchanged version, which finds the edits
//! that the application forgot to count.
//!
//! A part that all members share has the key `()`. A per-member part is keyed by session ID.

use std::hash::{BuildHasher as _, Hash};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use dunlin_wire::sync::{ENCODED_LEN_MAX, Encoded, PUSH_LEN_MAX, SerializeError};
use foldhash::quality::FixedState;
use serde::Serialize;

use super::small_map::SmallMap;
use crate::service::{AnyValue, panic_text};
use crate::session::Session;

/// The key type of a `#[synced(by = ..)]` method. Members with equal keys share a value.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the key of a #[synced] method",
    label = "returns a key that cannot be compared",
    note = "members with equal keys share a value: add `#[derive(PartialEq, Eq, Hash)]` to `{Self}`"
)]
pub trait PartKey: Eq + Hash + Send + 'static {}

#[diagnostic::do_not_recommend]
impl<K: Eq + Hash + Send + 'static> PartKey for K {}

/// The return type of a `#[synced]` method.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent to the members of a room",
    label = "returns a value that cannot be serialized",
    note = "a #[synced] method returns a value with `serde::Serialize`, and no `Result`: derive that trait"
)]
pub trait PartValue {
    /// Serializes the value, and returns `previous` if it is unchanged.
    ///
    /// # Errors
    ///
    /// [`SerializeError`] if the value can't be serialized.
    fn encode(&self, previous: Option<&Encoded>) -> Result<Encoded, SerializeError>;
}

#[diagnostic::do_not_recommend]
impl<T: Serialize> PartValue for T {
    fn encode(&self, previous: Option<&Encoded>) -> Result<Encoded, SerializeError> {
        Encoded::new(self, previous)
    }
}

/// Calls [`PartValue::encode`]. As a function, it makes the compiler report a missing trait, not a method.
///
/// # Errors
///
/// [`SerializeError`] if the value can't be serialized.
pub fn encode_value<T: PartValue>(value: &T, previous: Option<&Encoded>) -> Result<Encoded, SerializeError> {
    value.encode(previous)
}

/// Hashes a part's version to a number.
pub fn hash_version<T: Hash + ?Sized>(version: &T) -> u64 {
    FixedState::default().hash_one(version)
}

/// Returns the version of a part for a member and its key.
pub type VersionFn<S, K> = fn(&S, &Session, &K) -> u64;

/// Serializes a part for a member and its key. The last argument is the previous result for this key.
pub type EncodeFn<S, K> = fn(&S, &Session, &K, Option<&Encoded>) -> Result<Encoded, SerializeError>;

#[derive(Debug, Clone, thiserror::Error)]
pub(in crate::room) enum PartError {
    #[error("the method has panicked: {0}")]
    Panicked(Arc<str>),
    #[error("its value cannot be serialized")]
    Serialize(#[source] SerializeError),
    #[error("the snapshot of all parts has more than {PUSH_LEN_MAX} bytes")]
    SnapshotTooLong,
    #[error(
        "the state has outgrown a snapshot of {PUSH_LEN_MAX} bytes: members miss its largest part when they enter, or when the room moves"
    )]
    Outgrown,
    #[error("all parts together have more than {ENCODED_LEN_MAX} bytes")]
    StateTooLong,
}

/// The functions that the macro generates for a part.
pub(in crate::room) struct Methods<S, K, E> {
    pub(in crate::room) key: fn(&S, &Session) -> K,
    pub(in crate::room) version: Option<VersionFn<S, K>>,
    pub(in crate::room) encode: E,
}

/// A service's definition of a part, with the room and key types erased.
pub(in crate::room) trait PartSpec: Send + Sync {
    fn open(&self) -> Box<dyn Part>;
}

/// Determines which cached values are current.
#[derive(Clone, Copy)]
pub(in crate::room) struct Counts {
    /// How many times application code has run in the room.
    pub(in crate::room) changes: u64,
    /// How many audits have begun.
    pub(in crate::room) audits: u64,
}

/// One room's instance of a part, with the room and key types erased.
pub(in crate::room) trait Part: Send {
    /// Returns a member's value. It is cached for as long as the room's change count stays the same.
    fn value(&mut self, room: &AnyValue, member: &Session, counts: Counts) -> Result<Encoded, PartError>;

    /// Returns whether an audit has found an edit without a new version since the last call.
    fn take_missed_edit(&mut self) -> bool;

    /// Drops the values of the keys that no member has needed since the last change.
    fn drop_unused(&mut self, changes: u64);
}

struct Values<S, K, E> {
    methods: Methods<S, K, E>,
    by_key: SmallMap<K, Value>,
    has_missed_edit: bool,
}

struct Value {
    encoded: Result<Encoded, PartError>,
    version: Option<u64>,
    /// The room's counts when this value was last known to be current.
    counts: Counts,
}

impl<S: 'static, K: PartKey, E> PartSpec for Methods<S, K, E>
where
    E: Fn(&S, &Session, &K, Option<&Encoded>) -> Result<Encoded, SerializeError>,
    E: Clone + Send + Sync + 'static,
{
    fn open(&self) -> Box<dyn Part> {
        let methods = Self { encode: self.encode.clone(), ..*self };
        Box::new(Values { methods, by_key: SmallMap::new(), has_missed_edit: false })
    }
}

impl<S: 'static, K: PartKey, E> Part for Values<S, K, E>
where
    E: Fn(&S, &Session, &K, Option<&Encoded>) -> Result<Encoded, SerializeError> + Send,
{
    fn value(&mut self, room: &AnyValue, member: &Session, counts: Counts) -> Result<Encoded, PartError> {
        let Methods { key, version, ref encode } = self.methods;
        let room = room.get();
        without_panic(&mut || {
            let key = key(room, member);
            let last = self.by_key.get(&key);
            if let Some(last) = last
                && last.counts.changes == counts.changes
            {
                return last.encoded.clone();
            }

            let version = version.map(|version| version(room, member, &key));
            let previous = last.and_then(|last| last.encoded.as_ref().ok());
            let has_same_version = version.is_some() && last.is_some_and(|last| last.version == version);
            let needs_audit = last.is_some_and(|last| last.counts.audits != counts.audits);
            let encoded = match previous {
                Some(same) if has_same_version && !needs_audit => Ok(same.clone()),
                _ => {
                    without_panic(&mut || encode(room, member, &key, previous).map_err(PartError::Serialize))
                }
            };

            if has_same_version && let (Some(before), Ok(after)) = (previous, &encoded) {
                self.has_missed_edit |= before.id() != after.id();
            }
            self.by_key.insert(key, Value { encoded: encoded.clone(), version, counts });
            encoded
        })
    }

    fn take_missed_edit(&mut self) -> bool {
        std::mem::take(&mut self.has_missed_edit)
    }

    fn drop_unused(&mut self, changes: u64) {
        self.by_key.retain(|value| value.counts.changes == changes);
    }
}

fn without_panic(work: &mut dyn FnMut() -> Result<Encoded, PartError>) -> Result<Encoded, PartError> {
    let outcome = catch_unwind(AssertUnwindSafe(work));
    outcome.unwrap_or_else(|panic| Err(PartError::Panicked(panic_text(&*panic).into())))
}
