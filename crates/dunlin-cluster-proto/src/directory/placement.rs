//! Assigns directory partitions to owners.

use dunlin_ids::NodeId;

/// Number of partitions. With 200 owners each has about 20, and their loads differ by about ten percent.
const PARTITIONS: u16 = 4_096;

/// A shard of the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partition(u16);

impl Partition {
    pub(crate) const FIRST: Self = Self(0);
    pub(crate) const LAST: Self = Self(PARTITIONS - 1);

    /// A user's partition: the first 12 bits of the uid's SHA-1.
    #[must_use]
    pub fn of(uid: &str) -> Self {
        Self::of_parts(&[uid])
    }

    /// The partition for a multipart name.
    pub(crate) fn of_parts(parts: &[&str]) -> Self {
        let mut hash = sha1_smol::Sha1::new();
        parts.iter().for_each(|part| hash.update(part.as_bytes()));
        let [high, low, ..] = hash.digest().bytes();
        Self(u16::from_be_bytes([high, low]) >> 4)
    }

    /// The partition of a hash: its first 12 bits.
    pub(crate) const fn of_hash(hash: u64) -> Self {
        Self((hash >> 52) as u16)
    }

    /// The partition with this number; `None` if the number is too large.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        match u16::try_from(number) {
            Ok(number) if number < PARTITIONS => Some(Self(number)),
            _ => None,
        }
    }

    /// The zero-based partition number.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0 as u32
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..PARTITIONS).map(Self)
    }
}

/// The numbered list of all owners.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct View {
    /// The view number, which is greater than any previous view's, or 0 if there is no view.
    pub number: u64,
    /// The owners, sorted.
    pub nodes: Vec<NodeId>,
}

/// The owner of each partition in one view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Placement {
    view: View,
    /// Indexed by partition. Empty when there are no owners.
    owners: Vec<NodeId>,
}

impl Placement {
    /// Assigns all partitions. When a node leaves the view, only its partitions move.
    #[must_use]
    pub fn new(view: View) -> Self {
        let weight = |node: NodeId, partition: Partition| (mix(node.0 ^ mix(partition.0.into())), node);
        let owner = |partition| view.nodes.iter().copied().max_by_key(|node| weight(*node, partition));
        let owners = Partition::all().map_while(owner).collect();
        Self { view, owners }
    }

    /// The view number.
    #[must_use]
    pub const fn view(&self) -> u64 {
        self.view.number
    }

    /// All owners.
    #[must_use]
    pub fn nodes(&self) -> &[NodeId] {
        &self.view.nodes
    }

    /// The owner of a partition; `None` without owners.
    #[must_use]
    pub fn owner(&self, partition: Partition) -> Option<NodeId> {
        self.owners.get(usize::from(partition.0)).copied()
    }

    /// Whether a node moving from `old` to this view must report its entries in a partition to the owner. If
    /// the node skipped a view, the owner may have lost and regained the partition in between.
    pub(crate) fn is_gained(&self, old: &Self, partition: Partition) -> bool {
        old.view() + 1 != self.view() || old.owner(partition) != self.owner(partition)
    }
}

/// The SplitMix64 finalizer.
pub(crate) const fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(nodes: impl IntoIterator<Item = u64>) -> Placement {
        Placement::new(View {
            number: 1,
            nodes: nodes.into_iter().map(|node| NodeId(mix(node + 1))).collect(),
        })
    }

    #[test]
    fn a_partition_is_the_first_twelve_bits_of_the_hash() {
        // The SHA-1 of `abc` begins with a9993e.
        assert_eq!(Partition::of("abc").number(), 0xa99);
        assert_eq!(Partition::from_number(4_095).map(Partition::number), Some(4_095));
        assert_eq!(Partition::from_number(4_096), None);
    }

    #[test]
    fn only_the_partitions_of_a_leaving_node_move_and_each_node_has_its_share() {
        let (before, after) = (placement(0..10), placement(1..10));
        let gone = before.nodes()[0];
        let moved = Partition::all().filter(|partition| before.owner(*partition) != after.owner(*partition));
        let of_gone = |partition: &Partition| before.owner(*partition) == Some(gone);
        let moved: Vec<Partition> = moved.collect();
        assert!(moved.iter().all(of_gone));
        assert!((300..520).contains(&moved.len()), "{}", moved.len());
        assert_eq!(placement([]).owner(Partition(7)), None);
    }
}
