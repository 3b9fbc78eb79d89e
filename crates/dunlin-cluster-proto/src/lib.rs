//! The protocols between the nodes of a cluster: their messages, their bytes and their rules.
//!
//! This crate has no I/O, clock or randomness. Each state machine represents one node. The caller delivers
//! its messages in order, reports link changes, and ends sessions and rooms on request.
//!
//! - [`logins`]: each user has one session per device class.
//! - [`rooms`]: each of a service's keys has one room.
//! - [`keys`]: the calls with one key reach one node.
//! - [`directory`]: the partitions, owners and views that those three share.
//! - [`handover`]: a session moves to the gate that its client reconnects to.
//! - `frame`: all messages as Protocol Buffers, in the batches that `dunlin-links` carries.
//!
//! A single node runs the same state machines, but encodes nothing. So everything that needs `prost` is
//! behind the feature `frames`.
//!
//! # Why a message has two forms
//!
//! Logins, rooms and keys each have a typed form (`message.rs`) and a wire form (`frame.rs`), because the two
//! allow different values. Protocol Buffers can leave out any field, and send any number as an enum, or any
//! bytes as a token. `convert.rs` rejects such frames in one place, so that a state machine only matches on
//! valid messages. With one form, each handler would repeat those checks, and a single node would need
//! `prost`.

pub mod directory;
#[cfg(feature = "frames")]
pub mod frame;
pub mod handover;
pub mod keys;
pub mod logins;
pub mod rooms;

/// Time since the node's process started.
pub type Time = std::time::Duration;
