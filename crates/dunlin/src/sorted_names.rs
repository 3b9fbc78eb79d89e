//! A sorted index of names, kept beside a hash map so that a page of the map costs only its own length.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::Mutex;

/// Names that a reader copies at a time. Writers wait for no more than that.
const BATCH_LEN: usize = 64;

/// Its lock is a leaf, so it can be changed under any other lock.
#[derive(Default)]
pub(crate) struct SortedNames(Mutex<BTreeSet<Arc<str>>>);

impl SortedNames {
    pub(crate) fn insert(&self, name: Arc<str>) {
        self.0.lock().insert(name);
    }

    pub(crate) fn remove(&self, name: &str) {
        self.0.lock().remove(name);
    }

    /// Returns the names from `start` on. It holds no lock between items, and includes every name that stays
    /// in the index meanwhile.
    pub(crate) fn starting_at(&self, start: Bound<&str>) -> impl Iterator<Item = Arc<str>> + use<'_> {
        let next_batch = move |batch: &Vec<Arc<str>>| Some(self.batch(Bound::Excluded(&**batch.last()?)));
        std::iter::successors(Some(self.batch(start)), next_batch).flatten()
    }

    fn batch(&self, start: Bound<&str>) -> Vec<Arc<str>> {
        self.0.lock().range::<str, _>((start, Bound::Unbounded)).take(BATCH_LEN).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_each_later_name_once_while_others_change() {
        let names = SortedNames::default();
        for number in 0..1_000 {
            names.insert(format!("{number:04}").into());
        }

        let mut expected = 500..1_000;
        for name in names.starting_at(Bound::Excluded("0499")) {
            assert_eq!(name.parse().ok(), expected.next());
            names.remove(&name);
        }
        assert_eq!(expected.next(), None);
    }
}
