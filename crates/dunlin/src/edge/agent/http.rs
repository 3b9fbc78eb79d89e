//! Responds to requests for pages and health checks, and sees every HTTP response through to its last byte.
//!
//! ```text
//! HttpHead ─▶ Sending ─ written ─▶ HttpIdle or Closing
//! ```
//!
//! Invariants: a response has no deadline while the socket makes progress, unless it's a download beyond the
//! downloads' share of the connections; the idle and linger times start after a response; a connection isn't
//! read while it sends, so it buffers at most one response.

use std::net::IpAddr;
use std::time::SystemTime;

use dunlin_wire::Millis;
use dunlin_wire::ws::{self, RequestHead};

use super::super::socket::Permit;
use super::drain::DrainPhase;
use super::{Agent, AgentContext, ConnState};
use crate::context::AppContext;
use crate::edge::page::{
    AfterResponse, DOWNLOAD_LEN_MIN, HttpResponse, KERNEL_UNSENT_LEN_MAX, PageRequest, Pages,
};
use crate::session::CloseReason;

/// The HTTP keep-alive timeout. It exceeds the 60 s that proxies and load balancers use.
const IDLE_MS: u64 = 75_000;

/// How many write timeouts a paced download may stall for. The kernel reports progress in steps of 64 KiB or
/// more, which are far apart when hundreds of downloads share one link.
const PACED_WRITE_TIMEOUTS: u64 = 6;

/// A connection's state from a request for a page until its next request.
#[derive(Default)]
pub(super) struct PageState {
    download: Option<Download>,
    /// Whether the kernel accepts the response only as fast as the client reads it.
    is_paced: bool,
    keep_alive: Option<Permit>,
}

/// A long response that is being written.
enum Download {
    /// It's within the downloads' share of the connections, and can take any time.
    Admitted { _permit: Permit },
    /// The share was full. The download is cut off at `deadline`, unless the share has room by then.
    Excess { client: Option<IpAddr>, deadline: Millis },
}

impl Agent {
    /// Responds to a request that is neither an upgrade nor meant for a protocol adapter.
    pub(super) fn serve_page(&mut self, head: &RequestHead<'_>, bytes: &[u8], ctx: &mut AgentContext<'_>) {
        if !matches!(head.method, "GET" | "HEAD") {
            return self.reject_http(405, "only GET is served here", ctx);
        }

        let pages = &ctx.shard.edge.pages;
        let request = PageRequest::new(head, bytes);
        let health = health_response(head.path_only(), pages, ctx.app());
        let may_keep_alive =
            health.is_none() && request.allows_keep_alive() && self.drain_phase == DrainPhase::Inactive;
        let mut response = health
            .or_else(|| pages.respond(&request))
            .unwrap_or_else(|| HttpResponse::text("404 Not Found", "no such page"))
            .dated(SystemTime::now());
        if request.is_head() {
            response.omit_body();
        }

        let is_download = response.body_len() >= DOWNLOAD_LEN_MIN;
        let mut page = if is_download { begin_download(bytes, ctx) } else { PageState::default() };
        if may_keep_alive {
            let peer = ctx.peer().map(|peer| peer.ip());
            page.keep_alive = ctx.edge().page_limiter.admit_keep_alive(peer, ctx.now.0);
        }
        let after = if page.keep_alive.is_some() { AfterResponse::KeepAlive } else { AfterResponse::Close };

        response.encode(after, ctx.out);
        self.state = ConnState::Sending(after);
        self.backlog.get_or_insert_default().page = Some(Box::new(page));
    }

    /// Logs and rejects a request. `path` is `None` if the head is malformed.
    pub(super) fn reject_request(
        &mut self,
        path: Option<&str>,
        status: u16,
        reason: &str,
        ctx: &mut AgentContext<'_>,
    ) {
        ctx.app().client_log.rejected_request(status, reason, path, ctx.peer());
        self.reject_http(status, reason, ctx);
    }

    pub(super) fn reject_http(&mut self, status: u16, reason: &str, ctx: &mut AgentContext<'_>) {
        ws::encode_rejection(status, reason, &mut ctx.out.bytes);
        self.state = ConnState::Sending(AfterResponse::Close);
        self.backlog = None;
    }

    /// Whether the agent is waiting for [`handle_response_written`](Self::handle_response_written).
    pub(crate) const fn is_sending_response(&self) -> bool {
        matches!(self.state, ConnState::Sending(_))
    }

    /// Returns how long this connection's output may stall, given the gate's write timeout.
    pub(crate) fn stall_timeout_ms(&self, write_timeout_ms: u64) -> u64 {
        match self.backlog.as_ref().and_then(|backlog| backlog.page.as_ref()) {
            Some(page) if page.is_paced => write_timeout_ms.saturating_mul(PACED_WRITE_TIMEOUTS),
            _ => write_timeout_ms,
        }
    }

    /// Admits or cuts off an excess download at its deadline. Returns the time of the next tick.
    pub(super) fn check_download(&mut self, ctx: &mut AgentContext<'_>) -> Millis {
        let Some(page) = self.page_state() else { return Millis::MAX };
        let Some(Download::Excess { client, deadline }) = page.download else { return Millis::MAX };
        if ctx.now < deadline {
            return deadline;
        }

        if let Some(permit) = ctx.edge().page_limiter.admit_download(client, ctx.now.0) {
            page.download = Some(Download::Admitted { _permit: permit });
        } else {
            ctx.edge().page_limiter.report_cut_off(client);
            self.abort(&CloseReason::ByServer, ctx);
        }
        Millis::MAX
    }

    /// Continues after the socket has accepted a response's last byte.
    pub(crate) fn handle_response_written(&mut self, ctx: &mut AgentContext<'_>) {
        if let Some(page) = self.page_state() {
            page.download = None;
            // A proxy may reuse the connection for a session, which needs the kernel's whole buffer.
            if page.is_paced
                && let Some(conn) = ctx.conn.as_mut()
            {
                conn.limit_unsent(None);
            }
        }

        if self.state == ConnState::Sending(AfterResponse::Close) {
            self.drop_input();
            self.linger(ctx);
        } else {
            self.wait_in(ConnState::HttpIdle, IDLE_MS, ctx);
        }
    }

    /// Whether the agent has read a request for the web app, so that the event loop must lend its connection.
    pub(crate) const fn is_lending(&self) -> bool {
        matches!(self.state, ConnState::Lending)
    }

    /// Returns that request's head, and the bytes after it.
    pub(crate) fn into_lent_input(self) -> Vec<u8> {
        self.backlog.map(|backlog| backlog.head).unwrap_or_default()
    }

    /// Takes over a connection after the web app's last response. It closes unless it has a permit to stay.
    pub(crate) fn continue_after_loan(&mut self, keep_alive: Option<Permit>, ctx: &mut AgentContext<'_>) {
        if keep_alive.is_none() {
            return self.linger(ctx);
        }

        let page = PageState { keep_alive, ..PageState::default() };
        self.backlog.get_or_insert_default().page = Some(Box::new(page));
        self.wait_in(ConnState::HttpIdle, IDLE_MS, ctx);
    }

    fn page_state(&mut self) -> Option<&mut PageState> {
        self.backlog.as_mut()?.page.as_deref_mut()
    }
}

/// Prepares the connection for a long response. None is rejected, because most end within moments.
fn begin_download(head: &[u8], ctx: &mut AgentContext<'_>) -> PageState {
    let client = ctx.conn.as_ref().and_then(|conn| conn.sender_of(head)).map(|client| client.ip());
    let Some(permit) = ctx.edge().page_limiter.admit_download(client, ctx.now.0) else {
        // Any client can hold a connection for this long, even without a request.
        let gate = &ctx.app().gate;
        let deadline = ctx.now.plus(gate.handshake_timeout_ms).plus(gate.linger_ms);
        ctx.wake_by(deadline);
        return PageState { download: Some(Download::Excess { client, deadline }), ..PageState::default() };
    };

    if let Some(conn) = ctx.conn.as_mut() {
        conn.limit_unsent(Some(KERNEL_UNSENT_LEN_MAX));
    }
    PageState { download: Some(Download::Admitted { _permit: permit }), is_paced: true, keep_alive: None }
}

/// Responds to a health check, unless a page has its path.
fn health_response(path: &str, pages: &Pages, app: &AppContext) -> Option<HttpResponse> {
    if pages.contains(path) {
        return None;
    }

    match pages.health_aliases.get(path).copied().unwrap_or(path) {
        // This port is public, so the response does not say why a node is not ready.
        "/readyz" if app.check_state().is_err() => {
            Some(HttpResponse::text("503 Service Unavailable", "not ready\n"))
        }
        "/readyz" => Some(HttpResponse::text("200 OK", "ready\n")),
        "/healthz" => Some(HttpResponse::text("200 OK", "the process is running\n")),
        _ => None,
    }
}
