//! A chat server: clients join a room, and all members receive each line. It runs on one node or on many.
//!
//! `dunlin_node` adds the commands: `serve` runs the server, `check-config` validates its settings, `health`
//! checks that it is ready, and `gen` generates typed clients from the types that derive `JsonSchema`.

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

/// One chat room. It moves to another node when its host shuts down, so it must be serializable.
#[derive(Default, Serialize, Deserialize)]
struct Chat {}

#[service(room, events(Line))]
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
