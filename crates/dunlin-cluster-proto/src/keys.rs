//! Key affinity: picks the node that handles a key's calls, for services that are routed by key.
//!
//! The node that handles a key's first call **keeps** the key until [`KEY_TIME`](limits::KEY_TIME)
//! after the last session that used it ends. The handlers' in-memory state therefore stays with the key as
//! other nodes start and stop.
//!
//! A node that receives a call for a key it doesn't keep **claims** the key. The owner of the key's partition
//! accepts the first claim and points later claimants to the keeper. After a view change, all nodes report
//! their keys to the new owners.
//!
//! - `keys/keeper.rs`: the keys a node keeps. `keys/claims.rs`: its claims. `keys/owner.rs`: the keys it
//!   owns.
//! - `keys/directory.rs`: combines these roles. `keys/message.rs`: key and message types.
//! - `keys/frame.rs`: the messages' bytes. `keys/convert.rs`: converts between the two.
//!
//! Invariants: two nodes only keep the same key if one of them lost its links, and only until an owner
//! notices; each claim resolves once, within [`CLAIM_TIMEOUT`](limits::CLAIM_TIMEOUT).

mod claims;
#[cfg(feature = "frames")]
mod convert;
mod directory;
#[cfg(feature = "frames")]
pub(crate) mod frame;
mod keeper;
pub mod limits;
mod message;
mod owner;

pub use directory::{KeyDirectory, KeyOutput};
pub use message::{CallKey, ClaimResult, KeyMessage, KeyReport};
