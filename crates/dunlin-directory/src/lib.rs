//! Tracks where users are logged in and where rooms run. Cluster-wide, each user has one session per device
//! class, and each of a service's keys has one room.
//!
//! A directory is an in-memory table with 4,096 partitions, spread over nodes called **owners**. All nodes
//! share a numbered list of owners, the **view**, which determines who owns each partition. After a view
//! change, all nodes report their entries to the new owners.
//!
//! When a session logs in, its **gate** asks the user's owner. The owner serializes the user's logins, issues
//! a [`LoginToken`] for each, and displaces the previous session. When a session enters a room, its node asks
//! the key's owner; see `rooms.rs`. So does a node that receives a key-routed call; see `keys.rs`.
//!
//! This crate contains only state machines, with no I/O, clock or randomness. [`Directory`],
//! [`RoomDirectory`] and [`KeyDirectory`] each represent one node. The caller delivers their messages in
//! order, reports link changes, and ends sessions and rooms on request.
//!
//! - `placement.rs`: partitions, views and partition ownership. `proposal.rs`: view proposals. `raise.rs`:
//!   raising the view above stored tokens.
//! - `tenure.rs`: an owner's partitions. `reporters.rs`: which nodes have reported their entries in them.
//! - `rooms.rs` and its folder: rooms. `keys.rs` and its folder: call keys.
//! - `local_logins.rs`: the logins of a node's own sessions. `owner.rs` and its folder: the logins that a
//!   node owns.
//! - `message.rs`: inter-node messages. `sums.rs`: checksums that detect diverging tables. `limits.rs`: all
//!   timeouts and limits.
//!
//! Invariants: an owner responds to a login once the displaced session has ended, or after
//! [`limits::DISPLACE_TIMEOUT`]; when two sessions conflict, the greater token wins; a logout removes only
//! its own session's login; users can log in even without an owner.

mod directory;
mod keys;
pub mod limits;
mod local_logins;
mod login;
mod message;
mod owner;
mod placement;
mod proposal;
mod raise;
mod reporters;
mod rooms;
mod sums;
mod tenure;
mod token;

pub use directory::{Directory, Located, Output, Place};
pub use keys::{CallKey, ClaimResult, KeyDirectory, KeyMessage, KeyOutput, KeyReport};
pub use login::{Login, LoginId, LoginKey, LoginOptions, Outcome, Time};
pub use message::{Check, LoginRequest, LoginResult, LoginStatus, Message, Report, ReportEntry};
pub use placement::{Partition, Placement, View};
pub use proposal::Proposer;
pub use raise::Raise;
pub use rooms::{
    Carried, Carry, Find, FindMode, Found, HostOffer, Hosted, HostedRoom, Hosts, ListMessage, Listed,
    ListedRoom, OpenError, PieceAck, RoomChange, RoomDirectory, RoomError, RoomId, RoomKey, RoomList,
    RoomLists, RoomMessage, RoomOutput, Unfit,
};
pub use sums::Sum;
pub use token::{LoginToken, RoomToken};
