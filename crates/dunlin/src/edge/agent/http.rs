//! Responds to requests for pages and health checks, and sees every HTTP response through to its last byte.
//!
//! ```text
//! HttpHead ─▶ Sending ─ written ─▶ HttpIdle or Closing
//! ```
//!
//! Invariants: a response has no deadline while the socket makes progress, so the idle and linger times start
//! after it; a connection isn't read while it sends, so it buffers at most one response.

use dunlin_wire::Defaults;
use dunlin_wire::ws::{self, RequestHead};

use super::super::socket::Permit;
use super::drain::DrainPhase;
use super::{Agent, AgentContext, ConnState};
use crate::context::{AfterResponse, AppContext, HttpResponse, PageRequest};

/// The HTTP keep-alive timeout. It exceeds the 60 s that proxies and load balancers use.
const IDLE_MS: u64 = 75_000;

/// A body of this length counts as a download. A new socket accepts a shorter one at once.
const DOWNLOAD_LEN_MIN: usize = 16 * 1024;

/// How much of a download may wait in the kernel, which would otherwise copy megabytes for each slow reader.
/// Bytes in flight don't count, so this doesn't slow down a fast link.
const KERNEL_UNSENT_LEN_MAX: u32 = 128 * 1024;

/// Counts a connection against the pages' share of the connection limits, until its next request.
pub(super) struct PagePermits {
    download: Option<Permit>,
    _keep_alive: Option<Permit>,
}

impl Agent {
    /// Responds to a request that is neither an upgrade nor meant for a protocol adapter.
    pub(super) fn serve_page(&mut self, head: &RequestHead<'_>, bytes: &[u8], ctx: &mut AgentContext<'_>) {
        if !matches!(head.method, "GET" | "HEAD") {
            return self.refuse_http(405, "only GET is served here", ctx);
        }

        let app = &ctx.shard.app;
        let request = PageRequest::new(head, bytes);
        let health = health_response(head.path_only(), app);
        let may_keep_alive = health.is_none()
            && request.allows_keep_alive()
            && app.defaults >= Some(Defaults::V0_1_5)
            && self.drain_phase == DrainPhase::Inactive;
        let mut response = health
            .or_else(|| app.pages.respond(&request, app.defaults))
            .unwrap_or_else(|| HttpResponse::text("404 Not Found", "no such page"));
        if request.is_head() {
            response.omit_body();
        }

        let mut download = None;
        if response.body_len() >= DOWNLOAD_LEN_MIN {
            download = begin_download(bytes, ctx);
            if download.is_none() {
                return self.refuse_request(Some(head.path_only()), 503, "too many downloads", ctx);
            }
        }

        let mut keep_alive = None;
        if may_keep_alive {
            keep_alive = ctx.app().page_limiter.admit_keep_alive(ctx.peer().map(|peer| peer.ip()), ctx.now.0);
        }
        let after = if keep_alive.is_some() { AfterResponse::KeepAlive } else { AfterResponse::Close };

        response.encode(after, ctx.out);
        self.state = ConnState::Sending(after);
        let permits = PagePermits { download, _keep_alive: keep_alive };
        self.backlog.get_or_insert_default().page_permits = Some(Box::new(permits));
    }

    /// Logs and rejects a request. `path` is `None` if the head is malformed.
    pub(super) fn refuse_request(
        &mut self,
        path: Option<&str>,
        status: u16,
        reason: &str,
        ctx: &mut AgentContext<'_>,
    ) {
        ctx.app().client_log.refused_request(status, reason, path, ctx.peer());
        self.refuse_http(status, reason, ctx);
    }

    pub(super) fn refuse_http(&mut self, status: u16, reason: &str, ctx: &mut AgentContext<'_>) {
        ws::encode_refusal(status, reason, &mut ctx.out.bytes);
        self.state = ConnState::Sending(AfterResponse::Close);
        self.backlog = None;
    }

    /// Whether the agent is waiting for [`handle_response_written`](Self::handle_response_written).
    pub(crate) const fn is_sending_response(&self) -> bool {
        matches!(self.state, ConnState::Sending(_))
    }

    /// Continues after the socket has accepted a response's last byte.
    pub(crate) fn handle_response_written(&mut self, ctx: &mut AgentContext<'_>) {
        if self.state == ConnState::Sending(AfterResponse::Close) {
            self.backlog = None;
            return self.linger(ctx);
        }

        // A proxy may reuse the connection for a session, which needs the kernel's whole buffer.
        if let Some(permits) = self.backlog.as_mut().and_then(|backlog| backlog.page_permits.as_mut())
            && permits.download.take().is_some()
            && let Some(conn) = ctx.conn.as_mut()
        {
            conn.limit_unsent(None);
        }
        self.wait_in(ConnState::HttpIdle, IDLE_MS, ctx);
    }
}

/// Prepares the connection for a long response. Returns `None` if there are too many.
fn begin_download(head: &[u8], ctx: &mut AgentContext<'_>) -> Option<Permit> {
    if let Some(conn) = ctx.conn.as_mut() {
        // Behind a trusted proxy, the download counts against the client's address.
        if !conn.admit_upgrade(head) {
            return None;
        }
        conn.limit_unsent(Some(KERNEL_UNSENT_LEN_MAX));
    }

    ctx.app().page_limiter.admit_download(ctx.peer().map(|peer| peer.ip()), ctx.now.0)
}

/// Responds to a health check, unless a page has its path.
fn health_response(path: &str, app: &AppContext) -> Option<HttpResponse> {
    if app.pages.contains(path) {
        return None;
    }

    match app.pages.health_aliases.get(path).copied().unwrap_or(path) {
        // This port is public, so the response does not say why a node is not ready.
        "/readyz" if app.check_state().is_err() => {
            Some(HttpResponse::text("503 Service Unavailable", "not ready\n"))
        }
        "/readyz" => Some(HttpResponse::text("200 OK", "ready\n")),
        "/healthz" => Some(HttpResponse::text("200 OK", "the process is running\n")),
        _ => None,
    }
}
