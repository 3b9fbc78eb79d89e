//! Networking code shared by all of dunlin's servers and clients.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # The code
//!
//! - `accept.rs`: the accept loop. `interfaces.rs`: this machine's addresses. `patient.rs`: writes to
//!   a full stream. Only these perform I/O.
//! - `backoff.rs`, `log_limit.rs`, `error_limit.rs`, `token_bucket.rs`, `address.rs`, `url.rs`: pure apart from
//!   the log limits' clock; random numbers are arguments.

mod accept;
mod address;
mod backoff;
mod error_limit;
mod interfaces;
mod log_limit;
mod patient;
mod token_bucket;
mod url;

pub use accept::{Listener, accept_connections};
pub use address::{connectable, is_internal, is_near, is_public};
pub use backoff::{Backoff, retry_pause};
pub use error_limit::ErrorLimit;
pub use interfaces::own_addresses;
pub use log_limit::LogLimit;
pub use patient::PatientWriter;
pub use token_bucket::TokenBucket;
pub use url::{masked_query, masked_url};
