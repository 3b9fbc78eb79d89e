//! A watch on an etcd cluster. If its member fails, it resumes on another.
//!
//! Invariant: a revision's events are delivered together, so a watch that resumes from a revision neither
//! duplicates nor misses events.

use dunlin_registry::store::{Compacted, Event, KeyRange};
use dunlin_registry::{RegistryError, Watch, WatchSource};
use futures_util::future::BoxFuture;
use tokio::sync::watch::Receiver;
use tokio::time::sleep;
use tonic::{Status, Streaming};

use crate::client::Etcd;
use crate::limits::PAUSE;
use crate::messages::{WatchCreateRequest, WatchResponse};
use crate::outcome::{Outcome, RequestSummary, ended_watch, is_denied, outcome};
use crate::registry::EtcdRegistry;
use crate::store::StoreHeader;
use crate::translate::{KeyMapping, revision, signed, unsigned};

/// A watch's event source.
#[derive(Debug)]
pub(crate) struct EtcdSource {
    registry: EtcdRegistry,
    range: KeyRange,
    stream: MemberStream,
    position: Position,
    /// The store in which the position is valid.
    store: StoreHeader,
    /// Whether the stream has ended. Stays `true` until there is a new one, even if the caller stops waiting.
    is_lost: bool,
}

/// A watch's stream from one member.
#[derive(Debug)]
struct MemberStream {
    messages: Streaming<WatchResponse>,
    /// Changes when the member fails a health check.
    unhealthy: Receiver<()>,
}

/// A watch's progress.
#[derive(Debug)]
struct Position {
    /// The next revision.
    next: u64,
    /// Buffered events for that revision. The next message may contain more.
    held: Vec<Event>,
}

/// The contents of a watch message.
enum Received {
    /// Events; may be empty.
    Events(Vec<Event>),
    /// The stream has ended, but the watch can resume on a new one.
    Lost,
}

impl EtcdSource {
    /// Starts a watch from a revision, or from now on if it is 0.
    pub(crate) async fn watch(
        registry: EtcdRegistry,
        range: KeyRange,
        from_revision: u64,
    ) -> Result<Watch, RegistryError> {
        let (stream, first) = begin(&registry, &range, from_revision).await?;
        let store = registry.store().await?;
        let next = if from_revision == 0 { revision(first.header) + 1 } else { from_revision };
        let position = Position { next, held: Vec::new() };
        position.check(&store)?;
        let source = Self { registry, range, stream, position, store, is_lost: false };
        Ok(Watch::new(Box::new(source), next))
    }

    /// Starts a new stream at the current position.
    async fn resume(&mut self) -> Result<(), RegistryError> {
        let (stream, _) = begin(&self.registry, &self.range, self.position.next).await?;
        let store = self.registry.store().await?;
        if !self.store.is_continued_by(&store) {
            return Err(Compacted { compacted: store.revision() }.into());
        }
        self.position.check(&store)?;
        self.stream = stream;
        self.store = store;
        self.is_lost = false;
        Ok(())
    }

    async fn receive(&mut self) -> Result<Received, RegistryError> {
        let message = tokio::select! {
            biased;
            message = self.stream.messages.message() => message,
            _ = self.stream.unhealthy.changed() => return Ok(Received::Lost),
        };

        let status = match message {
            Ok(Some(response)) if !response.canceled => {
                return self.position.take(self.registry.names(), response).map(Received::Events);
            }
            Ok(Some(response)) => match compacted(&response) {
                Some(compacted) => return Err(compacted.into()),
                None => ended_watch(&response.cancel_reason),
            },
            Ok(None) => return Ok(Received::Lost),
            Err(status) => status,
        };

        match outcome(&status, RequestSummary::default()) {
            Outcome::Rejected(error) => Err(error),
            // An expired token is detected when the watch starts again.
            Outcome::NotDone(_) | Outcome::Unknown | Outcome::Unauthenticated(_) => Ok(Received::Lost),
        }
    }
}

impl Position {
    /// Rejects a store whose revision is behind this position. Such a store is new or was restored from a
    /// backup, and its events up to this position would be missed.
    fn check(&self, store: &StoreHeader) -> Result<(), Compacted> {
        let compacted = store.revision();
        if compacted + 1 < self.next { Err(Compacted { compacted }) } else { Ok(()) }
    }

    /// Processes a message and returns the events of completed revisions.
    fn take(&mut self, names: &KeyMapping, response: WatchResponse) -> Result<Vec<Event>, RegistryError> {
        let mut events = std::mem::take(&mut self.held);
        for event in response.events {
            events.push(names.event(event)?);
        }
        let Some(last) = events.last().map(Event::revision) else {
            // An empty message carries the server's revision, which keeps an idle watch from falling behind.
            self.next = self.next.max(revision(response.header) + 1);
            return Ok(events);
        };
        if response.fragment {
            let whole = events.partition_point(|event| event.revision() < last);
            self.held = events.split_off(whole);
            self.next = last;
        } else {
            self.next = last + 1;
        }
        Ok(events)
    }
}

impl WatchSource for EtcdSource {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(async {
            loop {
                if self.is_lost {
                    // Back off, in case a member ends every watch as soon as it starts.
                    sleep(PAUSE).await;
                    self.resume().await?;
                }
                match self.receive().await? {
                    Received::Events(events) => return Ok((events, self.position.next)),
                    Received::Lost => {
                        self.position.held.clear();
                        self.is_lost = true;
                    }
                }
            }
        })
    }
}

/// Starts a watch on any member. Returns its stream and the first message.
async fn begin(
    registry: &EtcdRegistry,
    range: &KeyRange,
    from_revision: u64,
) -> Result<(MemberStream, WatchResponse), RegistryError> {
    let (key, range_end) = registry.names().range(range);
    let start_revision = signed(from_revision);
    let create = WatchCreateRequest { key, range_end, start_revision, progress_notify: true, fragment: true };
    let begin = |mut member: Etcd| {
        let create = create.clone();
        async move {
            let mut stream = member.watch(create).await?;
            let first = stream.message().await?.ok_or_else(|| Status::unavailable("the watch has ended"))?;
            match compacted(&first) {
                None if first.canceled => Err(ended_watch(&first.cancel_reason)),
                _ => Ok((stream, first)),
            }
        }
    };

    let had_token = registry.cluster().has_token();
    let begun = match registry.cluster().ask_with_place(registry.reading(true), begin).await {
        // Before etcd 3.5.5 this can mean that the token has expired.
        Err(error) if had_token && is_denied(&error) => {
            registry.cluster().forget_token();
            registry.cluster().ask_with_place(registry.reading(true), begin).await
        }
        begun => begun,
    };

    let ((messages, first), place) = begun?;
    let stream =
        MemberStream { messages, unhealthy: registry.cluster().monitor(place, registry.empty_read()) };
    match compacted(&first) {
        Some(compacted) => Err(compacted.into()),
        None if !first.created => Err(RegistryError::NoAnswer),
        None => Ok((stream, first)),
    }
}

/// Returns the error if a member ended a watch because its start revision was compacted. Events are available
/// for revisions after `compacted`.
fn compacted(response: &WatchResponse) -> Option<Compacted> {
    if !response.canceled {
        return None;
    }
    let compacted = unsigned(response.compact_revision).checked_sub(1)?;
    Some(Compacted { compacted })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{self, KeyValue, ResponseHeader};

    fn message(revisions: &[i64], fragment: bool) -> WatchResponse {
        let entry = |mod_revision| KeyValue { key: "/x/key".into(), mod_revision, ..KeyValue::default() };
        let event = |revision| messages::Event { kv: Some(entry(revision)), ..messages::Event::default() };
        let events = revisions.iter().copied().map(event).collect();
        let header = Some(ResponseHeader { revision: 90 });
        WatchResponse { header, events, fragment, ..WatchResponse::default() }
    }

    #[test]
    fn events_of_one_revision_are_delivered_together_though_they_arrive_in_parts() {
        let names = KeyMapping::under("/x/".into()).unwrap();
        let mut position = Position { next: 3, held: Vec::new() };
        let mut take = |revisions: &[i64], fragment| {
            let events = position.take(&names, message(revisions, fragment)).unwrap();
            (events.iter().map(Event::revision).collect::<Vec<_>>(), position.next)
        };
        assert_eq!(take(&[3, 5, 5], true), (vec![3], 5), "there may be more of 5");
        assert_eq!(take(&[5], true), (vec![], 5));
        assert_eq!(take(&[5, 7], true), (vec![5, 5, 5, 5], 7));
        assert_eq!(take(&[], false), (vec![7], 8), "7 is complete");
        assert_eq!(take(&[], false), (vec![], 91), "the server's revision without events");
    }

    #[test]
    fn a_watch_is_compacted_only_if_the_member_reports_the_oldest_revision() {
        let ended = |canceled, compact_revision| {
            let cancel_reason = "etcdserver: mvcc: required revision has been compacted".to_owned();
            compacted(&WatchResponse {
                canceled,
                compact_revision,
                cancel_reason,
                ..WatchResponse::default()
            })
        };
        assert_eq!(ended(true, 7), Some(Compacted { compacted: 6 }));
        assert_eq!([ended(true, 0), ended(false, 7)], [None, None]);
    }
}
