//! Closes sockets: gracefully while the peer is still reading, or immediately.

use std::time::Duration;

use dunlin_wire::Millis;

use super::super::SlotKey;
use super::super::net::{Conn, Net};
use super::EventLoop;
use crate::session::CloseReason;

impl<N: Net> EventLoop<N> {
    /// Shuts down a closing connection's write side once all output is written. The connection is dropped
    /// when the peer closes its side or the linger time ends.
    #[cold]
    pub(super) fn shut_down(&mut self, key: SlotKey, now: Millis) {
        let Some(slot) = self.table.get_mut(key) else { return };
        if slot.unsent.is_some() || std::mem::replace(&mut slot.is_write_closed, true) {
            return;
        }
        if let Some(conn) = slot.conn.as_mut() {
            conn.shutdown_write();
        }
        // Keep reading and discarding input. Unread input would make the kernel send a reset, and the peer's
        // kernel would then discard our last output.
        slot.queue_read(key, &mut self.read_queue);
        let linger_ms = now.0.saturating_add(self.shard.app.gate.linger_ms);
        self.schedule_timer(key, linger_ms);
    }

    #[cold]
    pub(super) fn drop_conn(&mut self, key: SlotKey) {
        let Some(slot) = self.table.remove(key) else { return };
        if let Some(conn) = slot.conn {
            // A client that accepts no output and hasn't closed its side wouldn't read the rest either.
            let is_stuck = slot.unsent.is_some() && !slot.is_read_closed;
            let timeout_ms = slot.agent.stall_timeout_ms(self.shard.app.gate.write_timeout_ms);
            self.close_conn(conn, is_stuck, timeout_ms);
        }
    }

    /// Closes a connection. The kernel discards undelivered output after `timeout_ms`, or immediately if
    /// the connection is stuck.
    pub(super) fn close_conn(&mut self, mut conn: N::Conn, is_stuck: bool, timeout_ms: u64) {
        let time_ms = if is_stuck { 0 } else { timeout_ms.max(1) };
        conn.expire_unread(Duration::from_millis(time_ms));
        self.net.deregister(&mut conn);
        self.shard.stats.connections_closed.add(1);
    }
}

impl<N: Net> Drop for EventLoop<N> {
    /// Ends all sessions, so that their callbacks run even if the shard was not stopped.
    fn drop(&mut self) {
        let now = self.clock.now();
        for key in self.table.keys() {
            self.run_agent(key, now, |agent, ctx| agent.abort(&CloseReason::Shutdown, ctx));
        }
    }
}
