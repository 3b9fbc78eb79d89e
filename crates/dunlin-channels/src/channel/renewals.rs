//! Permission rechecks after a login renewal, and periodic ones for `recheck_every`.
//!
//! A member that doesn't receive the same grant again leaves the room, whatever the cause. Its client then
//! resubscribes, and that call decides.
//!
//! A change of `may_send` or `hidden` makes another grant, whereas a new `info` only updates presence. Items
//! keep flowing during a recheck.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use dunlin::service::BoxFuture;
use dunlin::{Cluster, Result, Room, Session, State};
use futures_util::FutureExt as _;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::Channel;
use crate::limits::RECHECK_TIMEOUT;
use crate::members::Subscription;
use crate::payloads::{GrantInfo, OfMember};
use crate::rules::Grant;
use crate::shared::{Namespace, Namespaces, call_if_open};

/// What a recheck needs to know about a subscription.
#[derive(Serialize, Deserialize)]
pub(super) struct Granted {
    /// The client's `data` as JSON.
    data: Option<Box<str>>,
    may_send: bool,
    is_listed: bool,
}

/// When the next periodic recheck is due, and the task that runs the previous one.
#[derive(Default)]
pub(super) struct RecheckTimer {
    due: Option<Instant>,
    last: Option<JoinHandle<()>>,
}

impl Granted {
    pub(super) fn of(subscription: &Subscription) -> Self {
        Self {
            data: subscription.data.clone(),
            may_send: subscription.may_send,
            is_listed: subscription.is_listed,
        }
    }

    /// Reruns the check, and returns the grant if its rights are unchanged. Hold a `Shared::rechecks` permit.
    pub(super) async fn renewed(&self, namespace: &Namespace, session: &Session, key: &str) -> Option<Grant> {
        let data = self.data.as_deref().and_then(|data| serde_json::from_str(data).ok()).unwrap_or_default();
        let check = AssertUnwindSafe(namespace.check(session, key, data)).catch_unwind();
        let grant = timeout(RECHECK_TIMEOUT, check).await.ok()?.ok()?.ok()?;
        let may_send = grant.may_send.unwrap_or(namespace.rules.may_send);

        if may_send != self.may_send || (grant.is_hidden && self.is_listed) {
            return None;
        }
        Some(grant)
    }
}

impl RecheckTimer {
    pub(super) fn resume(wait: Option<Duration>) -> Self {
        Self { due: wait.and_then(|wait| Instant::now().checked_add(wait)), last: None }
    }

    /// The value to pass to [`resume`](Self::resume) after a move. An unfinished recheck restarts there.
    pub(super) fn wait(&self) -> Option<Duration> {
        let wait = self.due?.saturating_duration_since(Instant::now());
        Some(if self.is_running() { Duration::ZERO } else { wait })
    }

    fn is_running(&self) -> bool {
        self.last.as_ref().is_some_and(|task| !task.is_finished())
    }
}

impl Channel {
    pub(super) fn next_recheck(&mut self) -> Option<Instant> {
        let every = self.place.as_ref().and_then(|place| place.namespace.rules.recheck_every);
        if let Some(every) = every
            && self.members.session_count() > 0
        {
            self.recheck_timer.due = self.recheck_timer.due.or_else(|| Instant::now().checked_add(every));
        } else {
            self.recheck_timer.due = None;
        }
        self.recheck_timer.due
    }

    pub(super) fn start_due_recheck(&mut self, room: &Room) {
        if self.recheck_timer.due.is_none_or(|due| due > Instant::now()) {
            return;
        }
        self.recheck_timer.due = None;
        if !self.recheck_timer.is_running() {
            self.recheck_timer.last = Some(self.spawn_recheck(room, Vec::new()));
        }
    }
}

/// Rechecks a member whose login was renewed or changed, even if the channel moves in the meantime.
pub(crate) fn report_renewal(room: Room, session: Session) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if let Err(error) = check_renewed(&room, &session).await {
            tracing::debug!(service = &**room.service(), %error, "cannot check the permission of a renewed login");
            room.remove(&session);
        }
    })
}

async fn check_renewed(room: &Room, session: &Session) -> Result<()> {
    let cluster = session.extract::<Cluster>()?;
    let State(namespaces) = session.extract::<State<Namespaces>>()?;
    let namespace = namespaces.of_service(room.service())?;
    let shared = &namespace.shared;
    let name = namespace.channel(room.key());
    let member = OfMember { key: room.key().to_owned(), session: session.id() };

    let grant = if namespace.rules.patterns.is_some() {
        namespace.check(session, room.key(), Value::Null).await.ok()
    } else {
        // A queued check also covers later renewals, so a client can't pile them up.
        let waiting = (session.id(), name);
        if !shared.renewed.lock().insert(waiting.clone()) {
            return Ok(());
        }
        let _turn = shared.rechecks.acquire().await;
        shared.renewed.lock().remove(&waiting);
        match call_if_open::<Option<Granted>>(&cluster, &namespace.name, "granted", &member).await? {
            Some(granted) => granted.renewed(namespace, session, room.key()).await,
            None => return Ok(()),
        }
    };

    let Some(grant) = grant else {
        if !room.remove(session) {
            call_if_open::<IgnoredAny>(&cluster, &namespace.name, "expel", &member).await?;
        }
        return Ok(());
    };
    if namespace.rules.has_presence
        && let Some(info) = grant.info
    {
        let ask = GrantInfo { key: member.key, session: member.session, info };
        call_if_open::<IgnoredAny>(&cluster, &namespace.name, "grant_info", &ask).await?;
    }
    Ok(())
}
