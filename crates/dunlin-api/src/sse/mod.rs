//! Server-Sent Events. A page reads channels with `EventSource`, and either receives every item or is
//! notified of the gap.
//!
//! `query.rs` parses requests, `stream.rs` is the protocol adapter, and `event.rs` writes events.

mod event;
mod query;
mod stream;

use std::sync::Arc;

use dunlin::App;
use dunlin::entrance::Entrance;

use self::stream::Stream;

/// Server-Sent Events settings.
///
/// ```
/// let app = dunlin::App::new();
/// let app = dunlin_api::Sse::new("/events").add_to(app);
/// # drop(app);
/// ```
///
/// A page then opens `new EventSource("/events?channel=orders:7")`. Validators, channel rules and
/// [`GateConfig::origin`](dunlin::GateConfig::origin) apply as they do to any other client.
#[derive(Debug, Clone)]
#[must_use]
pub struct Sse {
    path: String,
    token_at: Arc<str>,
}

impl Sse {
    /// Serves streams at this path on the client port.
    pub fn new(path: impl Into<String>) -> Self {
        Self { path: path.into(), token_at: "token".into() }
    }

    /// Sets the path in the handshake's `user` where validators find the request's token, such as
    /// `auth.token`. Default `token`.
    pub fn token_at(self, path: &str) -> Self {
        Self { token_at: path.into(), ..self }
    }

    /// Adds the streams to an application.
    #[must_use]
    pub fn add_to(self, app: App) -> App {
        app.entrance(&self.path.clone(), None, move || self.open(fastrand::u64(..)))
    }

    /// The state machine of one connection. Only for tests and fuzzers.
    #[doc(hidden)] // Hidden because only tests and fuzzers drive the state machine directly.
    #[must_use]
    pub fn open(&self, seed: u64) -> Box<dyn Entrance> {
        Box::new(Stream::new(self.token_at.clone(), seed))
    }
}
