//! The server API on nodes with clients.

#![expect(clippy::unwrap_used, reason = "a failed test panics")]

mod access;
mod audit;
mod channels;
mod clients;
mod connections;
mod kicks;
mod requests;
mod rig;
