//! Uses PostgreSQL 14 or later to store rooms and channel history and, with the `registry` feature, as a
//! cluster's registry.
//!
//! ```no_run
//! use dunlin::App;
//! use dunlin_channels::{ChannelRules, WithChannels as _};
//! use dunlin_postgres::Postgres;
//!
//! # async fn app() -> Result<App, Box<dyn std::error::Error>> {
//! let postgres = Postgres::new(&std::env::var("DATABASE_URL")?)?;
//! postgres.prepare_or_retry(true).await?;
//! let app = App::new().room_store(postgres.clone()).history_store(postgres);
//! Ok(app.channels("chat", ChannelRules::users().stored()))
//! # }
//! ```
//!
//! The manual is `docs/operating/postgres.md` in the repository.
//!
//! - `store.rs`: the public handle. `schema.rs` applies `migrations/`, which define the tables and functions.
//! - `rooms.rs`, `history.rs`: the two store traits. `rows.rs`: item pages. `batches.rs`, `saves.rs`: group
//!   commit for items and rooms. `activity.rs`: when to poll. `copy.rs`: import from a directory.
//! - `registry.rs`: the registry log. `neighbors.rs`: other servers on the same database.
//! - `pool.rs`, `connections.rs`: the connection pool. `usage.rs`: its metrics. `stalls.rs`: why a statement
//!   timed out.
//! - `dialer.rs`, `tls.rs`: connecting. `config.rs`, `url.rs`, `settings.rs`: connection settings.
//!   `limits.rs`, `error.rs`.
//!
//! Invariants: no transaction spans two requests, so a frozen node holds no locks; statements leave no
//! session state, so they work through a pooler; names and payloads are always bound as parameters; no
//! connection waits long for a channel lock; no error or `Debug` output contains the password.

mod activity;
mod batches;
mod cancel;
mod cleanup;
mod config;
mod connections;
mod copy;
mod dialer;
mod error;
mod escape;
mod history;
mod limits;
mod neighbors;
mod pool;
#[cfg(feature = "registry")]
mod registry;
mod removals;
mod rooms;
mod round;
mod rows;
mod saves;
mod schema;
mod settings;
mod stalls;
mod store;
mod tls;
mod upkeep;
mod url;
mod usage;

pub use self::config::PostgresConfig;
pub use self::copy::{Copied, CopyError};
pub use self::error::{PostgresError, UrlError};
pub use self::schema::migrations_sql;
pub use self::store::Postgres;
