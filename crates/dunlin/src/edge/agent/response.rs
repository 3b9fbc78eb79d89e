//! Encodes a call's result as a response, and writes it behind the pushes that its handler sent.

use bytes::Bytes;
use dunlin_wire::{EncodeError, MessageHead};

use super::adapter::encode_error;
use super::{Agent, AgentContext, ConnState};
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::service::{CallKind, Reply, ReplyTo};
use crate::session::{CloseReason, SessionClosed};

impl Agent {
    pub(super) fn respond_with_result(
        &mut self,
        route: &str,
        reply_to: ReplyTo,
        result: Result<Reply>,
        ctx: &mut AgentContext<'_>,
    ) {
        match result {
            Ok(reply) => self.respond(route, reply_to, &reply, ctx),
            Err(error) => self.respond_with_error(route, reply_to, &error, ctx),
        }
    }

    /// Writes a request's response. A notification's return value is dropped.
    pub(super) fn respond(
        &mut self,
        route: &str,
        reply_to: ReplyTo,
        reply: &Reply,
        ctx: &mut AgentContext<'_>,
    ) {
        let ReplyTo { kind, id } = reply_to;
        if kind == CallKind::Notify || self.is_closing() {
            return;
        }

        let app = &ctx.shard.app;
        let Ok(transformed) = self.transform(route, reply.body(), reply.is_text(), app) else { return };
        let body = match &transformed {
            Some(body) => app.body_for(self.protocol.abilities(), body, false),
            None => app.body_for(self.protocol.abilities(), reply.body(), reply.is_text()),
        };

        // Only a response behind other output is queued.
        if ctx.is_blocked {
            app.log_if_oversized(route, body.bytes.len());
        }

        let head = MessageHead::Response { id, is_error: false };
        if self.write_response(&head, body.is_compressed, &body.bytes, ctx).is_err() {
            tracing::error!(
                id,
                bytes = body.bytes.len(),
                "replaced a response with an error: it exceeds the packet size limit"
            );
            self.write_error(route, id, &Error::internal("internal error"), ctx);
        }
    }

    #[cold]
    pub(super) fn respond_with_error(
        &mut self,
        route: &str,
        ReplyTo { kind, id }: ReplyTo,
        error: &Error,
        ctx: &mut AgentContext<'_>,
    ) {
        ctx.app().stats.errors.add(1);
        tracing::debug!(id, code = error.code(), message = error.message(), "a call failed");

        if self.is_closing() {
            return;
        }
        if kind == CallKind::Request {
            self.write_error(route, id, error, ctx);
        } else if id == 0 {
            // Any other ID belongs to a request whose response is discarded, as after a page reload.
            self.handle_failed_notification(route, error, ctx);
        }
    }

    fn write_error(&mut self, route: &str, id: u64, error: &Error, ctx: &mut AgentContext<'_>) {
        let body = match (&self.entered, &self.session) {
            (Some(_), _) => Some(encode_error(error)),
            (None, Some(session)) => ctx.app().error_body(route, error, session),
            (None, None) => None,
        };
        let Some(body) = body else { return };
        // Some protocols, such as nano's, have no error flag.
        let is_error = self.entered.is_some() || self.protocol.abilities().takes_error_flag();

        let Ok(transformed) = self.transform(route, &body, false, ctx.app()) else { return };
        let body = transformed.unwrap_or_else(|| body.into());

        if self.write_response(&MessageHead::Response { id, is_error }, false, &body, ctx).is_err() {
            tracing::error!(
                id,
                bytes = body.len(),
                "closed a connection: an error's details exceed the packet size limit"
            );
            self.close(&CloseReason::ByServer, ctx);
        }
    }

    /// Passes a response through the pipeline. Returns `None` if no stage applies to it. An error means that
    /// a stage panicked, which has closed the session.
    #[inline]
    fn transform(
        &self,
        route: &str,
        body: &[u8],
        is_text: bool,
        app: &AppContext,
    ) -> Result<Option<Bytes>, SessionClosed> {
        let Some(session) = &self.session else { return Ok(None) };
        app.pipeline.send(session, route, body, is_text)
    }

    #[inline]
    fn write_response(
        &mut self,
        head: &MessageHead<'_>,
        is_compressed: bool,
        body: &[u8],
        ctx: &mut AgentContext<'_>,
    ) -> Result<(), EncodeError> {
        ctx.shard.stats.answers_out.add(1);
        if ctx.is_blocked && self.session.is_some() {
            return self.queue_response(head, is_compressed, body, ctx.app());
        }

        // The handler's pushes must precede its response, so drain the whole queue, which is bounded. If the
        // handler also closed the session, that takes effect after the response.
        let is_close_requested = self.take_output(usize::MAX, ctx).is_some();
        if is_close_requested && let Some(session) = &self.session {
            session.raise_dirty();
        }

        if self.resume_state.is_some() {
            return self.write_replayable_response(head, is_compressed, body, ctx);
        }
        // A protocol adapter encodes the response in its own format.
        if let Some(entered) = &mut self.entered {
            entered.handle_response(head, body, ctx);
            return Ok(());
        }

        let body_len_max = ctx.app().gate.packet_body_out_max;
        let out = &mut ctx.out.bytes;
        if self.state == ConnState::WebSocket {
            dunlin_wire::encode_data_frame(head, is_compressed, body, body_len_max, out)
        } else {
            dunlin_wire::encode_data_packet(head, is_compressed, body, body_len_max, out)
        }
    }

    /// Queues a response behind other output that is waiting for the socket.
    #[cold]
    fn queue_response(
        &self,
        head: &MessageHead<'_>,
        is_compressed: bool,
        body: &[u8],
        app: &AppContext,
    ) -> Result<(), EncodeError> {
        let packet = app.data_packet(head, is_compressed, body)?;
        let Some(session) = &self.session else { return Ok(()) };

        if self.has_left() {
            // The session may have moved back to this gate, where another agent now serves it.
            session.take_late(packet);
        } else {
            // If the queue is full, this marks the session as too slow, and the next flush closes it.
            session.queue_response(packet);
        }
        Ok(())
    }
}
