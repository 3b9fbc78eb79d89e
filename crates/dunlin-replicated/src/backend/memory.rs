//! A state in memory.
//!
//! A snapshot or a checksum needs a copy that stands still. Cloning a large state would pause commands, so
//! such a state has a *twin* that applies the same commands. To freeze the state, the two swap: the twin
//! takes over, and the original catches up once it is released. So what is saved and compared is what has
//! served requests.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, mem};

use dunlin_rafthost::image::ImageError;
use parking_lot::Mutex;

use super::{Backend, Frozen, Step, Stored, caught};
use crate::codec::{self, Digest, Format};
use crate::events;
use crate::replicated::Encoded;
use crate::state_machine::{Entry, StateMachine};

/// A clone that takes longer is kept as the twin.
const CLONE_TIME_MAX: Duration = Duration::from_millis(2);

/// A state without a twin is cloned after this many bytes of commands, to get one before that takes long.
const TRIAL_LEN: usize = 2 * 1024 * 1024;

/// A smaller state needs no twin. Its clone was slow by accident.
const TWIN_LEN_MIN: u64 = 256 * 1024;

/// How many commands a twin applies after each new one, so that its backlog shrinks.
const CATCH_UP_COUNT: usize = 4;

/// A [`StateMachine`], and its twin.
pub struct InMemory<S> {
    state: S,
    twin: Option<Arc<Twin<S>>>,
    /// Bytes of commands since the last clone.
    untried_len: usize,
}

struct Twin<S> {
    /// `None` if a command has failed on it, although it had succeeded on the other copy.
    state: Mutex<Option<S>>,
    /// The commands that it lacks.
    backlog: Mutex<VecDeque<(Encoded, Entry)>>,
    is_needless: AtomicBool,
}

/// A copy of the state that stands still until this is dropped.
pub struct FrozenState<S: StateMachine>(Arc<Twin<S>>);

impl<S> InMemory<S> {
    pub(crate) const fn new(state: S) -> Self {
        Self { state, twin: None, untried_len: 0 }
    }

    pub(crate) const fn get(&self) -> &S {
        &self.state
    }

    pub(crate) fn into_state(self) -> S {
        self.state
    }
}

impl<S: StateMachine> InMemory<S> {
    /// Clones the state, and keeps the clone as the twin if that was slow.
    fn clone_state(&mut self) -> Arc<Twin<S>> {
        let begin = Instant::now();
        let state = Mutex::new(Some(self.state.clone()));
        let clone = Arc::new(Twin { state, backlog: Mutex::default(), is_needless: AtomicBool::new(false) });

        self.untried_len = 0;
        self.twin = (begin.elapsed() > CLONE_TIME_MAX).then(|| clone.clone());
        clone
    }

    /// Passes a command that the state has applied to the twin.
    fn follow(&mut self, encoded: Encoded, entry: Entry) {
        self.twin.take_if(|twin| twin.is_needless.load(Ordering::Relaxed));
        let Some(twin) = &self.twin else {
            self.untried_len += encoded.bytes.len();
            if self.untried_len >= TRIAL_LEN {
                self.clone_state();
            }
            return;
        };

        twin.backlog.lock().push_back((encoded, entry));
        if !is_frozen(twin) {
            twin.catch_up(CATCH_UP_COUNT);
        }
    }
}

fn is_frozen<S>(twin: &Arc<Twin<S>>) -> bool {
    Arc::strong_count(twin) > 1
}

impl<S: StateMachine> Backend for InMemory<S> {
    type State = S;
    type Command = S::Command;
    type Output = S::Output;
    type Frozen = FrozenState<S>;

    const IS_ON_DISK: bool = false;

    fn open(_: &Path, stored: Option<Stored<'_>>) -> Result<Self, ImageError> {
        let Some(stored) = stored else { return Ok(Self::new(S::default())) };
        let (None, Some(contents)) = (stored.location, stored.contents) else {
            return Err(ImageError::State { reason: "it belongs to a `Store` on disk".to_owned() });
        };

        let mut encoded = Vec::new();
        contents.read_to_end(&mut encoded).map_err(ImageError::Read)?;
        let load = move || {
            let mut state: S = codec::decode_state(&encoded, stored.format, stored.checksum)?;
            drop(encoded);
            state.after_load();

            // No command waits for this first clone.
            let mut loaded = Self::new(state);
            loaded.clone_state();
            Ok(loaded)
        };
        caught(load).map_err(|reason| ImageError::State { reason })
    }

    fn state(&self) -> Option<&S> {
        Some(&self.state)
    }

    fn apply(&mut self, batch: Vec<Step<S::Command>>) -> Result<Vec<S::Output>, String> {
        let mut outputs = Vec::with_capacity(batch.len());
        for Step { command, encoded, entry } in batch {
            outputs.push(self.state.apply(command, entry));
            self.follow(encoded, entry);
        }
        Ok(outputs)
    }

    fn freeze(&mut self) -> Option<Result<FrozenState<S>, String>> {
        if let Some(twin) = &self.twin {
            if is_frozen(twin) {
                return None;
            }

            twin.catch_up(usize::MAX);
            if let Some(other) = &mut *twin.state.lock() {
                mem::swap(&mut self.state, other);
                return Some(Ok(FrozenState(twin.clone())));
            }
        }
        Some(caught(|| Ok(FrozenState(self.clone_state()))))
    }
}

impl<S: StateMachine> Twin<S> {
    /// Applies up to `count_max` commands of the backlog. Their events were already emitted.
    fn catch_up(&self, count_max: usize) {
        let mut state = self.state.lock();
        let Some(copy) = &mut *state else { return };
        let apply = || {
            for _ in 0..count_max {
                let Some((encoded, entry)) = self.backlog.lock().pop_front() else { break };
                let command = codec::decode_unchecked(&encoded.bytes, encoded.format)?;
                events::capture(|| copy.apply(command, entry));
            }
            Ok(())
        };

        if caught(apply).is_err() {
            *state = None;
            self.is_needless.store(true, Ordering::Relaxed);
        }
    }
}

impl<S: StateMachine> FrozenState<S> {
    fn look<R>(&self, look: impl FnOnce(&S) -> Result<R, String>) -> Result<R, String> {
        let state = self.0.state.lock();
        caught(|| look(state.as_ref().expect("a frozen copy applies no command that could fail")))
    }
}

impl<S: StateMachine> Frozen for FrozenState<S> {
    fn digest(&self) -> Result<Digest, String> {
        let digest = self.look(Digest::of_state)?;
        self.0.is_needless.store(digest.len() < TWIN_LEN_MIN, Ordering::Relaxed);
        Ok(digest)
    }

    fn reloaded_digest(&self) -> Result<Digest, String> {
        self.look(|state| Digest::of_state(&codec::reload(state)?))
    }

    fn write(&self, format: Format, output: &mut dyn Write) -> Result<(), String> {
        self.look(|state| codec::write(state, format, output))
    }

    fn verify(digest: &Digest, format: Format, written: &mut dyn Read) -> Result<(), String> {
        let mut encoded = Vec::new();
        written.read_to_end(&mut encoded).map_err(|error| error.to_string())?;
        if caught(|| digest.matches(&codec::decode_unchecked::<S>(&encoded, format)?))? {
            return Ok(());
        }
        Err(format!("{}, or its clone has changed because clones share a lock or an atomic", codec::CHANGED))
    }
}

/// The thread that has used the copy also brings it up to date, so that no command waits for that.
impl<S: StateMachine> Drop for FrozenState<S> {
    fn drop(&mut self) {
        self.0.catch_up(usize::MAX);
    }
}

impl<S> fmt::Debug for InMemory<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InMemory").field("has_twin", &self.twin.is_some()).finish_non_exhaustive()
    }
}

impl<S: StateMachine> fmt::Debug for FrozenState<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrozenState").finish_non_exhaustive()
    }
}
