//! The pipeline, which transforms payloads on their way from and to clients, for example with a cipher.
//!
//! Invariant: a payload is transformed exactly once, when a gate takes it out of a packet or puts it into
//! one. So nodes exchange plain payloads, and packets that are replayed or follow a session stay as they are.

use std::fmt;

use bytes::Bytes;
use dunlin_wire::ClientAbilities;
use dunlin_wire::sync::{ACK_METHOD, SYNC_METHOD};

use crate::context::{contain, readable};
use crate::error::{Error, Result};
use crate::session::{Session, SessionClosed};

type Stage<T> = Box<dyn Fn(&Session, &str, Bytes) -> T + Send + Sync>;

/// The stages for each direction, in the order in which they run.
#[derive(Default)]
pub(crate) struct Pipeline {
    pub(crate) inbound: Vec<Stage<Result<Bytes>>>,
    pub(crate) outbound: Vec<Stage<Bytes>>,
}

impl Pipeline {
    /// Transforms the payload of a client's call. An error rejects the call.
    #[inline]
    pub(crate) fn receive(&self, session: &Session, route: &str, body: Bytes) -> Result<Bytes> {
        if self.inbound.is_empty() || is_protocol_route(route) {
            return Ok(body);
        }

        let run = || self.inbound.iter().try_fold(body, |body, stage| stage(session, route, body));
        contained("inbound stage", session, run).unwrap_or_else(|| Err(Error::internal("internal error")))
    }

    /// Transforms the payload of a response, error or push. Returns `None` if no stage applies to it.
    ///
    /// If a stage panics, this closes the session, because nothing may reach the client untransformed.
    #[inline]
    pub(crate) fn send(
        &self,
        session: &Session,
        route: &str,
        body: &[u8],
        is_text: bool,
    ) -> Result<Option<Bytes>, SessionClosed> {
        // A protocol adapter parses its session's payloads.
        if self.outbound.is_empty()
            || is_protocol_route(route)
            || session.abilities() == ClientAbilities::ADAPTER
        {
            return Ok(None);
        }

        // Escape text now, because the stages may turn it into arbitrary bytes.
        let body = Bytes::from(readable(session.abilities(), body, is_text).into_owned());
        let run = || self.outbound.iter().fold(body, |body, stage| stage(session, route, body));
        let Some(body) = contained("outbound stage", session, run) else {
            session.close()?;
            return Err(SessionClosed);
        };
        Ok(Some(body))
    }

    /// Whether a client's call to this route skips stages that other calls pass.
    pub(super) fn is_bypassed_by(&self, route: &str) -> bool {
        let has_stages = !self.inbound.is_empty() || !self.outbound.is_empty();
        has_stages && is_protocol_route(route)
    }
}

impl fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pipeline({}, {})", self.inbound.len(), self.outbound.len())
    }
}

/// Whether client libraries read and write this route's payloads themselves, without the application.
fn is_protocol_route(route: &str) -> bool {
    route.starts_with('$') || matches!(route.rsplit_once('.'), Some((_, SYNC_METHOD | ACK_METHOD)))
}

/// Returns `None` if `stages` panics, which is logged and counted.
fn contained<T>(what: &'static str, session: &Session, stages: impl FnOnce() -> T) -> Option<T> {
    let mut output = None;
    contain(what, || output = Some(stages()));
    if output.is_none() {
        session.app().stats.panics.add(1);
    }
    output
}
