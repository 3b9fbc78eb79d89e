//! The server API on nodes with clients.

mod access;
mod audit;
mod channels;
mod clients;
mod connections;
mod kicks;
mod requests;
mod restarts;
pub(crate) mod retries;
pub(crate) mod rig;
