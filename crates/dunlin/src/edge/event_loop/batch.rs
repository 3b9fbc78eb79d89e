//! IO batching: reads several connections, runs their agents back to back, and then writes their output.
//!
//! A system call evicts agent and handler code from the CPU caches, and a write can wake a thread that
//! preempts the shard.
//!
//! Invariants: output is batched only for a connection that stays open and attached; each phase of a turn
//! writes all batched output before it ends, and before it does anything else with a connection.

use std::time::Duration;

use dunlin_wire::Millis;
use tokio::time::Instant;

use super::super::SlotKey;
use super::super::agent::{Agent, AgentContext};
use super::super::net::Net;
use super::super::output::Output;
use super::{BUFFER_LEN, EventLoop};

/// The maximum number of connections per batch. Larger batches save nothing more.
pub(super) const BATCH_MAX: usize = 32;
/// A batch ends after this many bytes of input or output.
pub(super) const BATCH_LEN: usize = 16 * 1024;
/// How long a batch's responses wait for its remaining handlers.
const BATCH_TIME: Duration = Duration::from_micros(250);

/// One connection's share of a buffer that contains the bytes of several.
#[derive(Debug, Clone, Copy)]
pub(super) struct Segment {
    key: SlotKey,
    len: usize,
}

/// A batch's unwritten output.
#[derive(Debug, Default)]
pub(super) struct BatchedOutput {
    bytes: Vec<u8>,
    /// The contents of `bytes`, in order.
    parts: Vec<Segment>,
    /// The part that is being written.
    current: Output,
}

impl BatchedOutput {
    pub(super) const fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    fn has_room_for(&self, out: &Output) -> bool {
        self.parts.len() < BATCH_MAX && self.bytes.len() + out.bytes.len() <= BATCH_LEN && !out.has_shared()
    }

    #[inline]
    fn add(&mut self, key: SlotKey, bytes: &mut Vec<u8>) {
        self.parts.push(Segment { key, len: bytes.len() });
        if !bytes.is_empty() {
            self.bytes.append(bytes);
        }
    }
}

impl<N: Net> EventLoop<N> {
    /// Reads each connection once and passes the bytes to its agent, in batches. Connections that may have
    /// more input are queued for the next turn.
    pub(super) fn read(&mut self, keys: impl IntoIterator<Item = SlotKey>, now: Millis) {
        let mut buffer = std::mem::take(&mut self.read_buffer);
        let mut inputs = std::mem::take(&mut self.inputs);

        let mut start = 0;
        for key in keys {
            // Whether a connection may be read again depends on how its agent handles the first input.
            let is_repeated = inputs.iter().any(|input| input.key == key);
            if is_repeated || inputs.len() == BATCH_MAX || start > BATCH_LEN {
                self.handle_inputs(&mut inputs, &mut buffer, now);
                start = 0;
            }

            let received = match buffer.get_mut(start..start + BUFFER_LEN) {
                Some(space) => self.receive(key, space, now),
                None => None,
            };
            match received {
                Some(len) => {
                    inputs.push(Segment { key, len });
                    start += len;
                }
                None => self.track_buffered_output(key, now),
            }
        }
        self.handle_inputs(&mut inputs, &mut buffer, now);

        self.read_buffer = buffer;
        self.inputs = inputs;
    }

    /// Passes a batch's inputs, concatenated in `bytes`, to their agents, and writes the responses.
    fn handle_inputs(&mut self, inputs: &mut Vec<Segment>, mut bytes: &mut [u8], now: Millis) {
        // A single connection delays no other, so it needn't read the clock.
        let began = if inputs.len() > 1 { Some(Instant::now()) } else { None };
        for &Segment { key, len } in &*inputs {
            let input = bytes.split_off_mut(..len).expect("the buffer has the bytes of all inputs");
            // Handle at least one packet for each connection that was read.
            self.budget = self.budget.max(1);
            self.run_in_batch(key, now, |agent, ctx| agent.handle_bytes(input, ctx));
            if !self.batched.bytes.is_empty() && began.is_some_and(|began| began.elapsed() > BATCH_TIME) {
                self.write_batched(now);
            }
        }
        self.write_batched(now);

        for Segment { key, .. } in inputs.drain(..) {
            self.track_buffered_output(key, now);
        }
    }

    /// Like [`run_agent`](Self::run_agent), but short output may wait for [`write_batched`](Self::write_batched).
    pub(super) fn run_in_batch(
        &mut self,
        key: SlotKey,
        now: Millis,
        work: impl FnOnce(&mut Agent, &mut AgentContext<'_>),
    ) {
        self.step_agent(key, now, work);

        let out = &mut self.write_buffer;
        let is_established = self.table.get_mut(key).is_some_and(|slot| slot.is_established());
        if is_established && self.batched.has_room_for(out) {
            self.batched.add(key, &mut out.bytes);
        } else {
            self.finish_unbatched(key, now);
        }
    }

    /// Ends a batch: writes its output and applies each agent's new state.
    pub(super) fn write_batched(&mut self, now: Millis) {
        if self.batched.is_empty() {
            return;
        }

        let mut batched = std::mem::take(&mut self.batched);
        let mut rest = batched.bytes.as_slice();
        for Segment { key, len } in batched.parts.drain(..) {
            if len > 0 {
                let bytes = rest.split_off(..len).expect("the batch has the bytes of all its parts");
                batched.current.bytes.extend_from_slice(bytes);
                self.write(key, now, &batched.current);
                batched.current.bytes.clear();
            }
            self.apply_state(key, now);
        }

        batched.bytes.clear();
        self.batched = batched;
    }
}
