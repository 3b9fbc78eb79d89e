//! Matches two sequences of hashes by their *grams*: the hashes of some values in a row. An ID is unique
//! alone, while a tile of a map needs a dozen neighbors, so the grams double until they tell places apart.
//!
//! Invariant: a lookup has a bounded number of probes. Colliding hashes can cost matches, but not time.

use crate::sync::layout::count_steps;

/// The longest gram.
const GRAM_LEN_MAX: usize = 128;

/// A gram that finds no free slot this near is left out. At most half of the slots are in use.
const PROBES_MAX: usize = 16;

/// An odd constant without patterns: 2⁶⁴ divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

pub(super) fn hash(bytes: &[u8]) -> u64 {
    count_steps(1 + bytes.len() / 64);
    let (words, tail) = bytes.as_chunks();
    let last_word = match bytes.last_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => tail.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    combine(
        words.iter().fold(bytes.len() as u64, |hash, word| combine(hash, u64::from_le_bytes(*word))),
        last_word,
    )
}

#[inline(always)]
const fn combine(first: u64, second: u64) -> u64 {
    (first.rotate_left(29) ^ second).wrapping_add(1).wrapping_mul(MULTIPLIER)
}

/// Calls `visit` with an old and a new index for each new gram that occurs exactly once in the old sequence.
pub(super) fn for_each_match(mut old: Vec<u64>, mut new: Vec<u64>, mut visit: impl FnMut(usize, usize)) {
    // The indexes whose grams are still ambiguous. A value is far shorter than 32 bits can count.
    let mut old_pending: Vec<_> = (0..old.len() as u32).collect();
    let mut new_pending: Vec<_> = (0..new.len() as u32).collect();

    let mut repeated_count = 0;
    for gram_len in (0..=GRAM_LEN_MAX.ilog2()).map(|power| 1 << power) {
        let table = Table::new(&old, &old_pending);
        new_pending.retain(|&index| match table.get(gram(&new, index)) {
            Slot::Unique(old_index) => {
                visit(old_index as usize, index as usize);
                false
            }
            slot => slot != Slot::Empty,
        });
        // In a cycle, longer grams only tell the places near the end apart.
        let is_cycle = table.repeated_count == repeated_count && table.unique_count < gram_len;
        if new_pending.is_empty() || is_cycle {
            return;
        }
        repeated_count = table.repeated_count;

        old_pending.retain(|&index| matches!(table.get(gram(&old, index)), Slot::Repeated(_)));
        double(&mut old, gram_len);
        double(&mut new, gram_len);
    }
}

#[inline(always)]
fn gram(grams: &[u64], index: u32) -> u64 {
    grams.get(index as usize).copied().unwrap_or_default()
}

/// Extends each gram of `len` values by the one that follows it.
fn double(grams: &mut [u64], len: usize) {
    count_steps(grams.len());
    for index in 0..grams.len() {
        let next = grams.get(index + len).copied().unwrap_or_default();
        if let Some(gram) = grams.get_mut(index) {
            *gram = combine(*gram, next);
        }
    }
}

/// The old index at which a gram first occurs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Slot {
    Empty,
    Unique(u32),
    Repeated(u32),
}

/// A hash table with linear probing. A `HashMap` would hash each gram again, and has no bound on its probes.
struct Table<'a> {
    grams: &'a [u64],
    /// Their count is a power of two.
    slots: Vec<Slot>,
    unique_count: usize,
    repeated_count: usize,
}

impl<'a> Table<'a> {
    fn new(grams: &'a [u64], indexes: &[u32]) -> Self {
        let slots = vec![Slot::Empty; (2 * indexes.len()).max(2).next_power_of_two()];
        let mut table = Self { grams, slots, unique_count: 0, repeated_count: 0 };

        for &index in indexes {
            let Some(slot) = table.position(gram(grams, index)).and_then(|at| table.slots.get_mut(at)) else {
                continue;
            };
            match *slot {
                Slot::Empty => {
                    *slot = Slot::Unique(index);
                    table.unique_count += 1;
                }
                Slot::Unique(first) => {
                    *slot = Slot::Repeated(first);
                    table.unique_count -= 1;
                    table.repeated_count += 1;
                }
                Slot::Repeated(_) => {}
            }
        }
        table
    }

    #[inline(always)]
    fn get(&self, gram: u64) -> Slot {
        self.position(gram).and_then(|at| self.slots.get(at)).copied().unwrap_or(Slot::Empty)
    }

    /// The slot that has `wanted`, or would get it.
    #[inline(always)]
    fn position(&self, wanted: u64) -> Option<usize> {
        // The high bits of a product depend on all bits of its factors.
        let start = (wanted >> (u64::BITS - self.slots.len().trailing_zeros())) as usize;
        (start..start + PROBES_MAX).map(|at| at & (self.slots.len() - 1)).find(|at| {
            count_steps(1);
            match self.slots.get(*at) {
                Some(Slot::Unique(index) | Slot::Repeated(index)) => gram(self.grams, *index) == wanted,
                _ => true,
            }
        })
    }
}
