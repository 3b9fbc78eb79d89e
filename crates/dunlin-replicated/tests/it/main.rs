//! Groups on real sockets and directories, used through the public API.
//!
//! Requests have a timeout that only a hang reaches, so the tests don't depend on timing or on who leads.

#![cfg(test)]

mod commands;
mod directories;
mod divergence;
mod events;
mod file_store;
mod members;
mod restores;
mod settings;
mod site;
mod snapshots;
mod stores;
mod versions;

use dunlin_replicated::{Entry, Store, StoreResult};
