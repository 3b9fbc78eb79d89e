//! [`Arrivals`]: the rooms that are on their way from a retired process to its successor.
//!
//! The successor's heap starts empty. Unless space is reserved for these rooms, the node admits new ones in
//! their place, and the successor runs out of memory.

use std::time::Instant;

use super::limits::ARRIVAL_TIME;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Arrivals {
    rooms: u64,
    bytes_per_room: u64,
    /// Rooms that have ended, or that can't be packed, never arrive. `None` until the successor serves.
    deadline: Option<Instant>,
}

impl Arrivals {
    /// `room_bytes` is an estimate for one room, and `heap_bytes` what the retired process holds in all.
    pub(super) fn new(rooms: u64, room_bytes: u64, heap_bytes: u64) -> Self {
        Self { rooms, bytes_per_room: room_bytes.min(heap_bytes / rooms.max(1)), deadline: None }
    }

    /// Records that the successor has started to serve.
    pub(super) fn begin(self, now: Instant) -> Self {
        Self { deadline: Some(now + ARRIVAL_TIME), ..self }
    }

    /// Also renews a deadline that has passed: the rooms may only have been held up, for example by one that
    /// loops while it loads. A needless reserve briefly rejects new rooms, but a missing one risks all rooms.
    pub(super) fn handle_arrival(&mut self, now: Instant) {
        self.rooms = self.rooms.saturating_sub(1);
        self.deadline = Some(now + ARRIVAL_TIME);
    }

    /// The heap that the remaining rooms will need.
    pub(super) fn reserved_bytes(&self, now: Instant) -> u64 {
        let has_expired = self.deadline.is_some_and(|deadline| deadline <= now);
        if has_expired { 0 } else { self.rooms * self.bytes_per_room }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_reserved_until_the_rooms_arrive_or_stop_arriving() {
        let start = Instant::now();
        let waiting = Arrivals::new(3, 10, 100);
        assert_eq!(waiting.reserved_bytes(start + 100 * ARRIVAL_TIME), 30, "the successor is slow to start");

        let mut arrivals = waiting.begin(start);
        arrivals.handle_arrival(start + ARRIVAL_TIME / 2);
        assert_eq!(arrivals.reserved_bytes(start + ARRIVAL_TIME), 20);
        assert_eq!(arrivals.reserved_bytes(start + 2 * ARRIVAL_TIME), 0);
    }

    #[test]
    fn space_is_reserved_again_when_the_rooms_continue_after_a_stall() {
        let start = Instant::now();
        let mut arrivals = Arrivals::new(3, 10, 100).begin(start);
        let after_stall = start + 2 * ARRIVAL_TIME;
        assert_eq!(arrivals.reserved_bytes(after_stall), 0);

        arrivals.handle_arrival(after_stall);
        assert_eq!(arrivals.reserved_bytes(after_stall), 20);
        assert_eq!(arrivals.reserved_bytes(after_stall + ARRIVAL_TIME), 0);
    }

    #[test]
    fn rooms_need_no_more_than_their_process_had() {
        assert_eq!(Arrivals::new(50, 10, 100).reserved_bytes(Instant::now()), 100);
        assert_eq!(Arrivals::new(0, 10, 100).reserved_bytes(Instant::now()), 0);
    }
}
