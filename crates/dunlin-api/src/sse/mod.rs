//! Server-Sent Events. A page reads channels with `EventSource`, and either receives every item or is
//! notified of the gap.
//!
//! `query.rs` parses requests, `stream.rs` is the protocol adapter, and `event.rs` writes events.

mod event;
mod id;
mod query;
pub(crate) mod settings;
mod stream;

use std::sync::Arc;

use dunlin::App;
use dunlin::internal::adapter::ProtocolAdapter;

use self::settings::Sse;
use self::stream::Stream;

impl Sse {
    /// Adds the streams to an application.
    #[must_use]
    pub fn add_to(self, app: App) -> App {
        let token_at = Arc::<str>::from(self.token_at);
        app.adapter(&self.path, None, move || Box::new(Stream::new(token_at.clone(), fastrand::u64(..))))
    }

    /// The state machine of one connection. Only for tests and fuzzers.
    #[doc(hidden)] // Hidden because only tests and fuzzers drive the state machine directly.
    #[must_use]
    pub fn open(&self, seed: u64) -> Box<dyn ProtocolAdapter> {
        Box::new(Stream::new(self.token_at.as_str().into(), seed))
    }
}
