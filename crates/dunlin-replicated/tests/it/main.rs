//! Groups on real sockets and directories, used through the public API.
//!
//! Requests have a timeout that only a hang reaches, so the tests don't depend on timing or on who leads.

#![cfg(test)]

mod commands;
mod directories;
mod members;
mod settings;
mod site;
mod snapshots;
mod versions;
