//! Tests slow commands with concurrent readers.

use std::io::{self, Read, Write};
use std::sync::Barrier;

use bytes::Bytes;
use dunlin_rafthttp::{ClusterId, MemberId};

use super::*;
use crate::consensus::Recovered;
use crate::machine::{Decoded, Image};
use crate::node::NodeConfig;

/// Counts commands. A slow one meets the test twice at the barrier.
#[derive(Clone, Default)]
struct Counter {
    applied: LogIndex,
    roster: Roster,
    barrier: Option<Arc<Barrier>>,
}

impl AsRef<Roster> for Counter {
    fn as_ref(&self) -> &Roster {
        &self.roster
    }
}

impl Machine for Counter {
    /// Whether the command is slow.
    type Command = bool;
    type Outcome = ();
    type Image = Self;
    type Observer = ();

    const IS_TIMED: bool = false;

    fn decode(index: LogIndex, data: &Bytes) -> Result<Decoded<bool>, entry::ApplyError> {
        Ok(Decoded { command: data == "slow", request: index, is_empty: false })
    }

    fn apply(&mut self, index: LogIndex, is_slow: bool) {
        self.applied = index;
        if let (true, Some(barrier)) = (is_slow, &self.barrier) {
            barrier.wait();
            barrier.wait();
        }
    }

    fn skip(&mut self, index: LogIndex) {
        self.applied = index;
    }

    fn applied(&self) -> LogIndex {
        self.applied
    }

    fn roster_mut(&mut self) -> &mut Roster {
        &mut self.roster
    }

    fn state_len(&self) -> u64 {
        0
    }

    fn copy_for(&self, is_slow: &bool) -> Option<Self> {
        is_slow.then(|| self.clone())
    }

    fn image(&mut self) -> Option<Self> {
        Some(self.clone())
    }

    fn open(_: &std::path::Path, _: Option<&mut impl Read>) -> Result<Self, ImageError> {
        Err(ImageError::Checksum)
    }

    fn check_image(_: &mut impl Read) -> Result<LogIndex, ImageError> {
        Err(ImageError::Checksum)
    }
}

impl Image for Counter {
    fn applied(&self) -> LogIndex {
        self.applied
    }

    fn encoded_len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn write(&self, _: &mut impl Write) -> io::Result<()> {
        Ok(())
    }
}

impl Observer<Counter> for () {
    type Pending = ();

    fn new(_: &Counter, _: &NodeConfig) {}

    fn handle_outcome(&self, _: &Counter, (): &(), (): &mut ()) {}

    fn handle_installed(&self, _: &Counter, (): &mut ()) {}

    fn publish(&self, (): ()) {}
}

#[test]
fn a_slow_command_delays_neither_readers_nor_the_outcomes_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let barrier = Arc::new(Barrier::new(2));
    let counter = Counter { barrier: Some(barrier.clone()), ..Counter::default() };
    let config = NodeConfig::new(MemberId(1), ClusterId(1), dir.path());
    let shared = Arc::new(Shared::new(&config, counter, &Recovered::default(), mpsc::channel(1).0));
    let [mut quick, mut slow] = [1, 2].map(|request| shared.waiting.lock().insert(request));
    let applier = Applier { shared: shared.clone(), snapshots: Snapshots::open(dir.path(), 0).unwrap() };
    let entry = |index, data: &'static str| Entry { index, data: data.into(), ..Entry::default() };
    let applying = std::thread::spawn(move || applier.apply(&[entry(1, "quick"), entry(2, "slow")]).is_ok());

    barrier.wait();
    let seen = shared.machine.try_read().map(|counter| counter.applied);
    assert_eq!(shared.state.borrow().applied, 1, "the state includes each outcome");
    let outcomes = (quick.try_recv().is_ok(), slow.try_recv().is_ok());
    barrier.wait();
    assert!(applying.join().unwrap());
    assert_eq!((seen, outcomes), (Some(1), (true, false)));
    assert_eq!((shared.machine.read().applied, slow.try_recv().is_ok()), (2, true));
}
