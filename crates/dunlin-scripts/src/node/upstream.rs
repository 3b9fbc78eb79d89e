//! [`Upstream`]: the connections to the web app in one Node process. `js/node/web/listener.js` accepts them.
//!
//! Any local user can connect to the process's socket, or take its address once the process has ended. So
//! each connection starts with a key, to which the process responds with a proof. Only the node and the
//! process know these. Logins have their own key, so that no client's request can pose as one.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use dunlin_http::{Protocols, Transport};
use serde::Deserialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::Notify;

use super::blame::Blame;
use super::process::{Process, Recipient, Standing};
use super::supervisor::Supervisor;
use super::wire::Frame;
use crate::fault::Thrown;

/// How long an unused connection stays open. The process never closes one, so no request races with that.
const IDLE_TIME: Duration = Duration::from_secs(30);

/// Where a process serves its web app.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct WebAddress {
    path: String,
    request_key: String,
    login_key: String,
    proof: String,
    pub(super) has_login: bool,
}

/// A process's web app. The process isn't dismissed for a successor until this is dropped.
pub(crate) struct Upstream {
    pub(crate) requests: Transport,
    #[cfg_attr(not(feature = "login"), expect(dead_code, reason = "only the login uses it"))]
    pub(crate) logins: Transport,
    process: Arc<Process>,
    guest: Arc<Guest>,
    /// After a reload, nothing else may keep the process.
    _supervisor: Arc<Supervisor>,
}

/// What an [`Upstream`] is still good for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    Serving,
    /// It has taken no new requests for this time. If it is tainted, running ones may never finish.
    Retired {
        time: Duration,
        is_tainted: bool,
    },
}

/// Takes a room's place in the process, so that the process waits for it.
struct Guest {
    id: u32,
    retired_at: OnceLock<Instant>,
    retirement: Notify,
}

impl Upstream {
    /// Waits for a running process.
    pub(crate) async fn attach(supervisor: Arc<Supervisor>) -> Result<Self, Thrown> {
        let process = supervisor.process().await?;
        let address = process.reports.lock().web.clone().ok_or_else(Thrown::unavailable)?;
        let guest =
            process.add_tenant(|id| Guest { id, retired_at: OnceLock::new(), retirement: Notify::new() });
        let guest = guest.ok_or_else(Thrown::unavailable)?;
        if process.standing() >= Standing::Retired {
            guest.handle_retirement();
        }

        Ok(Self {
            requests: transport(address.clone(), address.request_key.as_str().into()),
            logins: transport(address.clone(), address.login_key.as_str().into()),
            process,
            guest,
            _supervisor: supervisor,
        })
    }

    /// Whether it takes new requests.
    pub(crate) fn is_serving(&self) -> bool {
        self.guest.retired_at.get().is_none()
    }

    pub(crate) fn health(&self) -> Health {
        let Some(since) = self.guest.retired_at.get() else { return Health::Serving };
        Health::Retired { time: since.elapsed(), is_tainted: self.process.standing() >= Standing::Tainted }
    }

    pub(crate) fn retire(&self) {
        self.guest.handle_retirement();
    }

    /// Waits until it no longer takes new requests. Only one task may wait.
    pub(crate) async fn retired(&self) {
        self.guest.retirement.notified().await;
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.process.remove_tenant(self.guest.id);
    }
}

impl Recipient for Guest {
    fn is_room(&self) -> bool {
        false
    }

    fn handle_frame(self: Arc<Self>, _: &Arc<Process>, _: Frame) -> Option<String> {
        None
    }

    fn handle_retirement(&self) {
        self.retired_at.get_or_init(Instant::now);
        self.retirement.notify_one();
    }

    fn handle_exit(&self, _: Blame) {
        self.handle_retirement();
    }
}

/// The callers limit their requests, in number and in time.
fn transport(address: Arc<WebAddress>, key: Arc<str>) -> Transport {
    Transport::builder()
        .conns_per_runtime(true)
        .protocols(Protocols::Http1)
        .idle_conn_timeout(IDLE_TIME)
        // A route learns at once that its client has left.
        .drain(0, Duration::ZERO)
        .dial(move |_| dial(address.clone(), key.clone()))
        .build()
}

async fn dial(address: Arc<WebAddress>, key: Arc<str>) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(&address.path).await?;
    stream.write_all(key.as_bytes()).await?;

    let mut proof = vec![0; address.proof.len()];
    stream.read_exact(&mut proof).await?;
    // An impostor has only the moments until the process's end is noticed, too few to measure this
    // comparison.
    if proof != address.proof.as_bytes() {
        return Err(io::Error::other("another program has taken the socket of the Node process"));
    }
    Ok(stream)
}
