//! Socket reads. Each connection reads one buffer at a time, so that none can monopolize the shard.

use std::io;

use dunlin_wire::Millis;

use super::super::SlotKey;
use super::super::net::{Conn, Event, Net};
use super::unsent::Unsent;
use super::{EventLoop, PACKET_BUDGET, Turn, transfer_cost};
use crate::context::AppContext;
use crate::session::CloseReason;

/// Connections taken from the read queue per turn.
const QUEUED_READS_MAX: usize = 128;

impl<N: Net> EventLoop<N> {
    pub(super) fn read_queued(&mut self, now: Millis) -> Turn {
        self.budget = PACKET_BUDGET;
        let count = self.read_queue.len().min(QUEUED_READS_MAX);
        for _ in 0..count {
            if self.budget == 0 {
                break;
            }
            let Some(key) = self.read_queue.pop_front() else { break };
            self.continue_reading(key, now);
        }
        if count > 0 { Turn::Done } else { Turn::Idle }
    }

    /// Serves a dequeued connection: first its buffered input, then its socket.
    pub(super) fn continue_reading(&mut self, key: SlotKey, now: Millis) {
        let Some(slot) = self.table.get_mut(key) else { return };
        slot.is_read_queued = false;

        // The socket is read below in any case, so only the agent's backlog counts here.
        let has_unread_input = false;
        if slot.agent.has_work(has_unread_input, &self.shard.app) {
            self.run_agent(key, now, |agent, ctx| agent.process_backlog(ctx));
        }
        self.read([key], now);
    }

    /// Records that the peer closed its side, which takes effect once all preceding input is read. A
    /// connection that is lost entirely while it can't be read is aborted at once.
    pub(super) fn note_closed(&mut self, event: &Event, now: Millis) {
        let Some(slot) = self.table.get_mut(event.key) else { return };
        slot.is_read_closed |= event.is_closed;
        if event.is_lost && !slot.can_read(&self.shard.app) {
            self.run_agent(event.key, now, |agent, ctx| agent.abort(&CloseReason::ByClient, ctx));
        }
    }

    /// Reads a connection once. Returns the number of bytes, if there are any.
    pub(super) fn receive(&mut self, key: SlotKey, buffer: &mut [u8], now: Millis) -> Option<usize> {
        let slot = self.table.get_mut(key)?;
        if !slot.can_read(&self.shard.app) {
            // Backpressure: `apply_state` queues the read once the agent has capacity again.
            slot.has_unread_input = true;
            return None;
        }
        if self.budget == 0 {
            slot.has_unread_input = true;
            slot.queue_read(key, &mut self.read_queue);
            return None;
        }

        slot.has_unread_input = false;
        let conn = slot.conn.as_mut()?;
        let cost = 1 + conn.read_cost();
        match conn.read(buffer) {
            Ok(0) => self.run_agent(key, now, |agent, ctx| agent.abort(&CloseReason::ByClient, ctx)),
            Ok(len) => {
                self.budget = self.budget.saturating_sub(cost.saturating_add(transfer_cost(len)));
                // No further event announces what this read left behind, including the end of the stream.
                if len == buffer.len() || slot.is_read_closed || conn.has_more_input() {
                    slot.has_unread_input = true;
                    slot.queue_read(key, &mut self.read_queue);
                }
                return Some(len);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.budget = self.budget.saturating_sub(cost);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                slot.queue_read(key, &mut self.read_queue);
            }
            Err(error) => {
                log_read_error(&error, &*conn, &self.shard.app);
                self.run_agent(key, now, |agent, ctx| agent.abort(&CloseReason::ByClient, ctx));
            }
        }
        None
    }

    /// Tracks output that a read produced, as in a TLS handshake, as unsent.
    pub(super) fn track_buffered_output(&mut self, key: SlotKey, now: Millis) {
        let Some(slot) = self.table.get_mut(key) else { return };
        if slot.unsent.is_none() && slot.conn.as_ref().is_some_and(Conn::has_buffered_output) {
            self.keep_unsent(key, now, Unsent::new(now, std::iter::empty()));
        }
    }
}

#[cold]
fn log_read_error(error: &io::Error, conn: &impl Conn, app: &AppContext) {
    if error.kind() == io::ErrorKind::InvalidData {
        app.client_log.broken_stream(error, conn.peer_addr());
    } else {
        tracing::debug!(%error, "cannot read a connection");
    }
}
