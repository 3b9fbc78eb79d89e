//! Socket writes. Each turn writes a bounded amount per connection and buffers the rest.

use std::io;

use dunlin_wire::Millis;

use super::super::SlotKey;
use super::super::net::{Conn, Net};
use super::super::output::Output;
use super::unsent::{Unsent, WRITE_LEN_MAX, front, write_all_now};
use super::{EventLoop, PACKET_BUDGET, Turn, transfer_cost};
use crate::session::CloseReason;

impl<N: Net> EventLoop<N> {
    /// Writes as much as the turn allows and the socket accepts, and buffers the rest.
    #[inline]
    pub(super) fn write(&mut self, key: SlotKey, now: Millis, out: &Output) {
        let len = out.len().min(out.bytes.len() + WRITE_LEN_MAX);
        self.budget = self.budget.saturating_sub(transfer_cost(len));

        let Some(slot) = self.table.get_mut(key) else { return };
        if let Some(unsent) = slot.unsent.as_mut() {
            return unsent.extend(out.rest(0));
        }
        let Some(conn) = slot.conn.as_mut() else { return };
        match begin_write(conn, now, out) {
            Ok(None) => {}
            Ok(Some(unsent)) => self.keep_unsent(key, now, unsent),
            Err(error) => self.fail_write(key, now, &error),
        }
    }

    /// Buffers output and waits for the socket to become writable. If it already is, an event fires at once.
    #[cold]
    pub(super) fn keep_unsent(&mut self, key: SlotKey, now: Millis, unsent: Unsent) {
        let Some(slot) = self.table.get_mut(key) else { return };
        if let Some(session) = slot.agent.session() {
            session.set_unsent(unsent.len());
        }
        slot.unsent = Some(Box::new(unsent));
        let conn_key = slot.conn_key(key);
        let Some(conn) = slot.conn.as_mut() else { return };
        if let Err(error) = self.net.watch_writable(conn, conn_key, true) {
            return self.fail_write(key, now, &error);
        }

        let stalled_ms = now.0.saturating_add(self.shard.app.gate.write_timeout_ms);
        self.schedule_timer(key, stalled_ms);
    }

    /// Writes unsent output for connections whose sockets may have room.
    pub(super) fn write_queued(&mut self, now: Millis) -> Turn {
        self.budget = PACKET_BUDGET;
        let count = self.write_queue.len();
        for _ in 0..count {
            if self.budget == 0 {
                break;
            }
            let Some(key) = self.write_queue.pop_front() else { break };
            let Some(slot) = self.table.get_mut(key) else { continue };
            slot.is_write_queued = false;
            self.write_unsent(key, now);
        }
        if count > 0 { Turn::Done } else { Turn::Idle }
    }

    /// Writes unsent output, followed by whatever the session has queued since.
    pub(super) fn write_unsent(&mut self, key: SlotKey, now: Millis) {
        let Some(slot) = self.table.get_mut(key) else { return };
        let conn_key = slot.conn_key(key);
        let (Some(unsent), Some(conn)) = (slot.unsent.as_mut(), slot.conn.as_mut()) else { return };

        let WriteProgress { has_flushed, written } = match flush_and_write(conn, unsent) {
            Ok(progress) => progress,
            Err(error) => return self.fail_write(key, now, &error),
        };

        self.budget = self.budget.saturating_sub(1 + transfer_cost(written));
        if has_flushed || written > 0 {
            unsent.progress_at = now;
            slot.agent.handle_write_progress(now);
        }
        let left = unsent.len();
        if let Some(session) = slot.agent.session() {
            session.set_unsent(left);
        }

        if left > 0 && written >= WRITE_LEN_MAX {
            // The socket may have more room, which no event will announce.
            return slot.queue_write(key, &mut self.write_queue);
        }
        if left > 0 || conn.has_buffered_output() {
            return;
        }

        // Everything is written, so the connection is no longer blocked.
        slot.unsent = None;
        if let Err(error) = self.net.watch_writable(conn, conn_key, false) {
            return self.fail_write(key, now, &error);
        }
        if let Some(session) = slot.agent.session() {
            // Output that was queued while the socket was full was not announced to the shard.
            session.raise_dirty();
        }
        self.run_agent(key, now, |agent, ctx| agent.process_backlog(ctx));
    }

    /// Aborts a connection after a failed write. Input that already arrived is still handled, because the
    /// client may have ended its session.
    #[cold]
    fn fail_write(&mut self, key: SlotKey, now: Millis, error: &io::Error) {
        tracing::debug!(%error, "cannot write to a connection");
        let Some(slot) = self.table.get_mut(key) else { return };
        let is_readable = slot.can_read(&self.shard.app);

        // The buffer is empty if a read caused this write. That read has the buffer and the input.
        let mut buffer = std::mem::take(&mut self.read_buffer);
        let len = match slot.conn.as_mut() {
            Some(conn) if is_readable => conn.read(&mut buffer).unwrap_or(0),
            _ => 0,
        };

        self.run_agent(key, now, |agent, ctx| {
            if len > 0
                && let Some(bytes) = buffer.get_mut(..len)
            {
                agent.handle_bytes(bytes, ctx);
            }
            ctx.out.clear();
            agent.abort(&CloseReason::ByClient, ctx);
        });
        self.read_buffer = buffer;
    }
}

/// Writes the first piece of `out` and returns the rest. Returns `None` if nothing is left, not even in the
/// connection's own buffer.
#[inline]
fn begin_write(conn: &mut impl Conn, now: Millis, out: &Output) -> io::Result<Option<Unsent>> {
    let first = front(out.front(), WRITE_LEN_MAX);
    let written = write_all_now(conn, first)?;
    if written == out.len() && !conn.has_buffered_output() {
        return Ok(None);
    }
    continue_write(conn, now, out, written)
}

/// Continues after `written` bytes of the first piece, unless the socket is full.
#[cold]
fn continue_write(
    conn: &mut impl Conn,
    now: Millis,
    out: &Output,
    written: usize,
) -> io::Result<Option<Unsent>> {
    let mut unsent = Unsent::new(now, out.rest(written));
    if written == out.front().len().min(WRITE_LEN_MAX) {
        unsent.write_to(conn, WRITE_LEN_MAX - written)?;
    }
    Ok(if unsent.len() > 0 || conn.has_buffered_output() { Some(unsent) } else { None })
}

struct WriteProgress {
    /// Whether any bytes left the connection's own buffer, such as TLS records.
    has_flushed: bool,
    /// How many unsent bytes the connection accepted.
    written: usize,
}

/// Flushes the connection's own buffer, then writes as much output as fits.
fn flush_and_write(conn: &mut impl Conn, unsent: &mut Unsent) -> io::Result<WriteProgress> {
    let has_flushed = conn.flush()?;
    let written = unsent.write_to(conn, WRITE_LEN_MAX)?;
    Ok(WriteProgress { has_flushed, written })
}
