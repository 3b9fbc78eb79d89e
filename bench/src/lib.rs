//! The load generator: encoding, connections, processor time of the server, and the kinds of load.
//!
//! Beside it are `bare.rs`, an echo server as a baseline; `http/`, the measured HTTP clients; `raft/`, two members of a Raft group; `registry/`, the
//! load of key-value stores; `replicated.rs`, large replicated states;
//! `channels/`, the loads of channels; `game/`, the loads of a game server; and `scale/`, costs at growing sizes.
//!
//! The generator has one thread with one `mio::Poll` and no runtime, because it shares the machine with the server that it measures. It checks every
//! frame, packet and message with code of its own, so that an error in dunlin's codecs is noticed. Read next: `engine.rs`, then a file of `work/`.

mod api;
pub mod bare;
pub mod channels;
pub mod dialect;
pub mod engine;
pub mod game;
pub mod handlers;
pub mod http;
pub mod inbound;
pub mod kernel;
pub mod raft;
pub mod registry;
pub mod replicated;
pub mod report;
pub mod scale;
pub mod serve;
pub mod tls;
pub mod work;
