//! Messages between the playground and its nodes: JSON lines over a socket that is the node's standard input.

use std::io;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

/// A message from a node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The node is ready for clients.
    Started(Ports),
    Census(Census),
    /// A session ended. Its last connection came from this port.
    Closed {
        port: u16,
        reason: String,
    },
    Exchange(Exchange),
    /// A message for the event list.
    Notice(String),
    /// An error from the node's log, such as a script's exception.
    Error(String),
    /// The API document of a node whose routes come from scripts.
    Types(String),
    /// An edit takes effect only after a restart.
    Outdated,
}

/// The addresses on which a node listens.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Ports {
    /// Address for clients.
    pub(crate) clients: Option<SocketAddr>,
    /// Address of the admin port.
    pub(crate) admin: Option<SocketAddr>,
    /// Address of the server API.
    pub(crate) api: Option<SocketAddr>,
}

/// A node's sessions and rooms.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Census {
    pub(crate) sessions: Vec<SessionLine>,
    pub(crate) rooms: Vec<RoomLine>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SessionLine {
    pub(crate) id: String,
    pub(crate) uid: Option<String>,
    /// The connection's source port; `None` while the session waits for its client.
    pub(crate) port: Option<u16>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RoomLine {
    pub(crate) service: String,
    pub(crate) key: String,
    pub(crate) count: usize,
    /// Session IDs of the first members.
    pub(crate) members: Vec<String>,
    pub(crate) age_s: u64,
}

/// A node's request to a web application, and its result.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Exchange {
    /// The URL, without secrets.
    pub(crate) url: String,
    /// Body of the request.
    pub(crate) request: String,
    /// Status of the response, if there was one.
    pub(crate) status: Option<u16>,
    /// Body of the response.
    pub(crate) response: String,
    /// Time until the response or the failure.
    pub(crate) took_ms: f64,
    /// The error that the client received.
    pub(crate) error: Option<String>,
    /// Cause of a failure, with advice if the setup is at fault.
    pub(crate) diagnosis: Option<String>,
}

/// The playground's request to publish an item as the application.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Publish {
    pub(crate) channel: String,
    pub(crate) event: String,
    /// JSON text.
    pub(crate) body: String,
}

/// Writes a message as one line.
pub(crate) async fn write_line(
    to: &mut (impl AsyncWrite + Unpin),
    message: &(impl Serialize + Sync),
) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    to.write_all(&line).await
}
