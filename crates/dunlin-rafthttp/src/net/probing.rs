//! Probes a peer over one of its HTTP clients to measure its availability and clock skew.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use dunlin_files::chain;
use dunlin_http::Transport;
use http::StatusCode;
use tokio::time::{sleep_until, timeout};

use super::headers;
use super::link::Link;
use super::reader::read_body_prefix;
use crate::core::{ProbeHealth, ProbeResponse, ProbeResponseError, Probed, Prober};
use crate::logged::Logged;

/// Why a probe failed.
#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("the request failed")]
    Http(#[source] dunlin_http::Error),
    #[error("the probe timed out")]
    Timeout,
    #[error("the peer responded with status {0}")]
    Status(StatusCode),
    #[error("the peer's response is invalid")]
    Response(#[source] ProbeResponseError),
    #[error("the peer reports that it is unhealthy")]
    Unhealthy,
}

/// Probes until the peer is stopped.
pub(crate) async fn run(link: Arc<Link>, client: Transport) {
    let stop = link.stop.clone();
    let probing = async {
        let mut prober = Prober::new(Instant::now());
        let mut logged = None;
        loop {
            tokio::select! {
                () = sleep_until(prober.next_probe_at().into()) => {
                    let result = probe(&link, &client).await;
                    let reason = result.as_ref().err().map(|error| chain(error));
                    let result = result.map_err(|_| reason.as_deref().unwrap_or_default());
                    prober.handle_result(Instant::now(), result);
                    link.set_probed(prober.status());
                }
                () = sleep_until(prober.next_report_at().into()) => status(&link, &mut prober, &mut logged),
            }
        }
    };

    stop.run_until_cancelled(probing).await;
}

/// Logs problems with the peer. `logged` holds the current failure's reason, so that it is only logged once.
fn status(link: &Link, prober: &mut Prober, logged: &mut Option<String>) {
    let Some(status) = prober.poll_report(Instant::now()) else { return };
    if let ProbeHealth::Unhealthy { reason, .. } = &status.health {
        if logged.replace(reason.clone()).as_ref() != Some(reason) {
            tracing::warn!(
                peer = %Logged(link.id), round_trip = ?status.round_trip, reason,
                "peer is failing health probes"
            );
        }
    } else {
        *logged = None;
    }

    if let Some(drift) = status.drift {
        tracing::warn!(
            peer = %Logged(link.id), ?drift,
            "the peer's clock differs from this node's; check time synchronization"
        );
    }
}

async fn probe(link: &Link, client: &Transport) -> Result<Probed, ProbeError> {
    let url = link.url();
    let begin = Instant::now();
    let reply = async {
        let response = client.round_trip(headers::probe(&url)).await.map_err(ProbeError::Http)?;
        let status = response.status();
        let body = read_body_prefix(response.into_body()).await;
        if status != StatusCode::OK {
            return Err(ProbeError::Status(status));
        }
        ProbeResponse::decode(&body).map_err(ProbeError::Response)
    };

    let reply = timeout(link.node.config.socket_timeout, reply).await.unwrap_or(Err(ProbeError::Timeout));
    let reply = reply.and_then(|reply| if reply.is_ok { Ok(reply) } else { Err(ProbeError::Unhealthy) });

    match reply {
        Ok(reply) => Ok(Probed {
            round_trip: begin.elapsed(),
            local_clock: SystemTime::now(),
            remote_clock: reply.now,
        }),
        Err(error) => {
            link.url_failed(&url);
            Err(error)
        }
    }
}
