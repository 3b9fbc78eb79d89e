//! Tests of the public API. Those that need an etcd server run only with `--ignored`.
#![cfg(test)]

mod conformance;
mod failures;
mod members;
mod servers;
mod stand_in;
mod tls;
mod users;
