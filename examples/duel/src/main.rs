//! A ranked duel, from the login to the result in PostgreSQL. `docs/matchmaking.md` explains its queue.
//!
//! Run it from its folder, and open `http://127.0.0.1:3250/` in two tabs:
//!
//! ```sh
//! export DUNLIN_STORE__POSTGRES_URL=postgres://duel:PASSWORD@localhost/duel
//! psql "$DUNLIN_STORE__POSTGRES_URL" -f schema.sql
//! cargo run -- serve -c dunlin.toml
//! ```

mod database;
mod game;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use dunlin::{Admitted, App, Refusal, Result};
use dunlin_matchmaking::{QueueRules, Teams, Ticket, add_queue, fill_by_rating};

use self::database::Database;
use self::game::Match;

impl QueueRules for Database {
    type Data = u64;
    const MODES: &'static [(&'static str, u16)] = &[("ranked", 1)];
    const LINE_UP: &'static str = "Match.line_up";

    async fn load(&self, _mode: &str, user: &str) -> Result<u64> {
        Ok(self.query("SELECT rating($1)", &[&user]).await?.get::<_, i64>(0).unsigned_abs())
    }

    /// A player accepts ratings within 50 of their own, plus 10 for each second that they have waited.
    fn teams<'a>(&self, _mode: &str, tickets: &'a [Ticket<u64>]) -> Option<Teams<'a, u64>> {
        let rating = |ticket: &Ticket<u64>| ticket.players.iter().map(|player| player.data).sum();
        fill_by_rating(tickets, 2, 1, rating, |ticket| 50 + 10 * ticket.waited.as_secs())
    }
}

fn app(rules: impl QueueRules) -> App {
    // This trusts any name. A real server checks a password or a token.
    let app = App::new().validate(|session, handshake| async move {
        let name = handshake.user.as_str().filter(|name| !name.is_empty());
        session.bind(name.ok_or_else(|| Refusal::new(401, "choose a name"))?).await?;
        Ok(Admitted::new())
    });
    add_queue(app.rooms::<Match>(), rules)
        .page("/", "text/html; charset=utf-8", include_str!("../index.html"))
        .page("/dunlin.js", "text/javascript", include_str!("../../../clients/web/dunlin.js"))
        .page("/sync.js", "text/javascript", include_str!("../../../clients/web/sync.js"))
        .page("/matchmaking.js", "text/javascript", include_str!("../../../clients/web/matchmaking.js"))
}

fn main() -> ExitCode {
    dunlin_node::run(app(Database::new(std::env::var("DUNLIN_STORE__POSTGRES_URL").unwrap_or_default())))
}
