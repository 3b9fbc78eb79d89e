//! Tests with a real PostgreSQL, on real time.

mod clusters;
mod connections;
mod copy;
mod erasure;
mod faults;
mod frozen;
mod functions;
mod holds;
mod hosted;
mod idle;
mod large;
mod like_psql;
mod live;
mod locks;
mod plans;
mod queue;
mod registry;
mod removals;
mod replaced;
mod saves;
mod schema;
mod server;
mod stored;
mod stores;
mod support;
mod triggers;
