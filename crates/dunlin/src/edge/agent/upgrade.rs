//! Detects a connection's transport from its first byte, and reads HTTP request heads. It handles WebSocket
//! upgrades, and routes other requests to `http.rs`, a protocol adapter or a mounted web app.

use dunlin_wire::gather::hint_in;
use dunlin_wire::ws::{self, HEAD_LEN_MAX, RequestHead};

use super::drain::DrainPhase;
use super::{Agent, AgentContext, ConnState};
use crate::context::UpgradeHeaders;
use crate::session::CloseReason;

/// The end of an HTTP head. Some clients omit the carriage returns.
const HEAD_END: &[u8] = b"\n\r\n";

/// The first byte of a TLS handshake. No packet type has this value.
const TLS_HANDSHAKE: u8 = 22;

fn may_end_head(bytes: &[u8]) -> bool {
    bytes.windows(HEAD_END.len()).any(|end| end == HEAD_END) || bytes.windows(2).any(|end| end == b"\n\n")
}

impl Agent {
    /// Distinguishes HTTP from packets by the first byte: packet kinds are small numbers, HTTP methods are
    /// capital letters.
    #[cold]
    pub(super) fn sniff(&mut self, input: &mut [u8], ctx: &mut AgentContext<'_>) {
        let Some(first) = input.first() else { return };
        self.state = if first.is_ascii_uppercase() { ConnState::HttpHead } else { ConnState::Tcp };
        if self.state == ConnState::Tcp && self.drain_phase != DrainPhase::Inactive {
            return self.close(&CloseReason::Shutdown, ctx);
        }
        if self.state == ConnState::Tcp && ctx.app().rejects_clients() {
            return self.close(&CloseReason::GateLost, ctx);
        }
        if *first == TLS_HANDSHAKE {
            let fault = "TLS handshake on a plaintext port; use ws://, or enable TLS".to_owned();
            return self.close(&CloseReason::Protocol { fault }, ctx);
        }
        self.handle_bytes(input, ctx);
    }

    /// Buffers an HTTP request head of at most [`HEAD_LEN_MAX`] bytes, and handles it once it's complete.
    #[cold]
    pub(super) fn handle_head(&mut self, input: &mut [u8], ctx: &mut AgentContext<'_>) {
        let backlog = self.backlog.get_or_insert_default();
        backlog.page = None;
        let begun_len = backlog.head.len();
        backlog.head.extend_from_slice(input);

        let news = backlog.head.get(begun_len.saturating_sub(HEAD_END.len())..).unwrap_or_default();
        if begun_len > 0 && backlog.head.len() < HEAD_LEN_MAX && !may_end_head(news) {
            // Without this check, a head in small pieces would be parsed once for each piece.
            return;
        }

        let mut head = std::mem::take(&mut backlog.head);
        let consumed = match ws::parse_request(&head) {
            Ok(Some((request, _))) if ctx.edge().is_for_web_app(&request) => {
                self.backlog.get_or_insert_default().head = head;
                self.state = ConnState::Lending;
                return;
            }
            Ok(Some((request, consumed))) => {
                self.handle_request(&request, head.get(..consumed).unwrap_or_default(), ctx);
                consumed
            }
            Ok(None) if head.len() >= HEAD_LEN_MAX => {
                return self.reject_request(None, 431, "request head too long", ctx);
            }
            Ok(None) => {
                if let Some(backlog) = self.backlog.as_mut() {
                    backlog.head = head;
                }
                return;
            }
            Err(error) => return self.reject_request(None, error.status(), &error.to_string(), ctx),
        };
        self.free_empty_backlog();

        let rest = head.get_mut(consumed..).unwrap_or_default();
        if !rest.is_empty() {
            self.handle_bytes(rest, ctx);
        }
    }

    fn handle_request(&mut self, request: &RequestHead<'_>, head: &[u8], ctx: &mut AgentContext<'_>) {
        if let Some(path) = ctx.shard.edge.adapter_for(request) {
            return match request.check_upgrade() {
                Err(error) if request.is_upgrade => {
                    self.reject_request(Some(request.path_only()), error.status(), &error.to_string(), ctx);
                }
                _ => self.enter(path, request, head, ctx),
            };
        }
        if !request.is_upgrade {
            return self.serve_page(request, head, ctx);
        }

        if self.drain_phase != DrainPhase::Inactive {
            return self.reject_http(503, "the node is stopping", ctx);
        }
        if ctx.app().rejects_clients() {
            return self.reject_http(503, "the node is cut off from its cluster", ctx);
        }
        if ctx.conn.as_mut().is_some_and(|conn| !conn.admit_upgrade(head)) {
            return self.reject_http(429, "too many connections from this address", ctx);
        }

        if let Err(error) = request.check_upgrade() {
            return self.reject_request(Some(request.path_only()), error.status(), &error.to_string(), ctx);
        }
        let gate = &ctx.app().gate;
        if gate.websocket_path.as_deref().is_some_and(|path| path != request.path_only()) {
            return self.reject_request(Some(request.path_only()), 404, "no WebSocket at this path", ctx);
        }
        if !ctx.app().allows_origin(None, request, "clients.origins") {
            return self.reject_http(403, "origin not allowed", ctx);
        }
        let Some(key) = request.websocket_key else {
            return self.reject_request(Some(request.path_only()), 400, "no WebSocket key", ctx);
        };

        if ctx.app().validator.is_some() && !gate.upgrade_headers.is_empty() {
            let Some(headers) = UpgradeHeaders::of(head, &gate.upgrade_headers, gate.upgrade_headers_len_max)
            else {
                return self.reject_request(
                    Some(request.path_only()),
                    431,
                    "the login headers exceed upgrade_headers_len_max",
                    ctx,
                );
            };
            self.backlog.get_or_insert_default().upgrade_headers = Some(headers);
        }

        ws::encode_accept(key, &mut ctx.out.bytes);
        self.state = ConnState::WebSocket;
        if let Some(hint) = hint_in(request.path) {
            self.respond_to_probe(hint, ctx);
        }
    }
}
