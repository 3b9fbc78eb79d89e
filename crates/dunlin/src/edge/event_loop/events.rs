//! Polls the shard's sockets, and decides which connections to read now. Read next: `batch.rs`.

use std::io;
use std::task::{Context, Poll};

use dunlin_wire::Millis;

use super::super::net::{Event, Net};
use super::{EVENTS_MAX, EventLoop, PACKET_BUDGET, Turn};

/// Socket polls per turn, for when nearly all events concern opening or closing connections.
const POLLS_MAX: usize = 64;

impl<N: Net> EventLoop<N> {
    /// Handles socket events. Opening and closing connections are only queued, which is cheap.
    pub(super) fn handle_events(&mut self, cx: &mut Context<'_>, now: Millis) -> io::Result<Turn> {
        self.budget = PACKET_BUDGET;
        let mut events = std::mem::take(&mut self.events);
        let mut served = 0;
        let mut polls = 0;

        let outcome = loop {
            events.clear();
            let polled = self.net.poll_events(cx, &mut events, EVENTS_MAX);
            self.triage_events(&mut events, now);
            served += events.len();
            if !events.is_empty() {
                self.read(events.iter().map(|event| event.key), now);
            }

            match polled {
                Poll::Pending => break Ok(if polls > 0 { Turn::Done } else { Turn::Idle }),
                Poll::Ready(Err(error)) => break Err(error),
                Poll::Ready(Ok(has_more)) if has_more => polls += 1,
                Poll::Ready(Ok(_)) => break Ok(Turn::Done),
            }
            if served >= EVENTS_MAX / 2 || polls >= POLLS_MAX {
                break Ok(Turn::More);
            }
        };

        self.events = events;
        outcome
    }

    /// Handles each event, and keeps those whose connections are to be read now.
    #[inline]
    fn triage_events(&mut self, events: &mut Vec<Event>, now: Millis) {
        events.retain_mut(|event| self.handle_event(event, now));
    }

    /// Handles one event and replaces its key with the slot's. Returns whether to read the connection now.
    fn handle_event(&mut self, event: &mut Event, now: Millis) -> bool {
        let Some(key) = self.table.slot_of(event.key) else { return false };
        event.key = key;

        if event.is_writable
            && let Some(slot) = self.table.get_mut(key)
        {
            slot.queue_write(key, &mut self.write_queue);
        }
        if !event.is_readable && !event.is_closed {
            return false;
        }

        if event.is_closed || event.is_lost {
            self.note_closed(event, now);
        }
        let Some(slot) = self.table.get_mut(event.key) else { return false };
        if event.is_closed || !slot.agent.is_opened() {
            slot.queue_read(event.key, &mut self.churn_queue);
            return false;
        }
        true
    }
}
