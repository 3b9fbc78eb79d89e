//! [`Records`]: a node's lasting removals, and what each record means. It does no I/O and reads no clock.
//!
//! A name that could be a wildcard has up to four records. Each only ever moves to a greater [`Span`], in
//! memory and in the store, and nodes of all releases pass on those that they don't understand.
//!
//! | key | meaning |
//! |---|---|
//! | `wildcard=NAME`, `literal=NAME` | a removal with that scope |
//! | `NAME`, the *plain* record | a removal by a node before 0.1.5, or a copy for such nodes to read |
//! | `!copy=NAME`, the *copy mark* | up to this span, the plain record is the copy of a literal removal |
//!
//! A plain record above the mark has no scope, so the reader's defaults decide. 0.1.5 has no marks, and takes
//! a plain record for a copy if the literal one has the same span. So a copy still gets that span, and such a
//! pair gets its mark when it is imported.
//!
//! Invariants: a mark is saved and listed before the copy that it covers, so no crash leaves a copy without
//! one. A copy never replaces a plain record that is known, unexpired and possibly a wildcard.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::limits::{LASTING_REMOVALS_MAX, PAGE_COUNT_MAX};
use crate::name::strip_wildcard;
use crate::removal::{Removal, Scope};
use crate::store::StoredRemoval;

/// The prefix of a copy mark's key, which is a stored format. The `!` sorts it before all other keys.
const COPY_MARK_TAG: &str = "!copy=";

/// When a user was removed and when the removal expires, in Unix time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) from_us: u64,
    pub(crate) until_us: u64,
}

/// What the records say about a user in a channel.
pub(super) enum Found {
    Nothing,
    Removed,
    /// An older node's record, which covers the channel only if it is read as a wildcard.
    Unscoped(Removal),
}

pub(super) struct Records {
    spans: BTreeMap<Removal, Span>,
    /// The keys of `spans` whose values the store may lack. `None` without a store.
    unsaved: Option<BTreeSet<Removal>>,
    /// The literal removals that get their plain record once the stored ones are known. `None` after that.
    postponed: Option<BTreeSet<Removal>>,
    /// The imported literal records, by their plain key. The two records of a pair from 0.1.5 arrive in any
    /// order, and a newer removal can replace the literal one in `spans` before the other arrives.
    imported_literals: BTreeSet<(Removal, Span)>,
}

impl Records {
    pub(super) fn new(has_store: bool) -> Self {
        Self {
            spans: BTreeMap::new(),
            unsaved: has_store.then(BTreeSet::new),
            postponed: has_store.then(BTreeSet::new),
            imported_literals: BTreeSet::new(),
        }
    }

    /// Records a new removal.
    pub(super) fn handle_removal(&mut self, removal: &Removal, scope: Scope, span: Span, now_us: u64) {
        if strip_wildcard(&removal.channel).is_none() {
            self.write(removal, span, now_us);
            return;
        }

        self.write(&removal.tagged(scope), span, now_us);
        match scope {
            Scope::Wildcard => self.write(removal, span, now_us),
            Scope::Literal => self.copy_literal(removal, now_us),
        }
    }

    /// Imports a record from another node.
    pub(super) fn handle_listed(&mut self, key: &Removal, span: Span, now_us: u64) {
        self.write(key, span, now_us);
        self.mark_imported_pair(key, span, now_us);
    }

    /// Imports a page of the store's records.
    pub(super) fn handle_stored(&mut self, page: Vec<StoredRemoval>, now_us: u64) {
        for (key, span) in page.into_iter().map(split_stored) {
            self.raise(&key, span, now_us);
            self.set_saved(&key, span);
            self.mark_imported_pair(&key, span, now_us);
        }
    }

    /// Writes the postponed plain records, now that all stored records are imported.
    pub(super) fn handle_loaded(&mut self, now_us: u64) {
        for removal in self.postponed.take().unwrap_or_default() {
            self.copy_literal(&removal, now_us);
        }
    }

    /// Records that the store has accepted an [`unsaved_page`](Self::unsaved_page).
    pub(super) fn handle_saved(&mut self, page: Vec<StoredRemoval>) {
        for (key, span) in page.into_iter().map(split_stored) {
            self.set_saved(&key, span);
        }
    }

    /// Whether a removal waits for the stored records. They must be loaded before the next save.
    pub(super) fn has_postponed(&self) -> bool {
        self.postponed.as_ref().is_some_and(|postponed| !postponed.is_empty())
    }

    /// Looks for a record that covers a user in a channel, and whose span `applies`.
    pub(super) fn find(&self, exact: &Removal, applies: impl Fn(&Span) -> bool) -> Found {
        let has = |key: &Removal| self.spans.get(key).is_some_and(&applies);
        let is_removed = has(exact)
            || has(&exact.tagged(Scope::Literal))
            || exact.covering().any(|wider| has(&wider.tagged(Scope::Wildcard)));
        if is_removed {
            return Found::Removed;
        }

        let unscoped = exact.covering().find(|wider| self.possible_wildcard(wider).is_some_and(&applies));
        unscoped.map_or(Found::Nothing, Found::Unscoped)
    }

    /// Returns the page of records that follows a key, for another node.
    pub(super) fn page_after(&self, after: Option<Removal>) -> Vec<(&Removal, &Span)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.spans.range((start, Bound::Unbounded)).take(PAGE_COUNT_MAX).collect()
    }

    /// Returns the next records to save. Literal ones wait for the load, because each may replace half of a
    /// stored pair that has no mark yet.
    pub(super) fn unsaved_page(&self) -> Vec<StoredRemoval> {
        let stored = |removal: &Removal| {
            let Removal { channel, uid } = removal.clone();
            let Span { from_us, until_us } = self.spans[removal];
            StoredRemoval { channel, uid, from_us, until_us }
        };
        let is_loaded = self.postponed.is_none();
        let is_ready = |key: &&Removal| is_loaded || key.untagged(Scope::Literal).is_none();
        self.unsaved.iter().flatten().filter(is_ready).take(PAGE_COUNT_MAX).map(stored).collect()
    }

    /// Copies a literal removal to its plain record, for nodes before 0.1.5.
    fn copy_literal(&mut self, removal: &Removal, now_us: u64) {
        if let Some(postponed) = &mut self.postponed {
            postponed.insert(removal.clone());
            return;
        }
        // Overwriting a wildcard's plain record would lift that removal.
        if self.possible_wildcard(removal).is_some_and(|span| span.until_us > now_us) {
            return;
        }

        let Some(&span) = self.spans.get(&removal.tagged(Scope::Literal)) else { return };
        self.write(&copy_mark(removal), span, now_us);
        self.write(removal, span, now_us);
    }

    /// Returns the span of a plain record, unless it is the copy of a literal removal.
    fn possible_wildcard(&self, removal: &Removal) -> Option<&Span> {
        let span = self.spans.get(removal)?;
        let is_copy = self.spans.get(&copy_mark(removal)).is_some_and(|mark| span <= mark);
        (!is_copy).then_some(span)
    }

    /// Adds the copy mark if an imported record completes a pair that 0.1.5 wrote for a literal removal.
    fn mark_imported_pair(&mut self, key: &Removal, span: Span, now_us: u64) {
        if strip_wildcard(&key.channel).is_none() {
            return;
        }

        let plain = match key.untagged(Scope::Literal) {
            Some(plain) => {
                self.imported_literals.insert((plain.clone(), span));
                plain
            }
            None => key.clone(),
        };
        let mark = copy_mark(&plain);
        if self.imported_literals.contains(&(plain.clone(), span)) && self.spans.get(&plain) == Some(&span) {
            self.write(&mark, span, now_us);
        }
    }

    /// Raises a record, and queues it for the store if it changed.
    fn write(&mut self, key: &Removal, span: Span, now_us: u64) {
        let has_changed = self.raise(key, span, now_us);
        if has_changed && let Some(unsaved) = &mut self.unsaved {
            unsaved.insert(key.clone());
        }
    }

    /// If a user is removed from a channel twice, the later removal wins. Returns whether this one did.
    fn raise(&mut self, key: &Removal, span: Span, now_us: u64) -> bool {
        if self.spans.get(key).is_some_and(|known| *known >= span) {
            return false;
        }
        if self.spans.len().is_power_of_two() && !self.spans.contains_key(key) {
            self.trim(now_us);
        }
        self.spans.insert(key.clone(), span);
        true
    }

    fn set_saved(&mut self, key: &Removal, span: Span) {
        // The user may have been removed again during the store call.
        let is_current = self.spans.get(key) == Some(&span);
        if is_current && let Some(unsaved) = &mut self.unsaved {
            unsaved.remove(key);
        }
    }

    fn trim(&mut self, now_us: u64) {
        let Self { spans, unsaved, postponed, imported_literals } = self;
        spans.retain(|_, span| span.until_us > now_us);
        if spans.len() >= LASTING_REMOVALS_MAX {
            let mut ends: Vec<u64> = spans.values().map(|span| span.until_us).collect();
            let cutoff = *ends.select_nth_unstable(LASTING_REMOVALS_MAX / 4).1;
            spans.retain(|_, span| span.until_us > cutoff);
            tracing::warn!(
                limit = LASTING_REMOVALS_MAX,
                "removal list is full; dropped a quarter of its entries before `removal_lasts` elapsed"
            );
        }

        let has_literal = |removal: &Removal| spans.contains_key(&removal.tagged(Scope::Literal));
        imported_literals.retain(|(removal, span)| span.until_us > now_us && has_literal(removal));
        if let Some(unsaved) = unsaved {
            unsaved.retain(|key| spans.contains_key(key));
        }
        if let Some(postponed) = postponed {
            postponed.retain(has_literal);
        }
    }
}

/// Returns the key of a removal's copy mark.
fn copy_mark(removal: &Removal) -> Removal {
    Removal::new(&[COPY_MARK_TAG, &removal.channel].concat(), &removal.uid)
}

fn split_stored(stored: StoredRemoval) -> (Removal, Span) {
    let StoredRemoval { channel, uid, from_us, until_us } = stored;
    (Removal { channel, uid }, Span { from_us, until_us })
}

#[cfg(test)]
mod tests;
