//! Shared values: named JSON values that follow a session to other nodes. `replication.rs` sends them.

use serde::de::DeserializeOwned;
use serde::ser::{Error as _, SerializeMap as _};
use serde::{Serialize, Serializer};

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::Session;
use super::home::SessionChange;
use crate::serializer::exact;

/// Total bytes per session. Every node that handles the session's calls receives all values.
pub(crate) const SHARED_VALUES_LEN_MAX: usize = 16 * 1024;

/// Why a value was not shared.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShareError {
    /// The session has ended, or the user of the handle's call has logged out.
    #[error("the session is closed")]
    Closed,
    /// The value can't be serialized as JSON.
    #[error("the value of `{name}` cannot be written as JSON")]
    Serialize {
        /// The value's name.
        name: String,
        /// The serializer's error.
        source: serde_json::Error,
    },
    /// The session's shared values would exceed their total size limit.
    #[error("with `{name}` the session would carry {len} bytes, over the limit of {SHARED_VALUES_LEN_MAX}")]
    TooLong {
        /// The value's name.
        name: String,
        /// The total size in bytes, including this value.
        len: usize,
    },
}

impl Session {
    /// Shares a JSON value with every node that handles the session's calls, replacing any value with this
    /// name.
    ///
    /// The client's later calls see the value on every node. Calls that are already running may or may not
    /// see it. The value lasts until a logout or, if a validator shares it, until the validators run again.
    ///
    /// # Errors
    ///
    /// [`ShareError`] if the session has ended, or the value is too long or not serializable. Nothing
    /// changes.
    pub fn share<T: Serialize + ?Sized>(&self, name: &str, value: &T) -> Result<(), ShareError> {
        self.share_json(name, encode(name, value)?)
    }

    /// Same as [`share`](Self::share), but changes several values atomically. `null` removes a value.
    ///
    /// # Errors
    ///
    /// Same as [`share`](Self::share).
    pub fn share_all(&self, changes: &Map<String, Value>) -> Result<(), ShareError> {
        let mut encoded = Vec::with_capacity(changes.len());
        for (name, value) in changes {
            let value = if value.is_null() { None } else { Some(encode(name, value)?) };
            encoded.push((&**name, value));
        }
        if encoded.is_empty() { Ok(()) } else { self.change_shared(&encoded) }
    }

    pub(super) fn share_json(&self, name: &str, value: Bytes) -> Result<(), ShareError> {
        self.change_shared(&[(name, Some(value))])
    }

    /// Applies all of the changes or none. Their names must be distinct.
    fn change_shared(&self, changes: &[(&str, Option<Bytes>)]) -> Result<(), ShareError> {
        let change = |values: &mut BTreeMap<String, Bytes>| {
            check_len(values, changes)?;
            for (name, value) in changes {
                match value {
                    Some(value) => values.insert((*name).to_owned(), value.clone()),
                    None => values.remove(*name),
                };
            }
            Ok(())
        };
        for (name, _) in changes.iter().filter(|(_, value)| value.is_some()) {
            self.note_grant(|grants| _ = grants.shared.insert((*name).to_owned()));
        }

        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_forgotten || self.is_call_outdated_in(state) {
            return Err(ShareError::Closed);
        }
        if let Some(trial) = self.trial() {
            drop(guard);
            let mut staged = trial.staged.lock();
            change(&mut staged.shared)?;
            staged.written.extend(changes.iter().map(|(name, _)| (*name).to_owned()));
            return Ok(());
        }
        change(&mut state.shared)?;
        self.replicate(state, SessionChange::SharedValues(changes));
        drop(guard);
        self.report_login_change(false);
        Ok(())
    }

    /// Runs `work` on the shared values, or the staged ones in a validator. `None` if no state was ever
    /// allocated.
    pub(super) fn with_shared<R>(&self, work: impl FnOnce(&mut BTreeMap<String, Bytes>) -> R) -> Option<R> {
        match self.trial() {
            Some(trial) => Some(work(&mut trial.staged.lock().shared)),
            None => self.state().as_mut().map(|state| work(&mut state.shared)),
        }
    }

    /// Returns the shared value with this name, or `None` if it is missing or can't be deserialized as `T`.
    #[must_use]
    pub fn shared<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let value = self.with_shared(|values| values.get(name).cloned())??;
        exact::read(&value).ok()
    }

    /// Returns all shared values by name.
    #[must_use]
    pub fn shared_values(&self) -> BTreeMap<String, Value> {
        let values = self.with_shared(|values| values.clone()).unwrap_or_default();
        let read = |(name, value): (String, Bytes)| Some((name, exact::read(&value).ok()?));
        values.into_iter().filter_map(read).collect()
    }

    /// Serializes all shared values as a map. The stored JSON text is written verbatim, so you must pass a
    /// `serde_json` serializer. The session stays locked while this runs.
    ///
    /// # Errors
    ///
    /// Any error from `serializer`.
    pub fn serialize_shared_values<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let trial = self.trial();
        let staged = trial.as_ref().map(|trial| trial.staged.lock());
        let state = if staged.is_none() { Some(self.state()) } else { None };
        let kept = state.as_ref().and_then(|state| state.as_deref()).map(|state| &state.shared);
        let values = staged.as_ref().map(|staged| &staged.shared).or(kept).into_iter().flatten();

        let mut map = serializer.serialize_map(None)?;
        // Values from other nodes may not be valid JSON.
        for (name, value) in values {
            if exact::is_tagged(value) {
                if let Ok(value) = exact::read::<Value>(value) {
                    map.serialize_entry(name, &value)?;
                }
            } else if let Ok(value) = serde_json::from_slice::<&RawValue>(value) {
                map.serialize_entry(name, value)?;
            }
        }
        map.end()
    }

    /// Removes a shared value. Returns whether there was one.
    pub fn unshare(&self, name: &str) -> bool {
        if let Some(trial) = self.trial() {
            return trial.staged.lock().shared.remove(name).is_some();
        }
        let was_there = self.state().as_mut().is_some_and(|state| {
            // Even if the value isn't here, another node's write may be on its way.
            self.replicate(state, SessionChange::SharedValues(&[(name, None)]));
            state.shared.remove(name).is_some()
        });
        if was_there {
            self.report_login_change(false);
        }
        was_there
    }
}

fn encode<T: Serialize + ?Sized>(name: &str, value: &T) -> Result<Bytes, ShareError> {
    exact::write(value).map(Bytes::from).map_err(|error| ShareError::Serialize {
        name: name.to_owned(),
        source: serde_json::Error::custom(error),
    })
}

/// Checks the total size after the changes. The error names the longest new value.
fn check_len(values: &BTreeMap<String, Bytes>, changes: &[(&str, Option<Bytes>)]) -> Result<(), ShareError> {
    let before: usize = values.iter().map(|(name, value)| encoded_len(name, value)).sum();
    let replaced = changes.iter().filter_map(|(name, _)| Some(encoded_len(name, values.get(*name)?)));
    let added = changes.iter().filter_map(|(name, value)| Some((encoded_len(name, value.as_ref()?), *name)));
    let len = before - replaced.sum::<usize>() + added.clone().map(|(len, _)| len).sum::<usize>();
    match added.max() {
        Some((_, name)) if len > SHARED_VALUES_LEN_MAX => {
            Err(ShareError::TooLong { name: name.to_owned(), len })
        }
        _ => Ok(()),
    }
}

/// A value's size on the wire, including its name, tags and length prefixes.
fn encoded_len(name: &str, value: &[u8]) -> usize {
    name.len() + value.len() + 16
}
