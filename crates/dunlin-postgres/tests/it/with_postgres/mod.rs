//! Tests with a real PostgreSQL, on real time.

mod connections;
mod copy;
mod faults;
mod functions;
mod hosted;
mod like_psql;
mod schema;
mod server;
mod stores;
mod support;
