//! The server-side response stream for a watch.
//!
//! The first response confirms that the watch has started. Later ones carry events, or just the revision the
//! watch has reached. The group identity is sent in the first response, or in the next one after the member
//! learns it. This lets the client detect a new group at the same address, even one that has reached a higher
//! revision.
//!
//! A member that is cut off, or whose disk is stalled, ends the stream with `UNAVAILABLE`. Clients of every
//! version then resume the watch on another member. They give up if no member accepts it, so a stalled member
//! still accepts a resumed watch, and ends it again after [`WATCH_SERVED_MIN`]. Without a quorum, the watch
//! thus cycles through the running members until one of them is healthy.

use dunlin_rafthttp::GroupId;
use prost::Message as _;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::MESSAGE_LEN_MAX;
use super::messages::{WatchEvent, WatchResponse};
use super::server::status;
use crate::limits::WATCH_SERVED_MIN;
use crate::local::LocalRegistry;
use crate::store::{Compacted, Event, EventKind};
use crate::watch::Watch;

/// State of the stream.
pub(super) struct ServedWatch {
    registry: LocalRegistry,
    watch: Watch,
    accepted_at: Instant,
    has_begun: bool,
    /// Whether the group identity has been sent.
    has_sent_group: bool,
    /// Counts against this member's watch limit.
    _place: OwnedSemaphorePermit,
}

impl ServedWatch {
    pub(super) fn new(registry: LocalRegistry, watch: Watch, place: OwnedSemaphorePermit) -> Self {
        Self {
            registry,
            watch,
            accepted_at: Instant::now(),
            has_begun: false,
            has_sent_group: false,
            _place: place,
        }
    }

    pub(super) async fn next(&mut self) -> Result<WatchResponse, Status> {
        if !std::mem::replace(&mut self.has_begun, true) {
            return Ok(self.advanced());
        }

        let (events, resume_revision) = tokio::select! {
            batch = self.watch.next_batch() => batch.map_err(|error| status(&error))?,
            cause = stalled(&self.registry, self.accepted_at + WATCH_SERVED_MIN) => {
                return Err(Status::unavailable(cause));
            }
            () = group_known(&self.registry), if !self.has_sent_group => return Ok(self.advanced()),
        };

        let last = events.last().map(Event::revision);
        let len: usize = events.iter().map(|event| event.entry.len()).sum();
        let events = events.into_iter().map(event).collect();
        let response = WatchResponse { events, resume_revision, group: 0 };
        match last {
            // An oversized batch is a single revision, which can't be split. The client gets an error and
            // must reread its keys.
            Some(compacted) if len > MESSAGE_LEN_MAX && response.encoded_len() > MESSAGE_LEN_MAX => {
                Err(status(&Compacted { compacted }.into()))
            }
            _ => Ok(response),
        }
    }

    /// A response without events.
    fn advanced(&mut self) -> WatchResponse {
        let group = self.registry.group().map_or(0, GroupId::get);
        self.has_sent_group = group != 0;
        WatchResponse { events: Vec::new(), resume_revision: self.watch.resume_revision(), group }
    }
}

/// Waits until the member knows the identity of its group.
async fn group_known(registry: &LocalRegistry) {
    let mut changes = registry.identity_changes();
    while registry.group().is_none() {
        // The sender lives as long as the registry.
        changes.changed().await.ok();
    }
}

/// Waits until the member may be missing changes, and returns the cause.
async fn stalled(registry: &LocalRegistry, not_before: Instant) -> String {
    sleep_until(not_before).await;

    let mut stall = registry.handle.stall();
    // The sender lives as long as the registry.
    let cause = stall.wait_for(Option::is_some).await;
    cause.ok().and_then(|cause| cause.clone()).unwrap_or_default()
}

fn event(event: Event) -> WatchEvent {
    WatchEvent { is_delete: event.kind == EventKind::Delete, entry: event.entry }
}
