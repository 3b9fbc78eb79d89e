//! [`StoreError`]: why the store rejected a command. Identical on every member, and part of the replicated
//! state.

use super::Revision;

/// Why the store rejected a command. The command had no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The key is empty.
    #[error("a key is empty")]
    KeyEmpty,
    /// The key is longer than [`KEY_LEN_MAX`](crate::limits::KEY_LEN_MAX).
    #[error("a key of {key_len} bytes is over the limit of {key_len_max}", key_len_max = crate::limits::KEY_LEN_MAX)]
    KeyTooLong {
        /// Length of the key in bytes.
        key_len: usize,
    },
    /// The value is longer than [`VALUE_LEN_MAX`](crate::limits::VALUE_LEN_MAX).
    #[error("a value of {value_len} bytes is over the limit of {value_len_max}", value_len_max = crate::limits::VALUE_LEN_MAX)]
    ValueTooLong {
        /// Length of the value in bytes.
        value_len: usize,
    },
    /// The store is full. Delete some keys first.
    #[error("the store is full: {len} of {len_max} bytes used")]
    Full {
        /// The store's current size in bytes.
        len: usize,
        /// The limit in bytes.
        len_max: usize,
    },
    /// The transaction has more than [`TXN_OPERATIONS_MAX`](crate::limits::TXN_OPERATIONS_MAX) comparisons,
    /// or operations in a branch.
    #[error("a transaction of {operations} operations is over the limit of {operations_max}", operations_max = crate::limits::TXN_OPERATIONS_MAX)]
    TxnTooLong {
        /// Number of comparisons or operations.
        operations: usize,
    },
    /// The lease does not exist: it was never granted, was revoked, or has expired.
    #[error("lease {lease:x} does not exist")]
    LeaseUnknown {
        /// ID of the lease.
        lease: u64,
    },
    /// The lease was renewed after the given entry, so it has not expired.
    #[error("lease {lease:x} was renewed in the meantime")]
    LeaseRenewed {
        /// ID of the lease.
        lease: u64,
    },
    /// The lease already exists.
    #[error("lease {lease:x} already exists")]
    LeaseExists {
        /// ID of the lease.
        lease: u64,
    },
    /// The TTL is outside of the allowed range.
    #[error("a TTL of {ttl_ms} ms is not between {ttl_ms_min} and {ttl_ms_max}", ttl_ms_min = crate::limits::LEASE_TTL_MS_MIN, ttl_ms_max = crate::limits::LEASE_TTL_MS_MAX)]
    LeaseTtl {
        /// The requested TTL in milliseconds.
        ttl_ms: u64,
    },
    /// The store has [`LEASES_MAX`](crate::limits::LEASES_MAX) leases.
    #[error("the store has reached its limit of {leases_max} leases", leases_max = crate::limits::LEASES_MAX)]
    TooManyLeases,
    /// The store evicted the client after a long idle period, so it is unknown whether this command was
    /// already applied.
    #[error("client {client:x} is no longer known")]
    ClientForgotten {
        /// ID of the client.
        client: u64,
    },
    /// The sequence number is neither the client's last one nor the next.
    #[error("client {client:x} sent command {sequence} after command {last}")]
    SequenceGap {
        /// ID of the client.
        client: u64,
        /// The command's sequence number.
        sequence: u64,
        /// The client's last sequence number.
        last: u64,
    },
    /// The command was already applied, but its response was too large to cache.
    #[error(
        "the command was already applied at revision {revision}, but its response is no longer available"
    )]
    ResponseGone {
        /// Revision of the store after the command.
        revision: Revision,
    },
}
