//! [`ExternalUsage`]: what a process that runs rooms for this node reports about itself.

use std::time::Duration;

use serde::Deserialize;

use super::cpu::{Busiest, Work};
use super::memory::{MemoryKind, MemorySample};

/// The CPU and memory usage of a child process that runs [external rooms](crate::service::ExternalRooms) on
/// one thread. The times cover its latest interval, which should last about half a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[non_exhaustive]
pub struct ExternalUsage {
    /// The process ID, with which the node reads its memory usage.
    pub pid: u32,
    /// The length of the interval.
    pub elapsed_us: u64,
    /// The wall-clock time in which the rooms' thread wasn't waiting for work.
    pub busy_us: u64,
    /// The CPU time of the whole process.
    pub cpu_us: u64,
    /// Identifies the room that took the most time, with the same number in each interval.
    pub busiest_room: u64,
    /// How much longer that room took than any other.
    pub busiest_lead_us: u64,
    /// The current size of the garbage-collected heap.
    pub heap_bytes: u64,
    /// The heap's limit, or 0 without one.
    pub heap_bytes_max: u64,
    /// The heap's size before the first room, if known. Report it if the process can start with many rooms.
    pub heap_bytes_empty: Option<u64>,
}

impl ExternalUsage {
    pub(super) const fn work(&self) -> Work {
        Work {
            threads: 1,
            elapsed: Duration::from_micros(self.elapsed_us),
            busy: Duration::from_micros(self.busy_us),
            cpu: Duration::from_micros(self.cpu_us),
            busiest: Busiest { room: self.busiest_room, lead: Duration::from_micros(self.busiest_lead_us) },
        }
    }

    pub(super) fn heap(&self) -> Option<MemorySample> {
        if self.heap_bytes_max == 0 {
            return None;
        }
        Some(MemorySample {
            kind: MemoryKind::Heap(self.pid),
            used: self.heap_bytes,
            limit: self.heap_bytes_max,
            empty: self.heap_bytes_empty,
        })
    }
}
