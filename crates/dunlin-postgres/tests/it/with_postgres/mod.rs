//! Tests with a real PostgreSQL, on real time.

mod connections;
mod copy;
mod faults;
mod functions;
mod schema;
mod server;
mod stores;
mod support;
