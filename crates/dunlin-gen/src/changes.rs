//! Compares two API documents to find changes that break clients built for the old one. `changes/values.rs`
//! compares two schemas.

#[cfg(test)]
mod tests;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use self::values::{Flow, Values};
use crate::document::{Channel, Document, Room, Route};
use crate::shape::Shape;

/// A difference between two documents.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// Whether a client built for the old document can fail against the new server.
    pub is_breaking: bool,
    /// The location, such as `Chat.join, payload.name`.
    pub place: String,
    /// The description, such as `required field added`.
    pub what: String,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.what)
    }
}

/// Returns the changes from `old` to `new`, ignoring documentation and type names.
#[must_use]
pub fn changes(old: &Document, new: &Document) -> Vec<Change> {
    let (old, new) = &match (old.exact(), new.exact()) {
        (Ok(old), Ok(new)) => (old, new),
        (Err(error), _) | (_, Err(error)) => {
            return vec![Change {
                is_breaking: true,
                place: error.to_string(),
                what: "cannot be compared".to_owned(),
            }];
        }
    };
    let mut comparison = Comparison { old, new, changes: Vec::new() };
    comparison.entries(&old.routes, &new.routes, |name| format!("route {name}"), Comparison::route);
    comparison.entries(&old.events, &new.events, |name| format!("event {name}"), Comparison::received);
    comparison.entries(&old.rooms, &new.rooms, |name| format!("room {name}"), Comparison::room);
    comparison.entries(&old.channels, &new.channels, |name| format!("channels {name}"), Comparison::channel);
    comparison.changes
}

struct Comparison<'a> {
    old: &'a Document,
    new: &'a Document,
    changes: Vec<Change>,
}

impl Comparison<'_> {
    /// Entries may be added, but not removed. `both` compares the entries present in both documents.
    fn entries<K: Ord, V>(
        &mut self,
        old: &BTreeMap<K, V>,
        new: &BTreeMap<K, V>,
        place: impl Fn(&K) -> String,
        both: impl Fn(&mut Self, &str, &V, &V),
    ) {
        for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            match (old.get(key), new.get(key)) {
                (Some(old), Some(new)) => both(self, &place(key), old, new),
                (Some(_), None) => self.add(true, &place(key), "removed"),
                (None, _) => self.add(false, &place(key), "added"),
            }
        }
    }

    fn route(&mut self, place: &str, old: &Route<Shape>, new: &Route<Shape>) {
        if old.kind != new.kind {
            return self.add(true, place, &format!("{:?} became {:?}", old.kind, new.kind).to_lowercase());
        }

        let target = |route: &Route<Shape>| route.room.as_ref().map(|room| room.target);
        if target(old) != target(new) {
            self.add(true, place, "selects its room differently");
        }

        self.optional(&format!("{place}, payload"), Flow::Sent, old.payload.as_ref(), new.payload.as_ref());
        self.optional(&format!("{place}, answer"), Flow::Received, old.answer.as_ref(), new.answer.as_ref());
        self.entries(
            &old.errors,
            &new.errors,
            |code| format!("{place}, error {code}"),
            |this, place, old, new| {
                this.optional(
                    &format!("{place}, details"),
                    Flow::Received,
                    old.details.as_ref(),
                    new.details.as_ref(),
                );
            },
        );
    }

    fn room(&mut self, place: &str, old: &Room<Shape>, new: &Room<Shape>) {
        if old.has_many != new.has_many {
            self.add(true, place, "`many` changed");
        }
        self.entries(&old.parts, &new.parts, |name| format!("{place}, part {name}"), Self::received);
    }

    fn channel(&mut self, place: &str, old: &Channel<Shape>, new: &Channel<Shape>) {
        let names = |channel: &Channel<Shape>| channel.events.iter().map(|name| (name.clone(), ())).collect();
        self.entries(&names(old), &names(new), |name| format!("{place}, event {name}"), |_, _, (), ()| {});
        self.optional(&format!("{place}, info"), Flow::Received, old.info.as_ref(), new.info.as_ref());
    }

    fn received(&mut self, place: &str, old: &Shape, new: &Shape) {
        self.optional(place, Flow::Received, Some(old), Some(new));
    }

    fn optional(&mut self, place: &str, flow: Flow, old: Option<&Shape>, new: Option<&Shape>) {
        match (old, new) {
            (None, None) => {}
            // Deriving a schema changes nothing on the wire.
            (None, Some(_)) => self.add(false, place, "schema added"),
            (Some(_), None) => self.add(flow == Flow::Received, place, "schema removed"),
            (Some(old), Some(new)) => {
                let values = Values::new(&self.old.defs, &self.new.defs, flow);
                self.changes.extend(values.changes(place, old, new));
            }
        }
    }

    fn add(&mut self, is_breaking: bool, place: &str, what: &str) {
        self.changes.push(Change { is_breaking, place: place.to_owned(), what: what.to_owned() });
    }
}
