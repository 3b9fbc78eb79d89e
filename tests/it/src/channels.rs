//! Channels as clients and applications use them, on paused time. Like nano's, the clients use only requests
//! and pushes.

mod access;
mod balance;
mod cluster;
mod database;
mod erasure;
mod gathering;
mod invitations;
mod items;
mod logins;
mod order;
mod overlap;
mod pages;
mod passing;
mod permission;
mod presence;
mod revocations;
mod saved;
mod subscriptions;
pub(crate) mod support;
mod tokens;
mod users;
mod wildcards;
