//! Cache of keys from a URL. A task fetches them at startup, when they expire, and for an unknown key ID.
//!
//! Invariants: only one fetch runs at a time, and all logins that need it share it. Clients can trigger at
//! most one fetch per [`COOLDOWN`]. A failed fetch never replaces the keys, but they expire.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::chain;
use dunlin_net::Backoff;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::error::KeyError;
use crate::keys::KeySet;
use crate::url::{Fetch, KeyUrl};

/// How long after a fetch an unknown key ID can't trigger another, because any client can make one up.
const COOLDOWN: Duration = Duration::from_secs(10);
/// Refresh interval for responses without `max-age`.
const INTERVAL_DEFAULT: Duration = Duration::from_secs(10 * 60);
/// Lower bound for `max-age`, because issuers rate-limit requests.
const INTERVAL_MIN: Duration = Duration::from_secs(60);
/// Upper bound for `max-age`, which limits how long a revoked key is still accepted.
const INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);
/// How long cached keys outlast failing fetches. Blocking them must not keep a revoked key valid.
const KEYS_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Backoff after the first failed fetch. It doubles up to [`INTERVAL_MIN`].
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Dropping this aborts the fetch task.
pub(crate) struct FetchedKeys {
    state: watch::Sender<State>,
    task: AbortHandle,
}

/// State shared between the fetch task and logins.
struct State {
    /// Keys from the last successful fetch.
    keys: Option<Arc<KeySet>>,
    phase: Phase,
    /// Whether the last fetch failed.
    is_failing: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Fetching,
    /// A fetch has just ended, and logins cannot start another.
    Cooldown,
    /// A login can start a fetch, by setting the phase to `Fetching`.
    Idle,
}

impl FetchedKeys {
    pub(crate) fn start(url: KeyUrl) -> Result<Self, KeyError> {
        let runtime = Handle::try_current().map_err(|_| KeyError::NoRuntime)?;
        let state = watch::Sender::new(State { keys: None, phase: Phase::Fetching, is_failing: false });
        let task = runtime.spawn(follow(url, state.clone())).abort_handle();
        Ok(Self { state, task })
    }

    pub(crate) fn latest(&self) -> Option<Arc<KeySet>> {
        self.state.borrow().keys.clone()
    }

    /// Joins the running fetch or starts one. Returns `false` if it fails, or during the cooldown.
    pub(crate) async fn fetch_again(&self) -> bool {
        let mut phase = Phase::Idle;
        self.state.send_if_modified(|state| {
            phase = state.phase;
            if phase == Phase::Idle {
                state.phase = Phase::Fetching;
            }
            phase == Phase::Idle
        });
        let mut states = self.state.subscribe();
        phase != Phase::Cooldown
            && states
                .wait_for(|state| state.phase != Phase::Fetching)
                .await
                .is_ok_and(|state| !state.is_failing)
    }
}

impl Drop for FetchedKeys {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl fmt::Debug for FetchedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FetchedKeys").field("phase", &self.state.borrow().phase).finish_non_exhaustive()
    }
}

async fn follow(url: KeyUrl, state: watch::Sender<State>) {
    let mut states = state.subscribe();
    let mut backoff = Backoff::new(RETRY_PAUSE_MIN, INTERVAL_MIN);
    let mut fetched_at = Instant::now();
    loop {
        let (keys, pause) = match url.fetch().await {
            Ok(Fetch { keys, fresh_for }) => {
                log_keys(&url, &keys, &state.borrow());
                backoff.reset();
                fetched_at = Instant::now();
                (
                    Some(Arc::new(keys)),
                    fresh_for.unwrap_or(INTERVAL_DEFAULT).clamp(INTERVAL_MIN, INTERVAL_MAX),
                )
            }
            Err(error) => {
                if fetched_at.elapsed() >= KEYS_AGE_MAX {
                    state.send_modify(|state| state.keys = None);
                }
                let effect = match state.borrow().keys {
                    Some(_) => "the cached keys stay in use for up to a day",
                    None => "logins are rejected with code 503",
                };
                tracing::error!(
                    url = url.shown,
                    error = chain(&error),
                    "cannot fetch the JWT keys; {effect}"
                );
                (None, backoff.pause(fastrand::f64()))
            }
        };

        state.send_modify(|state| {
            *state = State {
                is_failing: keys.is_none(),
                keys: keys.or(state.keys.take()),
                phase: Phase::Cooldown,
            };
        });

        sleep(pause.min(COOLDOWN)).await;
        state.send_modify(|state| state.phase = Phase::Idle);
        let wanted = states.wait_for(|state| state.phase == Phase::Fetching);
        if timeout(pause.saturating_sub(COOLDOWN), wanted).await.is_err() {
            state.send_modify(|state| state.phase = Phase::Fetching);
        }
    }
}

/// Logs the first keys, changes to their IDs, and recovery from a failure.
fn log_keys(url: &KeyUrl, keys: &KeySet, before: &State) {
    let names = keys.names();
    if before.is_failing || before.keys.as_ref().is_none_or(|before| before.names() != names) {
        tracing::info!(url = url.shown, kids = ?names, "fetched the JWT keys");
    }
}
