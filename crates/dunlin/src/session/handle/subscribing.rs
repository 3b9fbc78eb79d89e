//! Tracks a session's running calls that enter or leave a room whose service is ordered per room. These calls
//! overlap with each other and with other calls, so each room gets its own push buffer.
//!
//! Invariant: a room's pushes follow the response that enters it, and no other push waits for that response.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Session;
use crate::service::{PerRoomCall, RoomOrder, RouteEntry, Strand};
use crate::session::Pushed;
use crate::session::budget::PushBudget;
use crate::session::outgoing::{Outgoing, PushContent, PushError};

pub(super) struct Subscribing {
    strand: Strand,
    order: Arc<RoomOrder>,
    /// Whether the user logged out, the page was reloaded or the room was released after the call began.
    is_revoked: bool,
    /// Set once the session has entered the room.
    pub(super) buffer: Option<RoomBuffer>,
}

#[derive(Default)]
pub(super) struct RoomBuffer {
    pushes: Vec<BufferedPush>,
    budget: PushBudget,
}

struct BufferedPush {
    content: PushContent<'static>,
    /// Whether another node sent the push.
    is_relayed: bool,
}

impl Session {
    /// Starts a per-room call. Call [`end_room_call`](Self::end_room_call) after its response.
    pub(crate) fn begin_room_call(&self, call: PerRoomCall, entry: &RouteEntry) {
        if let Some(order) = &entry.room_order
            && call.enters_or_leaves()
        {
            let order = order.clone();
            let call = Subscribing { strand: call.strand, order, is_revoked: false, buffer: None };
            self.out().add_subscribing(call);
        }
    }

    /// Buffers the pushes of a room that the session enters, until its running call has ended.
    pub(crate) fn buffer_room_pushes(&self, strand: Strand) {
        let mut out = self.out();
        if let Some(call) = out.subscribing().iter_mut().find(|call| call.strand == strand) {
            call.buffer.get_or_insert_default();
            self.0.is_buffering.store(true, Ordering::Release);
        }
    }

    #[cold]
    pub(super) fn buffer_for_room(&self, outgoing: &Outgoing<'_>) -> Option<Result<Pushed, PushError>> {
        let content = outgoing.content();
        let mut out = self.out();
        let orders = out.subscribing().iter().filter(|call| call.buffer.is_some()).map(|call| &call.order);
        // This parses only a push of those services, and stops at the field that names its room.
        let strand = Strand::of_push(orders, &content.route, &content.body)?;
        let buffer = out.subscribing().iter_mut().find(|call| call.strand == strand)?.buffer.as_mut()?;
        if !buffer.budget.admit(content, self.app()) {
            // The client detects the gap from the next push's position.
            return Some(Err(PushError::QueueFull { disconnecting: false }));
        }
        buffer.pushes.push(BufferedPush { content: content.to_owned(), is_relayed: outgoing.is_relayed() });
        Some(Ok(Pushed::Queued))
    }

    /// Sends the pushes that were waiting for the call's response.
    pub(crate) fn end_room_call(&self, call: PerRoomCall) {
        while call.enters_or_leaves()
            && let Some(pushes) = self.take_room_pushes(call.strand)
        {
            for BufferedPush { content, is_relayed } in pushes {
                let mut outgoing = Outgoing::again(self.app(), content, is_relayed);
                if self.offer_unbuffered(&mut outgoing).must_wake {
                    self.wake_shard();
                }
            }
        }
    }

    /// Takes the next batch. Buffering continues, to preserve order, until this returns `None` and ends the
    /// call.
    fn take_room_pushes(&self, strand: Strand) -> Option<Vec<BufferedPush>> {
        let mut out = self.out();
        let (index, call) =
            out.subscribing().iter_mut().enumerate().find(|(_, call)| call.strand == strand)?;
        if let Some(buffer) = call.buffer.as_mut().map(std::mem::take)
            && !buffer.pushes.is_empty()
        {
            return Some(buffer.pushes);
        }

        out.remove_subscribing(index);
        self.0.is_buffering.store(out.is_buffering(), Ordering::Release);
        None
    }

    /// Fails all pending subscriptions, because they were made for a previous user or page.
    pub(crate) fn revoke_subscribing(&self) {
        for call in self.out().subscribing() {
            call.is_revoked = true;
        }
    }

    /// Fails the pending subscriptions that the client has released, which would otherwise outlast that.
    pub(crate) fn revoke_released(&self, service: &str, key: Option<&str>) {
        let strand = key.map(|key| Strand::of_room(service, key));
        for call in self.out().subscribing() {
            if call.order.service == service && strand.is_none_or(|strand| strand == call.strand) {
                call.is_revoked = true;
            }
        }
    }

    pub(crate) fn is_revoked(&self, strand: Strand) -> bool {
        self.out().subscribing().iter().any(|call| call.strand == strand && call.is_revoked)
    }

    pub(crate) fn drop_room_pushes(&self, strand: Strand) {
        let mut out = self.out();
        let call = out.subscribing().iter_mut().find(|call| call.strand == strand);
        if let Some(buffer) = call.and_then(|call| call.buffer.as_mut()) {
            *buffer = RoomBuffer::default();
        }
    }

    /// Counts the calls to the same service that began before the call to this room.
    pub(crate) fn count_subscribing_before(&self, strand: Strand) -> usize {
        let mut out = self.out();
        let calls = out.subscribing();
        let index = calls.iter().position(|call| call.strand == strand).unwrap_or(0);
        calls.iter().take(index).filter(|call| call.strand.service == strand.service).count()
    }
}
