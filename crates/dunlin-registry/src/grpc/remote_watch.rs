//! Remote watches. If the member serving a watch is lost, the watch resumes on another.

use futures_util::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Status, Streaming};

use super::lanes::{Client, Lane};
use super::messages::{WatchEvent, WatchRequest, WatchResponse};
use super::remote::{RemoteRegistry, is_transient, rejection};
use crate::error::RegistryError;
use crate::limits::REMOTE_WATCHES_MAX;
use crate::store::{Compacted, Event, EventKind, KeyRange, Revision};
use crate::watch::{Watch, WatchSource};

/// Source of the events.
#[derive(Debug)]
struct RemoteSource {
    registry: RemoteRegistry,
    range: KeyRange,
    begun: Begun,
    /// The revision to resume from.
    next: u64,
    /// Identity of the group that has served the watch; 0 while it is unknown.
    group: u64,
    /// Counts against this client's watch limit.
    _place: OwnedSemaphorePermit,
}

/// A watch that a member has accepted.
#[derive(Debug)]
struct Begun {
    stream: Streaming<WatchResponse>,
    /// Index of the member in the client's list.
    member: usize,
    /// First revision of the watch.
    next: u64,
    /// Identity of the member's group; 0 if the member does not know it.
    group: u64,
}

impl RemoteRegistry {
    pub(super) async fn begin_watch(
        &self,
        range: KeyRange,
        from_revision: Revision,
    ) -> Result<Watch, RegistryError> {
        let place = self.watches().clone().try_acquire_owned().map_err(|_| RegistryError::Refused {
            reason: format!("the client has reached its limit of {REMOTE_WATCHES_MAX} watches"),
        })?;
        let begun = begin(self, &range, from_revision).await?;
        let Begun { next, group, .. } = begun;
        let source = RemoteSource { registry: self.clone(), range, begun, next, group, _place: place };
        Ok(Watch::new(Box::new(source), next))
    }
}

/// Starts a watch on the first member that accepts it. If that member no longer has the events since
/// `from_revision`, the stream ends with a corresponding status.
async fn begin(
    registry: &RemoteRegistry,
    range: &KeyRange,
    from_revision: Revision,
) -> Result<Begun, RegistryError> {
    let request = WatchRequest { range: range.clone(), from_revision };
    let begin = |mut member: Client| {
        let request = request.clone();
        async move {
            let mut stream = member.watch(request).await?.into_inner();
            let first = stream.message().await?.ok_or_else(|| Status::unavailable("the watch has ended"))?;
            Ok(tonic::Response::new((stream, first)))
        }
    };
    let (stream, WatchResponse { resume_revision: next, group, .. }) =
        registry.ask(Lane::Watches, begin).await?;
    registry.group().learn(group);
    Ok(Begun { stream, next, group, member: registry.current() })
}

impl RemoteSource {
    /// Resumes the watch on another member, or on the same one once it is back.
    async fn begin_again(&mut self) -> Result<(), RegistryError> {
        // A member that is stopping still accepts watches.
        self.registry.skip_member(self.begun.member);
        self.begun = begin(&self.registry, &self.range, self.next).await?;
        self.check_group(self.begun.group)
    }

    /// Records the identity of the group serving the watch, unless it is 0. A different group has a different
    /// history. Voters already reject watches from revisions their group hasn't reached, so this check
    /// catches groups that are further ahead.
    fn check_group(&mut self, group: u64) -> Result<(), RegistryError> {
        if group == 0 {
            return Ok(());
        }
        self.registry.group().learn(group);
        if self.group != 0 && self.group != group {
            return Err(Compacted { compacted: self.next.saturating_sub(1) }.into());
        }
        self.group = group;
        Ok(())
    }
}

impl WatchSource for RemoteSource {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(async {
            loop {
                match self.begun.stream.message().await {
                    Ok(Some(response)) => {
                        self.next = response.resume_revision;
                        self.check_group(response.group)?;
                        return Ok((response.events.into_iter().map(event).collect(), self.next));
                    }
                    Err(status) if !is_transient(status.code()) => return Err(rejection(&status)),
                    Ok(None) | Err(_) => self.begin_again().await?,
                }
            }
        })
    }
}

fn event(event: WatchEvent) -> Event {
    let kind = if event.is_delete { EventKind::Delete } else { EventKind::Put };
    Event { kind, entry: event.entry }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Registry as _;

    #[tokio::test(start_paused = true)]
    async fn a_watch_over_the_limit_of_a_client_is_rejected_at_once() {
        let registry = RemoteRegistry::new(["http://127.0.0.1:1"]).unwrap();
        let all = u32::try_from(REMOTE_WATCHES_MAX).unwrap();
        let others = registry.watches().clone().try_acquire_many_owned(all).unwrap();
        let begin = tokio::time::Instant::now();
        let rejected = registry.watch(KeyRange::all(), 0).await.unwrap_err();
        assert!(
            matches!(&rejected, RegistryError::Refused { reason } if reason.contains("16384")),
            "{rejected:?}"
        );
        assert!(begin.elapsed().is_zero());
        drop(others);
        assert_eq!(registry.watches().available_permits(), REMOTE_WATCHES_MAX);
    }
}
