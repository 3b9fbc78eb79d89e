//! A game for nano's clients, with protobuf, a pipeline, a login, desk codes and PostgreSQL.
//! `docs/coming-from-nano.md` explains it.

mod account;
mod database;
mod desk;
mod lobby;
mod messages;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use anyhow::Context as _;
use dunlin::bytes::Bytes;
use dunlin::service::from_fn;
use dunlin::{App, Protobuf};
use prost::Message as _;

use self::account::{Account, require_login};
use self::database::Database;
use self::desk::Desk;
use self::lobby::Lobby;
use self::messages::Status;

/// Stands in for the cipher of your existing clients. It keeps nothing secret, so use TLS for that.
fn scramble(body: &[u8]) -> Bytes {
    body.iter().zip(b"desks".iter().cycle()).map(|(byte, key)| byte ^ key).collect()
}

/// What gates and backends have in common.
fn base(database: Database) -> App {
    App::new()
        .serializer(Protobuf)
        .error_bytes(|error| Status::from(error).encode_to_vec())
        .inbound(|_session, _route, body| Ok(scramble(&body)))
        .outbound(|_session, _route, body| scramble(&body))
        .layer(from_fn(require_login))
        .state(database)
}

fn main() -> anyhow::Result<ExitCode> {
    let url = std::env::var("DUNLIN_STORE__POSTGRES_URL").context("set DUNLIN_STORE__POSTGRES_URL")?;
    // The setting `node.services` selects each node's share of these.
    let app = base(Database::new(&url)?).service(Account::default()).service(Lobby).rooms::<Desk>();
    Ok(dunlin_node::run(app))
}
