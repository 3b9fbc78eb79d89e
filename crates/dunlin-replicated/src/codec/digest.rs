//! Summarizes any value that serde can store, without encoding it. `digest/walker.rs` visits its parts.
//!
//! Members compare these numbers across builds, and snapshots store them, so their definition must not
//! change.

mod walker;

use std::collections::BTreeSet;

use serde::Serialize;

use self::walker::{Place, Walker};

/// The most features in a shape. Only a value with a free structure, such as JSON, has more.
const FEATURES_MAX: usize = 4_096;

/// Number of features that are remembered to skip duplicates quickly.
const RECENT_LEN: usize = 32;

/// What a program must understand to read a value: a hash for each variant, set of fields and size of number,
/// together with its place in the value. It doesn't depend on other content, such as texts or lengths.
pub(crate) type Shape = BTreeSet<u64>;

/// The bits of a feature that tell an integer's sign and size. They are zero for any other value.
const SIZE_BITS: u64 = 0xf;

/// Returns the feature that stands for all sizes of an integer.
pub(crate) const fn of_any_size(feature: u64) -> u64 {
    feature & !SIZE_BITS
}

/// The checksums and the shape of one or more values.
#[derive(Debug, Clone)]
pub struct Digest {
    content: u64,
    order: u64,
    shape: Shape,
    recent: [u64; RECENT_LEN],
    /// Whether the shape includes fields that are zero or empty, which an older version can't drop from a
    /// command.
    is_of_command: bool,
    len: u64,
    has_bytes: bool,
    /// Whether a `Some` contains `None` or `()`.
    has_empty_some: bool,
}

impl Digest {
    /// Returns the digest of a state without any records.
    pub(crate) const fn new() -> Self {
        Self {
            content: 0,
            order: 0,
            shape: Shape::new(),
            recent: [0; RECENT_LEN],
            is_of_command: false,
            len: 0,
            has_bytes: false,
            has_empty_some: false,
        }
    }

    pub(crate) fn of_state(state: &impl Serialize) -> Result<Self, String> {
        Self::new().with(state)
    }

    pub(crate) fn of_command(command: &impl Serialize) -> Result<Self, String> {
        Self { is_of_command: true, ..Self::new() }.with(command)
    }

    fn with(mut self, value: &impl Serialize) -> Result<Self, String> {
        self.add(value)?;
        Ok(self)
    }

    /// Adds a value. The order of these calls doesn't matter.
    pub(crate) fn add(&mut self, value: &impl Serialize) -> Result<(), String> {
        let walker = Walker { digest: self, place: Place::default() };
        let part = value.serialize(walker).map_err(|error| dunlin_files::chain(&error))?;
        self.content = self.content.wrapping_add(part.content);
        self.order = self.order.wrapping_add(part.order);
        Ok(())
    }

    /// Whether `value` has this digest, apart from the order of its collections.
    pub(crate) fn matches(&self, value: &impl Serialize) -> Result<bool, String> {
        let other = Self { is_of_command: self.is_of_command, ..Self::new() }.with(value)?;
        Ok(other.content == self.content && other.shape == self.shape)
    }

    /// A checksum that ignores the order of all collections, and fields that are `None`, zero or empty. So it
    /// stays the same in a version that adds such a field.
    pub(crate) const fn content(&self) -> u64 {
        self.content
    }

    /// Like [`content`](Self::content), but it includes the order of each `Vec` and `VecDeque`.
    pub(crate) const fn order(&self) -> u64 {
        self.order
    }

    pub(crate) const fn shape(&self) -> &Shape {
        &self.shape
    }

    pub(crate) fn into_shape(self) -> Shape {
        self.shape
    }

    /// Approximate length of the encoding, in bytes.
    pub(crate) const fn len(&self) -> u64 {
        self.len
    }

    /// Whether there is a sequence of bytes, for which the formats differ.
    pub(crate) const fn has_bytes(&self) -> bool {
        self.has_bytes
    }

    /// Whether the value is stored with [marks](super::marks). A command never is, because a member that
    /// can't read them may be down, and the shape wouldn't tell.
    pub(crate) const fn needs_marks(&self) -> bool {
        self.has_empty_some && !self.is_of_command
    }

    fn add_feature(&mut self, hash: u64) {
        self.add_sized_feature(hash, 0);
    }

    #[expect(clippy::indexing_slicing, reason = "the index is a remainder of the length")]
    fn add_sized_feature(&mut self, hash: u64, size: u64) {
        debug_assert!(size <= SIZE_BITS);
        let feature = of_any_size(hash) | size;
        let recent = &mut self.recent[usize::from((hash ^ size).to_le_bytes()[0]) % RECENT_LEN];
        if std::mem::replace(recent, feature) == feature {
            return;
        }

        // Keeping the smallest makes the result independent of the order.
        self.shape.insert(feature);
        if self.shape.len() > FEATURES_MAX {
            self.shape.pop_last();
        }
    }

    /// Identifies a shape.
    pub(crate) fn key_of(shape: &Shape) -> u64 {
        shape.iter().fold(0, |key, feature| mix(key, *feature))
    }
}

/// Combines two hashes, with the finalizer of `SplitMix64`.
const fn mix(first: u64, second: u64) -> u64 {
    let mut sum =
        (first ^ 0x9e37_79b9_7f4a_7c15).wrapping_mul(0xd6e8_feb8_6659_fd93).rotate_left(29) ^ second;
    sum = (sum ^ (sum >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    sum = (sum ^ (sum >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    sum ^ (sum >> 31)
}
