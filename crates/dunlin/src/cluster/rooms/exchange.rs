//! A request to another node that may be too large for a frame, or take long, as may its response. It knows
//! nothing of their content.
//!
//! The caller makes one call at a time. Each sends the next piece of the request, or fetches the next piece
//! of the response. So the link stays free for others, and a node that stops responding is noticed quickly.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{ExchangeCall, ExchangeReply};
use dunlin_cluster_proto::rooms::limits::STATE_LEN_MAX;
use dunlin_links::Peer;
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::mesh::own;
use crate::error::{Error, Result};
use crate::service::{BoxFuture, Reply};

/// A small part of a link's buffer.
const PIECE_LEN: usize = 1 << 20;
/// Maximum size of a request or response: the largest room and some small ones, with each byte escaped.
const BODY_LEN_MAX: usize = 2 * STATE_LEN_MAX + (16 << 20);
/// Maximum concurrent exchanges. Each node that is joining has one.
const EXCHANGES_MAX: usize = 64;
/// How long a call waits for a response that isn't ready.
const POLL_TIME: Duration = Duration::from_secs(1);
/// Timeout for one call. Scales with the link timing.
const CALL_TIME: Duration = Duration::from_secs(3);
/// Timeout for a whole exchange. Scales with the link timing.
const EXCHANGE_TIME: Duration = Duration::from_secs(45);

/// Resolves to `None` if the request has failed.
type Response = Shared<BoxFuture<'static, Option<Bytes>>>;

/// The exchanges that this node is serving, by ID.
#[derive(Default)]
pub(super) struct Exchanges(Arc<Mutex<HashMap<u64, Exchange>>>);

#[derive(Default)]
struct Exchange {
    request: Vec<u8>,
    /// Set once the request is complete.
    response: Option<Response>,
}

/// Sends a request to a route that [`Exchanges::serve`] handles. Returns `None` if it fails or times out.
pub(super) async fn ask(peer: &Arc<Peer>, route: &str, request: Bytes, slowness: u32) -> Option<Vec<u8>> {
    let id = fastrand::u64(..);
    let request_len = request.len() as u64;
    let ends_at = Instant::now() + EXCHANGE_TIME * slowness;
    let mut unsent = request;
    let mut response = Vec::new();

    while Instant::now() < ends_at && response.len() <= BODY_LEN_MAX {
        let piece = unsent.split_to(unsent.len().min(PIECE_LEN));
        let call = ExchangeCall { id, request_len, piece, received_len: response.len() as u64 };
        let reply = own::ask(peer, route, call.encode_to_vec(), Instant::now() + CALL_TIME * slowness);
        let reply = ExchangeReply::decode(reply.await?.body().clone()).ok()?;

        response.extend_from_slice(&reply.piece);
        if reply.response_len == Some(response.len() as u64) {
            return Some(response);
        }
    }
    None
}

impl Exchanges {
    /// Handles one call of an exchange. `respond` runs once the request is complete.
    pub(super) async fn serve(
        &self,
        body: Bytes,
        slowness: u32,
        respond: impl FnOnce(Vec<u8>) -> BoxFuture<'static, Option<Bytes>>,
    ) -> Result<Reply> {
        let call = ExchangeCall::decode(body).map_err(|error| Error::bad_request(error.to_string()))?;
        let reply = match self.add_piece(&call, slowness, respond)? {
            Some(response) => self.next_piece(&call, response).await?,
            None => ExchangeReply::default(),
        };
        Ok(Reply::raw(reply.encode_to_vec()))
    }

    /// Returns the response once the request is complete.
    fn add_piece(
        &self,
        call: &ExchangeCall,
        slowness: u32,
        respond: impl FnOnce(Vec<u8>) -> BoxFuture<'static, Option<Bytes>>,
    ) -> Result<Option<Response>> {
        let mut exchanges = self.0.lock();
        if !exchanges.contains_key(&call.id) {
            if call.piece.is_empty() || exchanges.len() >= EXCHANGES_MAX {
                return Err(Error::unavailable("the exchange has expired, or the node has too many"));
            }
            self.expire(call.id, EXCHANGE_TIME * slowness);
        }

        let exchange = exchanges.entry(call.id).or_default();
        if exchange.response.is_none() {
            if exchange.request.len() + call.piece.len() > BODY_LEN_MAX {
                return Err(Error::bad_request("the request is too large"));
            }
            exchange.request.extend_from_slice(&call.piece);
            if exchange.request.len() as u64 >= call.request_len {
                exchange.response = Some(respond(std::mem::take(&mut exchange.request)).shared());
            }
        }
        Ok(exchange.response.clone())
    }

    async fn next_piece(&self, call: &ExchangeCall, response: Response) -> Result<ExchangeReply> {
        let Ok(response) = timeout(POLL_TIME, response).await else { return Ok(ExchangeReply::default()) };
        let Some(response) = response else {
            self.0.lock().remove(&call.id);
            return Err(Error::unavailable("the request is malformed, or the node is stopping"));
        };

        let start = usize::try_from(call.received_len).unwrap_or(usize::MAX).min(response.len());
        let end = response.len().min(start + PIECE_LEN);
        if end == response.len() {
            self.0.lock().remove(&call.id);
        }
        Ok(ExchangeReply { response_len: Some(response.len() as u64), piece: response.slice(start..end) })
    }

    /// Drops an exchange after `time`, in case its caller is gone.
    fn expire(&self, id: u64, time: Duration) {
        let exchanges = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            sleep(time).await;
            if let Some(exchanges) = exchanges.upgrade() {
                exchanges.lock().remove(&id);
            }
        });
    }
}
