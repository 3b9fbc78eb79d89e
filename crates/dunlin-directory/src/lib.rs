//! Decides where users are logged in and where rooms run: each user has one session for each class of devices, and each key of a service one room, in
//! the whole cluster.
//!
//! A directory is a table in the memory of some nodes, the **owners**. It has 4,096 partitions. The **view**, a numbered list of owners that all nodes
//! share, determines the owner of each partition. After a change of the view, all nodes report what they have to the new owners.
//!
//! When a session logs in, its **gate** asks the owner of the user. The owner orders the logins of a user, gives each a [`LoginToken`], and displaces the
//! previous session. When a session enters a room, its node asks the owner of the key, see `rooms.rs`.
//! So does a node that gets a call whose key selects the node, see `keys.rs`.
//!
//! This crate has only state machines, without IO, clock or randomness. [`Directory`], [`RoomDirectory`] and [`KeyDirectory`] are one node each. Their user delivers their
//! messages in order, reports links, and ends the sessions and rooms that they name.
//!
//! - `placement.rs`: partitions, views, and the owner of each partition. `proposal.rs`: when a node proposes a new view. `raise.rs`: a view above stored tokens.
//! - `tenure.rs`: the partitions of an owner. `reporters.rs`: which nodes have reported what they have in them.
//! - `rooms.rs` and its folder: rooms. `keys.rs` and its folder: keys of calls.
//! - `local_logins.rs`: the logins of a node's own sessions. `owner.rs` and its folder: the logins that a node decides on.
//! - `message.rs`: messages between nodes. `sums.rs`: checksums that reveal differences between tables. `limits.rs`: every time and bound.
//!
//! Invariants: an owner answers a login after the displaced session has ended, or after [`limits::DISPLACE_TIMEOUT`]; of two sessions, the one with the
//! greater token stays; a logout removes only the login of its own session; users can log in without an owner, too.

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
    ListedRoom, OpenError, RoomChange, RoomDirectory, RoomError, RoomId, RoomKey, RoomList, RoomLists,
    RoomMessage, RoomOutput, Unfit,
};
pub use sums::Sum;
pub use token::{LoginToken, RoomToken};
