//! Health checks for the members that serve watches.
//!
//! A watch can't tell a quiet registry from a member that is frozen or cut off, and etcd allows too few
//! HTTP/2 pings to find out in time. A linearizable read can: it needs the connection, the member and its
//! quorum. All watches on a member share one check.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use futures_util::future::select_ok;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Cluster, metadata, outcome_at};
use crate::limits::{HEALTH_HEDGE_DELAY, HEALTH_INTERVAL, HEALTH_TIMEOUT};
use crate::member::Member;
use crate::messages::RangeRequest;
use crate::outcome::{Outcome, RequestSummary};

impl Cluster {
    /// Checks a member with `read` for as long as the receiver exists, and notifies it of each failed check.
    pub(crate) fn monitor(self: &Arc<Self>, place: usize, read: RangeRequest) -> watch::Receiver<()> {
        let member = self.members.get(place).expect("the index is that of a member that responded");
        member.health_checks.call_once(|| {
            // The caller's runtime may be blocked, which says nothing about the member.
            let (_, runtime) = member.connection();
            runtime.spawn(run(Arc::downgrade(self), place, read));
        });
        member.watches.subscribe()
    }

    async fn check(&self, place: usize, read: &RangeRequest) {
        let Some(watched) = self.members.get(place) else { return };
        if watched.watches.is_closed() {
            if watched.failure().is_some() {
                // There may be no other requests to this member, so check it here to get its recovery logged.
                timeout(HEALTH_TIMEOUT, self.is_healthy(watched, read.clone())).await.ok();
            }
            return;
        }

        // Racing the members finds one that works. The next one in the list may be the frozen leader that
        // made this one slow.
        let mut reads = Vec::new();
        for (index, member) in self.members.iter().enumerate() {
            reads.push(Box::pin(async move {
                if index != place {
                    sleep(HEALTH_HEDGE_DELAY).await;
                }
                if self.is_healthy(member, read.clone()).await { Ok(index) } else { Err(()) }
            }));
        }
        match timeout(HEALTH_TIMEOUT, select_ok(reads)).await {
            Ok(Ok((first, _))) if first == place => return,
            Ok(Ok((first, _))) => self.current.store(first, Ordering::Relaxed),
            // The watches end with an error unless a member recovers while they reconnect.
            Ok(Err(())) | Err(_) => {}
        }

        watched.failed(None);
        watched.watches.send_replace(());
    }

    /// Doesn't log in. etcd consults its quorum before it checks permissions, so a rejection counts too.
    async fn is_healthy(&self, member: &Member, read: RangeRequest) -> bool {
        let login = self.login.lock().clone();
        let mut client = member.client().with_metadata(metadata(true, &login));
        if let Err(status) = client.store(read).await {
            match outcome_at(member, Some(&status), RequestSummary::default()) {
                Outcome::NotDone(_) | Outcome::Unknown => return false,
                Outcome::Unauthenticated(_) => self.discard(&login),
                Outcome::Rejected(_) => {}
            }
        }
        member.handle_response();
        true
    }
}

/// Checks a member until the client is dropped.
async fn run(cluster: Weak<Cluster>, place: usize, read: RangeRequest) {
    loop {
        sleep(HEALTH_INTERVAL).await;
        let Some(cluster) = cluster.upgrade() else { return };
        cluster.check(place, &read).await;
    }
}
