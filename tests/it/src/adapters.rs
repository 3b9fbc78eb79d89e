//! The entrances (protocol adapters), tested at the byte level on paused time. `interop/entrances` tests them
//! with the real libraries.

mod api;
mod applications;
mod bookmarks;
mod pusher;
mod reader;
mod readers;
mod resets;
mod responses;
mod socket;
mod streams;
mod streams_in_a_cluster;
mod support;
mod tracking;
mod webhooks;
