//! Runs scripts through the public API, with in-process clients.
#![cfg(test)]

mod api;
mod closures;
mod copies;
mod entry_points;
mod events;
mod external;
mod failed_joins;
mod handles;
mod lifecycle;
mod matchmaking;
mod mistakes;
mod node;
mod parts;
mod payloads;
mod presence;
mod quickjs;
mod rig;
mod rules;
mod stored;
mod survival;
mod zones;
