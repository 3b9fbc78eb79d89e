//! The chat on three equal nodes: each accepts clients, has rooms, and is one of the voters that keep the state of the cluster.
//!
//! Start each node in its own terminal:
//!
//! ```text
//! cargo run -p cluster-example -- serve -c examples/cluster/one.toml
//! cargo run -p cluster-example -- serve -c examples/cluster/two.toml
//! cargo run -p cluster-example -- serve -c examples/cluster/three.toml
//! ```
//!
//! Stop any of them with Ctrl-C: its rooms and sessions move to the others. `docs/clusters.md` explains the steps.

use std::collections::BTreeSet;
use std::process::ExitCode;

use dunlin::{App, Event, Msg, Result, Room, Session, Uid, service};
use serde::{Deserialize, Serialize};

/// The payload of `Chat.join`.
#[derive(Serialize, Deserialize)]
struct Join {
    room: String,
    name: String,
}

/// A line of the chat, pushed to all members of the room.
#[derive(Serialize, Deserialize, Event)]
#[event("onLine")]
struct Line {
    from: String,
    text: String,
}

/// One chat room. With `moves` it continues on another node when its own node stops, so its type needs serde's traits.
#[derive(Default, Serialize, Deserialize)]
struct Chat {}

#[service(room, moves)]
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
    dunlin_node::run(app())
}

#[cfg(test)]
mod tests;
