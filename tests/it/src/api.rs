//! The server API on nodes with clients.

mod access;
mod audit;
mod channels;
mod clients;
mod connections;
mod kicks;
mod requests;
mod restarts;
mod retries;
mod rig;
