//! The capacity of collections of which there are very many, or which are very large for a while.

use std::hash::{BuildHasher, Hash};

use hashbrown::HashMap;

/// Tables up to this capacity are not worth a copy.
const KEPT_CAPACITY: usize = 1_024;

/// Appends to a list that mostly has one element, for which `push` would allocate four.
pub(crate) fn push_tight<T>(list: &mut Vec<T>, element: T) {
    if list.capacity() == 0 {
        list.reserve_exact(1);
    }
    list.push(element);
}

/// Frees the memory of a table that has lost most of its entries.
pub(crate) fn shrink_if_sparse<K: Eq + Hash, V, S: BuildHasher>(table: &mut HashMap<K, V, S>) {
    if table.capacity() > KEPT_CAPACITY && table.len() < table.capacity() / 8 {
        table.shrink_to(2 * table.len());
    }
}
