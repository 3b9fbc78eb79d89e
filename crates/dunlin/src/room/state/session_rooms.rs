//! The rooms that one session is in. This state machine knows nothing of sessions or clocks.

use std::sync::Arc;

use smallvec::SmallVec;

use super::openings::RecentOpenings;

/// `R` is any comparable value that identifies a room. Each room is stored with its service's name.
#[derive(Debug)]
pub(crate) struct SessionRooms<R> {
    /// Every call reads this, and most sessions are in one room.
    rooms: SmallVec<(Arc<str>, R), 1>,
    /// The room of each application service that the session left last. Its `#[left]` may still be running.
    departures: Vec<(Arc<str>, R)>,
    pub(in crate::room) opened: RecentOpenings,
}

impl<R> Default for SessionRooms<R> {
    fn default() -> Self {
        Self { rooms: SmallVec::new(), departures: Vec::new(), opened: RecentOpenings::default() }
    }
}

impl<R: PartialEq + Clone> SessionRooms<R> {
    pub(crate) fn is_empty(&self) -> bool {
        self.rooms.is_empty()
    }

    /// The session's room of a service. If it can be in several, this is the one that it entered last.
    pub(crate) fn room_of(&self, service: &str) -> Option<&R> {
        self.rooms.iter().rev().find(|(of, _)| **of == *service).map(|(_, room)| room)
    }

    pub(in crate::room) fn count_of(&self, service: &str) -> usize {
        self.rooms.iter().filter(|(of, _)| **of == *service).count()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &R> {
        self.rooms.iter().map(|(_, room)| room)
    }

    /// Adds a room that the session has entered. Returns the room that it must leave in exchange.
    pub(crate) fn enter(&mut self, service: &Arc<str>, room: R, has_many: bool) -> Option<R> {
        if self.rooms.iter().any(|(_, entered)| *entered == room) {
            return None;
        }
        let before = self.rooms.iter().position(|(of, _)| of == service && !has_many);
        let before = before.map(|place| self.depart(place));
        self.departures.retain(|(_, left)| *left != room);
        self.rooms.push((service.clone(), room));
        before
    }

    /// Replaces a room that has moved. Returns `false` if the session isn't in it.
    pub(crate) fn replace(&mut self, room: &R, next: R) -> bool {
        let Some((_, entered)) = self.rooms.iter_mut().find(|(_, entered)| entered == room) else {
            return false;
        };
        *entered = next;
        true
    }

    pub(crate) fn leave(&mut self, room: &R) {
        self.leave_where(|entered| entered == room);
    }

    /// The room of a service that the session left last, unless its `#[left]` is known to have finished.
    pub(in crate::room) fn departure_of(&self, service: &str) -> Option<&R> {
        self.departures.iter().find(|(of, _)| **of == *service).map(|(_, room)| room)
    }

    /// Removes a room whose `#[left]` has finished.
    pub(in crate::room) fn forget(&mut self, room: &R) {
        self.rooms.retain(|(_, entered)| entered != room);
        self.departures.retain(|(_, left)| left != room);
    }

    fn depart(&mut self, place: usize) -> R {
        let (service, room) = self.rooms.remove(place);
        // No one can await the hooks of built-in services.
        if !service.starts_with('$') {
            self.departures.retain(|(of, _)| *of != service);
            self.departures.push((service, room.clone()));
        }
        room
    }

    pub(crate) fn leave_where(&mut self, is_meant: impl Fn(&R) -> bool) -> Vec<R> {
        let mut left = Vec::new();
        let mut place = 0;
        while let Some((_, room)) = self.rooms.get(place) {
            if is_meant(room) {
                left.push(self.depart(place));
            } else {
                place += 1;
            }
        }
        left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entering_a_room_leaves_only_the_previous_room_of_the_same_service() {
        let (mut rooms, table, shop) = (SessionRooms::default(), "Table".into(), "Shop".into());
        assert_eq!(rooms.enter(&table, "pond", false), None);
        assert_eq!(rooms.enter(&shop, "shop", false), None);
        assert_eq!(rooms.enter(&table, "pond", false), None, "it is in it already");
        assert_eq!(rooms.enter(&table, "lake", false), Some("pond"));
        assert_eq!((rooms.room_of("Table"), rooms.room_of("Shop")), (Some(&"lake"), Some(&"shop")));
        assert!(rooms.replace(&"lake", "sea") && !rooms.replace(&"lake", "sea"), "the lake has moved");
        rooms.leave(&"sea");
        assert_eq!(rooms.room_of("Table"), None);
        assert_eq!(rooms.leave_where(|_| true), ["shop"]);
    }

    #[test]
    fn a_session_may_be_in_several_rooms_of_a_service_that_allows_it() {
        let (mut rooms, table) = (SessionRooms::default(), "Table".into());
        assert_eq!((rooms.enter(&table, "pond", true), rooms.enter(&table, "lake", true)), (None, None));
        assert_eq!(rooms.leave_where(|room| *room == "pond"), ["pond"]);
        assert_eq!(rooms.room_of("Table"), Some(&"lake"));
    }

    #[test]
    fn the_room_entered_last_stays_the_same_when_the_room_of_another_service_changes() {
        let (mut rooms, table, shop) = (SessionRooms::default(), "Table".into(), "Shop".into());
        rooms.enter(&shop, "bakery", false);
        rooms.enter(&table, "pond", true);
        rooms.enter(&table, "lake", true);
        rooms.enter(&shop, "market", false);
        assert_eq!(rooms.room_of("Table"), Some(&"lake"));
    }
}
