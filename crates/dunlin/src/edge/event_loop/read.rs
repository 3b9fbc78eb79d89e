//! Reading: one buffer of a connection at a time, so that no connection can occupy the shard.

use std::io;

use dunlin_wire::Millis;

use super::super::SlotKey;
use super::super::net::{Conn, Event, Net};
use super::table::Slot;
use super::unsent::Unsent;
use super::{EventLoop, PACKET_BUDGET, Turn, transfer_cost};
use crate::session::CloseReason;

/// Connections in the read queue that are read in one turn.
const QUEUED_READS_MAX: usize = 128;

impl<N: Net> EventLoop<N> {
    /// Reads connections of the read queue.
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

    /// Continues with a connection that was taken from a queue: first with input it has kept, then with its socket.
    pub(super) fn continue_reading(&mut self, key: SlotKey, now: Millis) {
        let Some(slot) = self.table.get_mut(key) else { return };
        slot.is_read_queued = false;
        if slot.agent.has_work(false, &self.shard.app) {
            self.run_agent(key, now, |agent, ctx| agent.process_backlog(ctx));
        }
        self.read(key, now);
    }

    /// Notes that the peer has closed its side, which takes effect when everything before it is read. If the whole
    /// connection is lost while it is not being read, it ends at once.
    pub(super) fn note_closed(&mut self, event: &Event, now: Millis) {
        let Some(slot) = self.table.get_mut(event.key) else { return };
        slot.is_read_closed |= event.is_closed;
        if event.is_lost && !slot.can_read(&self.shard.app) {
            self.run_agent(event.key, now, |agent, ctx| agent.abort(&CloseReason::ByClient, ctx));
        }
    }

    /// Reads a connection once and passes the bytes to its agent. If there may be more to read, the connection is
    /// queued for the next turn.
    pub(super) fn read(&mut self, key: SlotKey, now: Millis) {
        let Some(slot) = self.table.get_mut(key) else { return };
        if !slot.can_read(&self.shard.app) {
            slot.has_unread_input = true;
            return;
        }
        if self.budget == 0 {
            slot.has_unread_input = true;
            return slot.queue_read(key, &mut self.read_queue);
        }
        slot.has_unread_input = false;
        let Some(conn) = slot.conn.as_mut() else { return };
        let cost = 1 + conn.read_cost();
        match conn.read(&mut self.read_buffer) {
            Ok(0) => self.run_agent(key, now, |agent, ctx| agent.abort(&CloseReason::ByClient, ctx)),
            Ok(len) => {
                self.budget = self.budget.saturating_sub(cost.saturating_add(transfer_cost(len))).max(1);
                if len == self.read_buffer.len() || slot.is_read_closed || conn.has_more_input() {
                    slot.queue_read(key, &mut self.read_queue);
                }
                let mut buffer = std::mem::take(&mut self.read_buffer);
                if let Some(bytes) = buffer.get_mut(..len) {
                    self.run_agent(key, now, |agent, ctx| agent.handle_bytes(bytes, ctx));
                }
                self.read_buffer = buffer;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.budget = self.budget.saturating_sub(cost);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                slot.queue_read(key, &mut self.read_queue);
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::InvalidData {
                    self.shard.app.client_log.broken_stream(&error, conn.peer_addr());
                } else {
                    tracing::debug!(%error, "cannot read a connection");
                }
                self.run_agent(key, now, |agent, ctx| agent.abort(&CloseReason::ByClient, ctx));
            }
        }
        let has_output = |slot: &mut Slot<N::Conn>| {
            slot.unsent.is_none() && slot.conn.as_ref().is_some_and(Conn::has_buffered_output)
        };
        if self.table.get_mut(key).is_some_and(has_output) {
            // Reading can make output of its own, as in a TLS handshake.
            self.keep_unsent(key, now, Unsent::new(now, std::iter::empty()));
        }
    }
}
