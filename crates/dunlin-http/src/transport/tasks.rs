//! Background tasks that dial and that close idle connections. They exit when the transport is dropped.

use std::sync::{Arc, Weak};

use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::inner::TransportInner;
use crate::conn::{Conn, ConnInfo, ConnOwner, open};
use crate::dial::DialRequest;
use crate::error::{Error, ErrorKind};
use crate::limits::LIFETIME_JITTER_PART;
use crate::pool::ConnId;

/// Opens a connection and adds it to the pool.
///
/// A dial that is dropped early, even before it starts, is reported as failed.
pub(super) fn dial(
    shared: Weak<TransportInner>,
    id: ConnId,
    dial_request: DialRequest,
) -> impl Future<Output = ()> + Send {
    // Create the guard outside the future, whose body never runs if it is dropped before its first poll.
    let guard = DialGuard { shared: shared.clone(), id, is_finished: false };
    run_dial(shared, id, dial_request, guard)
}

async fn run_dial(shared: Weak<TransportInner>, id: ConnId, dial_request: DialRequest, mut guard: DialGuard) {
    let Some((dialer, settings)) =
        shared.upgrade().map(|shared| (shared.dialer.clone(), shared.settings.clone()))
    else {
        return;
    };

    let key = dial_request.key.clone();
    let opened = async {
        let made = dialer.establish(dial_request, &settings).await?;
        let info = ConnInfo {
            id: id.number(),
            key,
            protocol: made.protocol,
            local_addr: made.connection.local_addr,
            remote_addr: made.connection.remote_addr,
            opened_at: Instant::now(),
        };
        let conn = Arc::new(Conn::new(id, info));
        let owner: Weak<dyn ConnOwner> = shared.clone();
        let sender = open(made.connection.io, &conn, owner, &settings).await?;
        Ok((conn, sender))
    };
    let opened = opened.await;
    guard.is_finished = true;

    let Some(shared) = shared.upgrade() else { return };
    match opened {
        Ok((conn, sender)) => {
            let retire_at = settings.max_lifetime.and_then(|lifetime| {
                let jitter = lifetime / LIFETIME_JITTER_PART;
                Instant::now().checked_add(lifetime.saturating_sub(jitter.mul_f64(fastrand::f64())))
            });
            shared.dialed(conn, sender, retire_at);
        }
        Err(error) => shared.dial_failed(id, error),
    }
}

/// Fails a dial whose task is dropped, which frees its slot in the pool.
struct DialGuard {
    shared: Weak<TransportInner>,
    id: ConnId,
    is_finished: bool,
}

impl Drop for DialGuard {
    fn drop(&mut self) {
        if !self.is_finished
            && let Some(shared) = self.shared.upgrade()
        {
            shared.dial_failed(self.id, Error::new(ErrorKind::Cancelled));
        }
    }
}

/// Closes idle connections as they expire, until none are left. `earlier` signals that the next deadline has
/// moved up.
pub(super) fn sweep(
    shared: Weak<TransportInner>,
    earlier: Arc<Notify>,
    first: Instant,
) -> impl Future<Output = ()> + Send {
    let guard = SweepGuard { shared: shared.clone(), is_finished: false };
    run_sweep(shared, earlier, first, guard)
}

async fn run_sweep(
    shared: Weak<TransportInner>,
    earlier: Arc<Notify>,
    first: Instant,
    mut guard: SweepGuard,
) {
    let mut next = first;
    loop {
        tokio::select! {
            () = sleep_until(next) => {}
            () = earlier.notified() => {}
        }

        let Some(shared) = shared.upgrade() else { return };
        match shared.tick() {
            Some(at) => next = at,
            None => {
                guard.is_finished = true;
                return;
            }
        }
    }
}

/// Clears `sweeps_at` when the task is dropped, so that another one can be started.
struct SweepGuard {
    shared: Weak<TransportInner>,
    is_finished: bool,
}

impl Drop for SweepGuard {
    fn drop(&mut self) {
        if !self.is_finished
            && let Some(shared) = self.shared.upgrade()
        {
            shared.state.lock().sweeps_at = None;
        }
    }
}
