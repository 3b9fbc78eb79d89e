//! [`Records`]: a node's lasting removals, and what each record means. It does no I/O and reads no clock.
//!
//! A name that could be a wildcard has up to four records. Each only ever moves to a greater [`Span`], in
//! memory and in the store.
//!
//! | key | meaning |
//! |---|---|
//! | `wildcard=NAME`, `literal=NAME` | a removal with that scope |
//! | `NAME`, the *plain* record | a removal that 0.1.4 stored, or a copy of one of the above |
//! | `!copy=NAME`, the *copy mark* | up to this span, the plain record is the copy of a literal removal |
//!
//! A plain record above the mark states no scope, and counts as a wildcard, so that it never denies too
//! little. 0.1.5 and 0.1.6 stored each literal removal with a plain copy of the same span. The copies of
//! 0.1.5 have no mark, so such a pair gets one when it is imported.
//!
//! Invariant: a pair's mark is saved before a newer removal replaces its literal record, so no crash turns a
//! copy into a wildcard.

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

pub(super) struct Records {
    spans: BTreeMap<Removal, Span>,
    /// The keys of `spans` whose values the store may lack. `None` without a store.
    unsaved: Option<BTreeSet<Removal>>,
    /// Whether all stored records are imported.
    is_loaded: bool,
    /// The imported literal records, by their plain key. The two records of a pair from 0.1.5 arrive in any
    /// order, and a newer removal can replace the literal one in `spans` before the other arrives.
    imported_literals: BTreeSet<(Removal, Span)>,
}

impl Records {
    pub(super) fn new(has_store: bool) -> Self {
        Self {
            spans: BTreeMap::new(),
            unsaved: has_store.then(BTreeSet::new),
            is_loaded: !has_store,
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
        if scope == Scope::Wildcard {
            self.write(removal, span, now_us);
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

    /// Records that all stored records are imported.
    pub(super) const fn handle_loaded(&mut self) {
        self.is_loaded = true;
    }

    /// Records that the store has accepted an [`unsaved_page`](Self::unsaved_page).
    pub(super) fn handle_saved(&mut self, page: Vec<StoredRemoval>) {
        for (key, span) in page.into_iter().map(split_stored) {
            self.set_saved(&key, span);
        }
    }

    /// Whether a record can't be saved until the stored ones are loaded.
    pub(super) fn needs_load(&self) -> bool {
        !self.is_loaded && self.unsaved.iter().flatten().any(is_literal)
    }

    /// Whether a record covers a user in a channel, and its span `applies`.
    pub(super) fn is_removed(&self, exact: &Removal, applies: impl Fn(&Span) -> bool) -> bool {
        let has = |key: &Removal| self.spans.get(key).is_some_and(&applies);
        let has_wildcard = |wider: Removal| {
            has(&wider.tagged(Scope::Wildcard)) || self.unscoped(&wider).is_some_and(&applies)
        };
        has(exact) || has(&exact.tagged(Scope::Literal)) || exact.covering().any(has_wildcard)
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
        let is_ready = |key: &&Removal| self.is_loaded || !is_literal(key);
        self.unsaved.iter().flatten().filter(is_ready).take(PAGE_COUNT_MAX).map(stored).collect()
    }

    /// Returns the span of a plain record, unless it is the copy of a literal removal.
    fn unscoped(&self, removal: &Removal) -> Option<&Span> {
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
        let Self { spans, unsaved, imported_literals, .. } = self;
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
    }
}

fn is_literal(key: &Removal) -> bool {
    key.untagged(Scope::Literal).is_some()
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
