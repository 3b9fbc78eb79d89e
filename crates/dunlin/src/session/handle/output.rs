//! A session's output: queues and buffers pushes and responses, and records a close request. Any thread can
//! add packets, and the shard that owns the connection writes them. Read next: `session/outbox.rs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::MutexGuard;

use super::detached::Resumable;
use super::subscribing::Subscribing;
use super::{Home, Session, SessionClosed};
use crate::context::AppContext;
use crate::event::SessionGap;
use crate::group::{Closing, CopyDecision};
use crate::session::budget::PushBudget;
use crate::session::outbox::{Outbox, Queued, Rejected};
use crate::session::outgoing::{Outgoing, PushContent, PushError};
use crate::session::{CloseReason, Pushed, RemoteGate, SendQueue};

#[derive(Default)]
pub(super) struct Out {
    pub(super) outbox: Outbox,
    /// Boxed, because most sessions never need it.
    rare: Option<Box<Rare>>,
    /// Set if the client can resume the session.
    pub(super) resumable: Option<Resumable>,
}

const _: () = assert!(size_of::<Out>() <= 88);

#[derive(Default)]
struct Rare {
    buffered: Option<Buffered>,
    /// Set once. From then on pushes are rejected, and the shard closes the connection when the queue is
    /// empty.
    closing: Option<CloseReason>,
    /// Tells the groups that they may have a closed member. The teardown takes it.
    closing_entry: Option<Closing>,
    has_client_left: bool,
    is_ended_by_logout: bool,
    /// Just after a move to this node: the previous gate, through which this node's pushes are still routed.
    detour: Option<Arc<dyn RemoteGate>>,
    /// Running calls that begin or end a subscription, oldest first.
    subscribing: Vec<Subscribing>,
}

/// A reason to buffer pushes. They are sent once no reason remains.
#[derive(Clone, Copy)]
pub(super) enum BufferReason {
    /// The response to a call that entered a room must be sent first.
    Call = 1,
    /// Older pushes are still in flight through the session's previous gate.
    Move = 2,
}

#[derive(Default)]
struct Buffered {
    /// One bit per [`BufferReason`]. It is zero while the buffer is being flushed.
    reasons: u8,
    packets: Outbox,
    /// Unencoded pushes for a remote client, whose gate encodes them. They are newer than `packets`.
    contents: Vec<BufferedContent>,
    /// Whether `contents` was ever used. If so, later pushes go there too, even after the session moves here.
    has_contents: bool,
    budget: PushBudget,
    /// Whether `contents` has exhausted its budget, and ends with a gap notice.
    has_gap: bool,
}

struct BufferedContent {
    content: PushContent<'static>,
    /// The session's generation when the push was made.
    generation: u32,
}

/// The outcome of [`Session::offer`].
pub(crate) struct Offered {
    pub(crate) result: Result<Pushed, PushError>,
    /// Whether the caller must wake the session's shard.
    pub(crate) must_wake: bool,
}

impl Offered {
    #[inline]
    fn without_wakeup(result: Result<Pushed, PushError>) -> Self {
        Self { result, must_wake: false }
    }
}

impl Out {
    /// A relayed push (from another node) skips the buffer during a detour: it is older than everything in
    /// it.
    fn push(
        &mut self,
        packet: Bytes,
        key: Option<u64>,
        is_relayed: bool,
        limits: &SendQueue,
    ) -> Result<Pushed, Rejected> {
        let buffered = match &mut self.rare {
            Some(rare) if !is_relayed || rare.detour.is_none() => rare.buffered.as_mut(),
            _ => None,
        };
        let outbox = buffered.map_or(&mut self.outbox, |buffered| &mut buffered.packets);
        match &mut self.resumable {
            Some(resumable) => resumable.push(outbox, packet, key, limits),
            None => outbox.push(packet, key, limits),
        }
    }

    fn closing(&self) -> Option<&CloseReason> {
        self.rare.as_ref()?.closing.as_ref()
    }

    pub(super) fn detour(&self) -> Option<&Arc<dyn RemoteGate>> {
        self.rare.as_ref()?.detour.as_ref()
    }

    pub(super) fn set_detour(&mut self, gate: Option<Arc<dyn RemoteGate>>) {
        if gate.is_some() || self.rare.is_some() {
            self.rare.get_or_insert_default().detour = gate;
        }
    }

    fn has_buffered(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.buffered.is_some())
    }

    fn buffered(&mut self) -> Option<&mut Buffered> {
        self.rare.as_mut()?.buffered.as_mut()
    }

    fn take_buffered(&mut self) -> Option<Buffered> {
        let buffered = self.rare.as_mut()?.buffered.take();
        self.free_unused();
        buffered
    }

    fn free_unused(&mut self) {
        let is_used = self.closing().is_some() || self.detour().is_some() || self.has_buffered();
        if !is_used && self.subscribing().is_empty() {
            self.rare = None;
        }
    }

    pub(super) fn is_buffering(&self) -> bool {
        let mut subscribing = self.rare.iter().flat_map(|rare| &rare.subscribing);
        self.has_buffered() || subscribing.any(|call| call.buffer.is_some())
    }

    pub(super) fn subscribing(&mut self) -> &mut [Subscribing] {
        self.rare.as_mut().map(|rare| rare.subscribing.as_mut_slice()).unwrap_or_default()
    }

    pub(super) fn add_subscribing(&mut self, call: Subscribing) {
        self.rare.get_or_insert_default().subscribing.push(call);
    }

    pub(super) fn remove_subscribing(&mut self, index: usize) {
        if let Some(rare) = &mut self.rare {
            rare.subscribing.remove(index);
        }
        self.free_unused();
    }

    pub(super) fn clear(&mut self) {
        self.outbox.clear();
        self.set_detour(None);
        self.take_buffered();
    }

    pub(super) fn take_closing(&mut self) -> Option<Closing> {
        self.rare.as_mut()?.closing_entry.take()
    }
}

impl Session {
    pub(super) fn wake_shard(&self) {
        if let Home::Shard { shard, slot } = &*self.home() {
            shard.inbox.wake_slot(*slot);
        }
    }

    pub(super) fn out(&self) -> MutexGuard<'_, Out> {
        self.0.out.lock()
    }

    /// Returns the previous gate just after a move. Calls may still arrive from it, and pushes go through it.
    pub(crate) fn detour(&self) -> Option<Arc<dyn RemoteGate>> {
        self.out().detour().cloned()
    }

    /// Queues a push, and wakes the shard unless a wakeup is already pending.
    pub(crate) fn send(&self, outgoing: &mut Outgoing<'_>) -> Result<Pushed, PushError> {
        let Offered { result, must_wake } = self.offer(outgoing);
        if must_wake {
            self.wake_shard();
        }
        result
    }

    /// Queues a push without waking the shard. A broadcast wakes each shard once for all its recipients.
    pub(crate) fn offer(&self, outgoing: &mut Outgoing<'_>) -> Offered {
        if self.is_buffering()
            && let Some(buffered) = self.buffer_for_room(outgoing)
        {
            return Offered::without_wakeup(buffered);
        }
        self.offer_unbuffered(outgoing)
    }

    /// Same as [`offer`](Self::offer), but skips the per-room buffers.
    #[inline]
    pub(super) fn offer_unbuffered(&self, outgoing: &mut Outgoing<'_>) -> Offered {
        if self.is_closed() {
            return Offered::without_wakeup(Err(PushError::Closed));
        }

        match &*self.home() {
            Home::Shard { .. } => match self.buffer_unencoded(outgoing, true) {
                Some(buffered) => Offered::without_wakeup(buffered),
                None => self.queue_outgoing(outgoing),
            },
            Home::Gate(gate) => {
                let result = match self.buffer_unencoded(outgoing, false) {
                    Some(buffered) => buffered,
                    None => outgoing.send_to_gate(&**gate, self, self.generation()),
                };
                Offered::without_wakeup(result)
            }
            Home::NoClient(_) => Offered::without_wakeup(Err(PushError::Closed)),
        }
    }

    #[inline]
    fn queue_outgoing(&self, outgoing: &mut Outgoing<'_>) -> Offered {
        if let Some(id) = outgoing.content().dedup_id
            && let Some(result) = self.deduplicate(id, outgoing)
        {
            return Offered::without_wakeup(result);
        }

        let packet = match outgoing.packet_for(self) {
            Ok(Some(packet)) => packet,
            Ok(None) => return Offered::without_wakeup(Ok(Pushed::Queued)),
            Err(error) => {
                self.app().log_if_oversized(&outgoing.content().route, outgoing.content().size());
                return Offered::without_wakeup(Err(error));
            }
        };

        self.app().log_if_oversized(&outgoing.content().route, packet.len());
        self.queue_push(packet, outgoing.key(), outgoing.is_relayed())
    }

    /// Handles a copy of a push to several groups. Returns `None` if the caller must queue it.
    #[cold]
    fn deduplicate(&self, id: u64, outgoing: &Outgoing<'_>) -> Option<Result<Pushed, PushError>> {
        match self.app().groups.receipts().record(id, self) {
            CopyDecision::Deliver => None,
            CopyDecision::Skip => Some(Ok(Pushed::Queued)),
            CopyDecision::Forward => {
                let home = self.home();
                let Home::Gate(gate) = &*home else { return None };
                Some(outgoing.send_to_gate(&**gate, self, self.generation()))
            }
        }
    }

    /// Queues an encoded push without waking the shard.
    pub(super) fn queue_push(&self, packet: Bytes, key: Option<u64>, is_relayed: bool) -> Offered {
        let app = self.app();
        let mut out = self.out();
        if out.closing().is_some() {
            return Offered::without_wakeup(Err(PushError::Closed));
        }
        if let Home::Gate(gate) = &*self.home() {
            // The session may have moved since the caller checked. The home changes under this lock, so
            // checking again here ensures that no packet lands in a queue that was already handed over.
            gate.forward(self.id(), packet);
            return Offered::without_wakeup(Ok(Pushed::Queued));
        }

        // A local push takes the detour so that it can't overtake responses that go that way. A relayed push
        // must not be sent back, and during buffering a local push has to queue behind the buffered ones.
        if let Some(gate) = out.detour()
            && !is_relayed
            && !out.has_buffered()
        {
            gate.forward(self.id(), packet);
            return Offered::without_wakeup(Ok(Pushed::Queued));
        }

        let waited = out.outbox.total_bytes();
        let result = match out.push(packet, key, is_relayed, &app.gate.send_queue) {
            Ok(pushed) => {
                if let Pushed::Displaced { dropped } = pushed {
                    app.stats.pushes_dropped.add(u64::from(dropped));
                }
                Ok(pushed)
            }
            Err(cause) => Err(self.reject_push(&mut out, cause, app)),
        };
        self.count_waiting(&out, waited);
        drop(out);

        // Set the flag after queuing. The shard clears it before it reads the queue, so no wakeup is lost.
        let was_woken = self.0.is_dirty.swap(true, Ordering::AcqRel);
        // Always wake for a disconnect: a shard that is waiting on a full socket wouldn't notice it
        // otherwise.
        let is_ending = matches!(result, Err(PushError::QueueFull { disconnecting: true }));
        Offered { result, must_wake: !was_woken || is_ending }
    }

    /// Counts a push that the full queue rejected, and closes the session if its policy says so.
    #[inline]
    fn reject_push(&self, out: &mut Out, cause: Rejected, app: &AppContext) -> PushError {
        app.stats.pushes_refused.add(1);
        if let Rejected::FullAfterDrops { dropped } = cause {
            app.stats.pushes_dropped.add(u64::from(dropped));
        }

        let disconnecting = cause == Rejected::Disconnect;
        // A resumable session survives an overflow. The shard closes only its connection.
        if disconnecting && out.resumable.is_none() {
            self.begin_close(out, CloseReason::TooSlow);
        }
        PushError::QueueFull { disconnecting }
    }

    /// Buffers pushes until [`release_pushes`](Self::release_pushes), which is called once the response to
    /// the session's ordered call has been written or sent to the session's gate.
    pub(crate) fn buffer_pushes(&self) {
        self.buffer(BufferReason::Call);
    }

    pub(super) fn buffer(&self, reason: BufferReason) {
        if matches!(*self.home(), Home::NoClient(_)) {
            return;
        }
        let mut out = self.out();
        if let Some(buffered) = out.buffered() {
            buffered.reasons |= reason as u8;
        } else {
            let packets = out.outbox.follower(&self.app().gate.send_queue);
            let buffered = Buffered { reasons: reason as u8, packets, ..Buffered::default() };
            out.rare.get_or_insert_default().buffered = Some(buffered);
        }
        self.0.is_buffering.store(true, Ordering::Release);
    }

    pub(crate) fn is_buffering(&self) -> bool {
        self.0.is_buffering.load(Ordering::Acquire)
    }

    /// Whether pushes for a remote client are buffered, or still being flushed.
    pub(crate) fn has_buffered_pushes(&self) -> bool {
        self.is_buffering() && self.out().buffered().is_some_and(|buffered| buffered.has_contents)
    }

    /// Buffers a push unencoded, if necessary. `is_here` means that the client is connected to this gate.
    fn buffer_unencoded(&self, outgoing: &Outgoing<'_>, is_here: bool) -> Option<Result<Pushed, PushError>> {
        if !self.is_buffering() || (is_here && outgoing.is_relayed()) {
            return None;
        }
        let mut out = self.out();
        let buffered = out.buffered()?;
        if !buffered.has_contents && is_here {
            return None;
        }

        buffered.has_contents = true;
        let generation = self.generation();
        if buffered.budget.admit(outgoing.content(), self.app()) {
            buffered.contents.push(BufferedContent { content: outgoing.content().to_owned(), generation });
            return Some(Ok(Pushed::Queued));
        }

        if !buffered.has_gap
            && let Ok(gap) = Outgoing::event(self.app(), &SessionGap::counted(SessionGap::LINK))
        {
            // The gap notice replaces this push and all later ones until the release.
            buffered.contents.push(BufferedContent { content: gap.content().to_owned(), generation });
            buffered.has_gap = true;
        }
        Some(Err(PushError::QueueFull { disconnecting: false }))
    }

    #[inline]
    pub(crate) fn release_pushes(&self) {
        if self.is_buffering() {
            self.release(BufferReason::Call);
        }
    }

    #[cold]
    pub(super) fn release(&self, reason: BufferReason) {
        if let Some(buffered) = self.out().buffered() {
            let is_last = buffered.reasons == reason as u8;
            buffered.reasons &= !(reason as u8);
            if !is_last {
                return;
            }
        }

        while let Some(contents) = self.take_buffered() {
            for BufferedContent { content, generation } in contents {
                let mut outgoing = Outgoing::new(self.app(), content);

                // Errors are ignored: if the link rejects a push, the gate notifies the client.
                match &*self.home() {
                    Home::Gate(gate) => drop(outgoing.send_to_gate(&**gate, self, generation)),
                    Home::Shard { .. } if self.is_for_previous_user(outgoing.content(), generation) => {}
                    Home::Shard { .. } => drop(self.queue_outgoing(&mut outgoing)),
                    Home::NoClient(_) => {}
                }
            }
        }

        self.raise_dirty();
        self.wake_shard();
    }

    /// Flushes the buffered packets, and returns the unencoded pushes for the caller to send without the
    /// lock. Call it until it returns `None`, which means that everything was sent or that buffering has
    /// restarted.
    fn take_buffered(&self) -> Option<Vec<BufferedContent>> {
        let mut out = self.out();
        // A new reason can arrive while the caller sends the previous batch. Its release flushes the rest.
        if out.buffered().is_some_and(|buffered| buffered.reasons != 0) {
            return None;
        }

        let mut buffered = out.take_buffered().unwrap_or_default();
        // These pushes would have taken the detour if they hadn't been buffered, so they take it now.
        if let Some(gate) = out.detour() {
            while let Some(queued) = buffered.packets.pop() {
                gate.forward(self.id(), queued.packet);
            }
        }

        let waited = out.outbox.total_bytes();
        out.outbox.append_all(buffered.packets);
        self.count_waiting(&out, waited);
        if let Home::Gate(gate) = &*self.home() {
            // The session moved away while the packets were buffered, so no local shard will write them.
            self.forward_queue(&mut out, &**gate);
        }

        if buffered.contents.is_empty() {
            // Don't just clear the flag: a per-room buffer may still be active.
            self.0.is_buffering.store(out.is_buffering(), Ordering::Release);
            return None;
        }
        // Leave an empty buffer, so that new pushes can't overtake this batch while the lock is released.
        out.rare.get_or_insert_default().buffered =
            Some(Buffered { has_contents: true, ..Buffered::default() });
        Some(buffered.contents)
    }

    pub(super) fn forward_queue(&self, out: &mut Out, gate: &dyn RemoteGate) {
        while let Some(queued) = out.outbox.pop() {
            gate.forward(self.id(), queued.packet);
        }
    }

    /// Updates the shard's total of bytes queued for detached sessions. `waited` is the queue's previous
    /// size.
    pub(super) fn count_waiting(&self, out: &Out, waited: u64) {
        if let (Some(resumable), Home::Shard { shard, .. }) = (&out.resumable, &*self.home())
            && resumable.is_detached()
        {
            shard.detached_bytes.change(waited, out.outbox.total_bytes());
        }
    }

    /// Queues a response while the socket is full. Returns `false` if the client is too slow and will be
    /// dropped.
    pub(crate) fn queue_response(&self, packet: Bytes) -> bool {
        let limits = &self.app().gate.send_queue;
        let mut out = self.out();
        if let Home::Gate(gate) = &*self.home() {
            gate.forward(self.id(), packet);
            return true;
        }

        let waited = out.outbox.total_bytes();
        let is_queued = out.outbox.queue_response(packet, limits).is_ok();
        if !is_queued {
            self.begin_close(&mut out, CloseReason::TooSlow);
        }
        self.count_waiting(&out, waited);
        is_queued
    }

    pub(crate) fn queued_len(&self) -> u64 {
        self.out().outbox.total_bytes()
    }

    /// Requests that the session close. The first reason wins.
    pub(crate) fn end(&self, reason: CloseReason) -> Result<(), SessionClosed> {
        {
            let mut out = self.out();
            if out.closing().is_some() || self.is_closed() {
                return Err(SessionClosed);
            }
            if let Home::Gate(gate) = &*self.home() {
                gate.request_end(self.id(), &reason);
            }
            self.begin_close(&mut out, reason);
        }

        self.raise_dirty();
        // Wake it even if the flag was set: the shard may have processed the session and be waiting on the
        // socket.
        self.wake_shard();
        Ok(())
    }

    pub(super) fn begin_close(&self, out: &mut Out, reason: CloseReason) {
        let rare = out.rare.get_or_insert_default();
        // Every server-side call ends a placeholder, which is in no named group.
        if rare.closing.is_none() && !self.is_placeholder() {
            rare.closing_entry = Some(self.app().groups.closing().add(self.id()));
        }
        rare.closing.get_or_insert(reason);
        self.0.is_closed.store(true, Ordering::Release);
    }

    /// Whether the shard may have work for this session. Cheap enough for the shard's hot path.
    pub(crate) fn has_output(&self) -> bool {
        self.0.is_dirty.load(Ordering::Acquire)
    }

    /// The shard calls this before it processes the session, so that the next push wakes it again.
    pub(crate) fn clear_dirty(&self) {
        self.0.is_dirty.store(false, Ordering::Release);
    }

    /// Marks the session as needing another pass by the shard.
    pub(crate) fn raise_dirty(&self) {
        self.0.is_dirty.store(true, Ordering::Release);
    }

    /// Feeds packets to `take` until it returns `false`. Returns any close reason once nothing is left to
    /// send.
    pub(crate) fn take_output(&self, mut take: impl FnMut(Queued) -> bool) -> Option<CloseReason> {
        let mut out = self.out();
        while let Some(queued) = out.outbox.pop() {
            if !take(queued) {
                break;
            }
        }
        if out.outbox.is_empty() && !out.has_buffered() { out.closing().cloned() } else { None }
    }

    /// Returns why the session has ended or is about to. `None` while it is open, and for a room member whose
    /// session ended before the room moved to this node.
    #[must_use]
    pub fn close_reason(&self) -> Option<CloseReason> {
        self.out().closing().cloned()
    }

    /// Whether the client closed the session deliberately, or didn't resume it within the grace period. A
    /// lost connection or a page reload has the same [`close_reason`](Self::close_reason), but that client
    /// may be back shortly with a new session.
    #[must_use]
    pub fn has_client_left(&self) -> bool {
        self.out().rare.as_ref().is_some_and(|rare| rare.has_client_left)
    }

    pub(crate) fn set_client_left(&self) {
        self.out().rare.get_or_insert_default().has_client_left = true;
    }

    /// Whether the session has closed because its client is now a guest or another user. Its rooms treat that
    /// like [`unbind`](Self::unbind).
    pub(crate) fn is_ended_by_logout(&self) -> bool {
        let out = self.out();
        out.rare.as_ref().is_some_and(|rare| rare.is_ended_by_logout && rare.closing.is_some())
    }

    /// Call this just before closing the session.
    pub(crate) fn set_ended_by_logout(&self) {
        self.out().rare.get_or_insert_default().is_ended_by_logout = true;
    }

    pub(crate) fn set_unsent(&self, unsent: usize) {
        self.out().outbox.set_unsent(unsent, &self.app().gate.send_queue);
    }
}
