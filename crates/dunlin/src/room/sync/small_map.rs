//! A map that stores one entry inline. In most rounds all members share one value, one diff and one push, so
//! looking those up needs no hash and no table.

use std::hash::Hash;

use foldhash::quality::RandomState;
use hashbrown::HashMap;

pub(super) struct SmallMap<K, V> {
    inline: Option<(K, V)>,
    /// Never contains the inline key.
    others: Option<HashMap<K, V, RandomState>>,
}

impl<K: Eq + Hash, V> SmallMap<K, V> {
    pub(super) const fn new() -> Self {
        Self { inline: None, others: None }
    }

    #[inline]
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        match &self.inline {
            Some((inline, value)) if inline == key => Some(value),
            _ => self.others.as_ref()?.get(key),
        }
    }

    /// Adds or replaces an entry.
    pub(super) fn insert(&mut self, key: K, value: V) {
        let is_inline = match &self.inline {
            Some((inline, _)) => *inline == key,
            None => self.others.as_ref().is_none_or(HashMap::is_empty),
        };

        if is_inline {
            self.inline = Some((key, value));
        } else {
            self.others.get_or_insert_default().insert(key, value);
        }
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&V) -> bool) {
        if self.inline.as_ref().is_some_and(|(_, value)| !is_kept(value)) {
            self.inline = None;
        }
        if let Some(others) = &mut self.others {
            others.retain(|_, value| is_kept(value));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_behaves_like_a_plain_map_under_inserts_and_removals() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut map = SmallMap::new();
        let mut model = BTreeMap::new();

        for _ in 0..2_000 {
            let key = random.u8(..3);
            let value = random.u8(..3);
            if random.bool() {
                map.insert(key, value);
                model.insert(key, value);
            } else {
                map.retain(|other| *other != value);
                model.retain(|_, other| *other != value);
            }
            assert!((0..3).all(|key| map.get(&key) == model.get(&key)), "{model:?}");
        }
    }
}
