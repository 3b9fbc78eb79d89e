//! An insertion-ordered set that removes entries by key without scanning a large set.

use std::collections::BTreeMap;
use std::hash::Hash;

use hashbrown::HashMap;

/// Sets up to this size, which is nearly all of them, use a plain list. It's smaller and as fast to search.
const LIST_MAX: usize = 16;

/// An element of an [`OrderedSet`], identified by a unique key.
pub(crate) trait Entry {
    type Key: Copy + Eq + Hash;

    fn key(&self) -> Self::Key;
}

pub(crate) enum OrderedSet<T: Entry> {
    List(Vec<T>),
    Indexed(Box<Indexed<T>>),
}

/// Entries by insertion number, and each key's insertion number.
pub(crate) struct Indexed<T: Entry> {
    last: u64,
    entries: BTreeMap<u64, T>,
    numbers: HashMap<T::Key, u64, foldhash::fast::RandomState>,
}

impl<T: Entry> OrderedSet<T> {
    /// Adds an entry. Its key must not be in the set.
    pub(crate) fn push(&mut self, entry: T) {
        debug_assert!(!self.contains(entry.key()), "the key is in the set already");
        match self {
            Self::List(entries) if entries.len() < LIST_MAX => entries.push(entry),
            Self::List(entries) => {
                let mut indexed = Indexed { last: 0, entries: BTreeMap::new(), numbers: HashMap::default() };
                for entry in std::mem::take(entries).into_iter().chain([entry]) {
                    indexed.push(entry);
                }
                *self = Self::Indexed(Box::new(indexed));
            }
            Self::Indexed(indexed) => indexed.push(entry),
        }
    }

    fn contains(&self, key: T::Key) -> bool {
        match self {
            Self::List(entries) => entries.iter().any(|entry| entry.key() == key),
            Self::Indexed(indexed) => indexed.numbers.contains_key(&key),
        }
    }

    pub(crate) fn remove(&mut self, key: T::Key) -> Option<T> {
        match self {
            Self::List(entries) => {
                let at = entries.iter().position(|entry| entry.key() == key)?;
                Some(entries.remove(at))
            }
            Self::Indexed(indexed) => indexed.entries.remove(&indexed.numbers.remove(&key)?),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::List(entries) => entries.is_empty(),
            Self::Indexed(indexed) => indexed.entries.is_empty(),
        }
    }

    /// The entries in the order of insertion.
    pub(crate) fn to_vec(&self) -> Vec<T>
    where
        T: Clone,
    {
        match self {
            Self::List(entries) => entries.clone(),
            Self::Indexed(indexed) => indexed.entries.values().cloned().collect(),
        }
    }

    /// Converts the set to its entries, in the order of insertion.
    pub(crate) fn into_vec(self) -> Vec<T> {
        match self {
            Self::List(entries) => entries,
            Self::Indexed(indexed) => indexed.entries.into_values().collect(),
        }
    }
}

impl<T: Entry> Default for OrderedSet<T> {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

impl<T: Entry> Indexed<T> {
    fn push(&mut self, entry: T) {
        self.last += 1;
        self.numbers.insert(entry.key(), self.last);
        self.entries.insert(self.last, entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::growth::growth;

    impl Entry for u32 {
        type Key = Self;

        fn key(&self) -> Self {
            *self
        }
    }

    fn set(count: usize) -> OrderedSet<u32> {
        let mut set = OrderedSet::default();
        (0..).take(count).for_each(|entry| set.push(entry));
        set
    }

    #[test]
    fn entries_keep_their_order_at_all_sizes() {
        for count in [3, LIST_MAX, LIST_MAX + 1, 100] {
            let mut set = set(count);
            assert_eq!(set.remove(1), Some(1));
            assert_eq!(set.remove(1), None);
            set.push(1);
            let expected: Vec<u32> = (0..).take(count).filter(|entry| *entry != 1).chain([1]).collect();
            assert_eq!(set.to_vec(), expected);
            assert!(expected.iter().all(|entry| set.remove(*entry).is_some()) && set.is_empty());
            assert_eq!(set.into_vec(), [0; 0]);
        }
    }

    #[test]
    #[ignore = "measures: runs alone"]
    fn cost_of_a_removal_does_not_grow_with_the_size() {
        let grown = growth([1_000, 100_000], |count| {
            let mut set = set(count);
            let begin = std::time::Instant::now();
            for entry in (0..).step_by(count / 1_000).take(1_000) {
                assert!(set.remove(entry).is_some());
            }
            begin.elapsed()
        });
        assert!(grown < 15.0, "{grown:.1} times as long");
    }
}
