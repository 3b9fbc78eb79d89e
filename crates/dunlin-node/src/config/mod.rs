//! A node's settings, loaded into one struct from a file, the environment and the command line, in increasing
//! order of precedence.
//!
//! - `sections.rs`: the structure with its defaults; `units.rs` and `lists.rs` parse its values.
//! - `args.rs`: the flags that name the sources; `sources.rs` merges them, `file.rs` reads the file, and
//!   `variables.rs` tells settings from misspelled and unrelated variables.
//! - `inherit.rs`: fills in unset keys from the program's code (`program.rs`).
//! - `addresses.rs`: variables and wildcards in addresses.
//! - `keys.rs`: every key by itself, and the table in `docs/configuration.md`.
//! - `spelling.rs`: finds the key that a misspelled name stands for.
//! - `secrets.rs`: keeps secrets in settings out of all output. `readers.rs`: files that a node may not be allowed to read.
//! - `check.rs`: finds settings that cannot work. `apply.rs` applies settings to an application.
//! - `channels.rs`, `dev.rs`, `etcd.rs`, `guests.rs`, `registry.rs`, `scripts.rs`, `store.rs`, `tokens.rs`:
//!   one section each, with its type, its check and its application.
//! - `api.rs`, `http_services.rs`, `adapters.rs`, `pusher.rs`: check and apply the sections whose types are
//!   in `dunlin-api`. Webhooks are in `http_services.rs`.
//! - `features.rs` rejects a section whose feature is off.

mod adapters;
mod addresses;
#[cfg(feature = "api")]
mod api;
mod apply;
mod args;
mod channels;
mod check;
mod dev;
mod etcd;
mod features;
mod file;
#[cfg(feature = "scripts")]
mod guests;
#[cfg(feature = "http-services")]
mod http_services;
mod inherit;
mod keys;
mod lists;
mod program;
mod pusher;
mod readers;
#[cfg(feature = "postgres")]
mod registry;
mod scripts;
mod secrets;
mod sections;
mod sources;
mod spelling;
mod store;
mod tokens;
mod units;
mod variables;

#[cfg(feature = "dev")]
pub(crate) use self::apply::OFF;
pub(crate) use self::apply::{Configured, apply};
pub use self::args::ConfigArgs;
pub(crate) use self::args::NodeArgs;
pub use self::channels::ChannelSection;
pub use self::check::Problem;
pub(crate) use self::check::{Severity, problems, program_problem};
pub use self::etcd::EtcdSection;
pub(crate) use self::keys::{changed, table};
pub(crate) use self::readers::root_only_files;
#[cfg(feature = "scripts")]
pub(crate) use self::scripts::ScriptsSection;
pub use self::sections::{
    AdminSection, ClusterSection, ClusterTlsSection, Config, RegistryKind, VoterSection,
};
pub use self::sources::ConfigError;
pub(crate) use self::sources::Sources;
#[cfg(test)]
pub(crate) use self::sources::from_text;
pub use self::store::StoreSection;
