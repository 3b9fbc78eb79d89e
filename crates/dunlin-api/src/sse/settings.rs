//! `[sse]`. The fields' docs become those in `docs/configuration.md`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Server-Sent Events. The fields are those of `[sse]`.
///
/// ```
/// let app = dunlin::App::new();
/// let app = dunlin_api::Sse::new("/events").add_to(app);
/// # drop(app);
/// ```
///
/// A page then opens `new EventSource("/events?channel=orders:7")`. Validators, channel rules and
/// `GateConfig::origin` apply as they do to any other client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Sse {
    /// URL path that serves event streams on the client port.
    pub path: String,
    /// The path in the handshake's `user` where validators find the request's token, such as `auth.token`.
    /// Default: `token`. A node takes it from `clients.jwt.token_at`.
    #[serde(skip)]
    pub token_at: String,
}

impl Sse {
    /// Serves streams at this path on the client port.
    pub fn new(path: impl Into<String>) -> Self {
        Self { path: path.into(), token_at: "token".to_owned() }
    }
}

impl Default for Sse {
    fn default() -> Self {
        Self::new("/events")
    }
}
