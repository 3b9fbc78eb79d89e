//! dunlin-rafthttp's public API tests, in one binary: golden vectors, captured traffic, dialects, properties,
//! admission, endpoints and faults.
#![cfg(test)]

mod admission;
mod any;
mod asking;
mod captured;
mod captures;
mod describing;
mod dialects;
mod endpoints;
mod exported;
mod faults;
mod golden;
mod members;
mod properties;
mod scripted;
mod snapshots;
mod tls;
mod transport;
mod warnings;
mod wire;
