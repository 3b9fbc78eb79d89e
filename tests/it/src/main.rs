//! Integration tests of the libraries and examples that build on `dunlin`, one module for each.
//!
//! They share one program, which compiles their generic code and links `dunlin` once, and overlaps their
//! waits.

mod adapters;
mod admin;
mod api;
mod channels;
mod examples;
mod features;
mod grants;
mod http_services;
mod jwt;
mod layouts;
mod matchmaking;
mod postgres;
mod reach;
mod store_suite;
mod stored;
#[path = "../../../crates/dunlin/tests/it/variants.rs"]
mod variants;
