//! Call keys and the inter-node messages about them. The transport must preserve message order between any
//! two nodes.

use dunlin_ids::NodeId;

use crate::directory::Partition;

/// The hash of a service call's routing key. Keys with the same hash map to the same node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallKey(u64);

impl CallKey {
    /// Hashes a service's key: the first 8 bytes of the SHA-1 of the service, `/` and the key. Never 0.
    #[must_use]
    pub fn new(service: &str, key: &[u8]) -> Self {
        let mut hash = sha1_smol::Sha1::new();
        [service.as_bytes(), b"/", key].iter().for_each(|part| hash.update(part));
        let [a, b, c, d, e, f, g, h, ..] = hash.digest().bytes();
        Self(u64::from_be_bytes([a, b, c, d, e, f, g, h]).max(1))
    }

    /// Converts a number to a key. Returns `None` for 0.
    #[must_use]
    pub const fn from_number(number: u64) -> Option<Self> {
        if number == 0 { None } else { Some(Self(number)) }
    }

    /// The key as a number.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }

    pub(super) const fn partition(self) -> Partition {
        Partition::of_hash(self.0)
    }
}

/// A message about keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyMessage {
    /// Asks the owner to let the sender keep a key, unless another node already does.
    Claim {
        /// The claim's ID, echoed in the response.
        id: u64,
        /// The sender's view.
        view: u64,
        /// The key.
        key: CallKey,
    },
    /// The response to [`Claim`](Self::Claim).
    Claimed {
        /// The claim's ID.
        id: u64,
        /// The claim's view.
        view: u64,
        /// The key.
        key: CallKey,
        /// The result.
        result: ClaimResult,
    },
    /// Reports the sender's keys to the owner.
    Kept(KeyReport),
    /// Notifies the owner that the sender no longer keeps these keys.
    Released(Vec<CallKey>),
    /// Keys that the receiver has to release, because another node keeps them.
    Lost(Vec<CallKey>),
}

impl KeyMessage {
    /// Whether the message travels on a link opened by its sender rather than by its receiver.
    #[must_use]
    pub const fn is_from_opener(&self) -> bool {
        matches!(self, Self::Claim { .. } | Self::Kept(_) | Self::Released(_))
    }
}

/// The result of a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimResult {
    /// This node keeps the key from now on, or already did.
    At(NodeId),
    /// The owner has no link to the node that keeps the key.
    Unreached,
    /// The receiver is not the owner, or some nodes have not reported their keys yet.
    Later,
}

/// A batch of the keys that a node keeps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyReport {
    /// The sender's view.
    pub view: u64,
    /// Keys in the receiver's partitions.
    pub keys: Vec<CallKey>,
    /// Whether this is the last batch.
    pub is_last: bool,
}
