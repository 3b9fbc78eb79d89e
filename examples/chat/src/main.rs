//! A chat server: clients join a room, and each line is sent to all members of the room. The same program runs as one node or as many.
//!
//! `dunlin_node` makes the program a production server: `serve` runs these services, `check-config` checks its settings, `health` whether it is ready.
//! `gen` writes typed clients for all types that derive `JsonSchema`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use dunlin::{App, Event, Msg, Result, Room, Session, Uid, service};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The payload of `Chat.join`.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Join {
    room: String,
    name: String,
}

/// A line of the chat, pushed to all members of the room.
#[derive(Serialize, Deserialize, JsonSchema, Event)]
#[event("onLine")]
struct Line {
    from: String,
    text: String,
}

/// One chat room. With `moves` it continues on another node when its own node stops, so its type needs serde's traits.
#[derive(Default, Serialize, Deserialize)]
struct Chat {}

#[service(room, moves, events(Line))]
impl Chat {
    /// Route `Chat.join`: logs in, enters the room that the payload names, and returns its members.
    #[request(enter = room)]
    async fn join(&mut self, room: Room, session: Session, Msg(join): Msg<Join>) -> Result<BTreeSet<String>> {
        session.bind(join.name).await?;
        let members = room.members().into_iter().chain([session]);
        Ok(members.filter_map(|member| member.uid()).map(|name| name.to_string()).collect())
    }

    /// Route `Chat.say`: sends a line to all members of the caller's room.
    #[notify]
    async fn say(&mut self, room: Room, Uid(from): Uid, Msg(text): Msg<String>) -> Result<()> {
        room.broadcast(&Line { from: from.to_string(), text })?;
        Ok(())
    }
}

fn app() -> App {
    App::new().rooms::<Chat>()
}

fn main() -> ExitCode {
    dunlin_node::run_with_version(app(), env!("CARGO_PKG_VERSION"))
}

#[cfg(test)]
mod tests;
