//! The gRPC service of a member's registry.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dunlin_files::chain;
use futures_util::Stream;
use futures_util::stream::unfold;
use tokio::sync::Semaphore;
use tonic::{Code, Request, Response, Status};

use super::backup::{self, Backups};
use super::full_disk::{is_disk_full, unless_disk_is_full};
use super::generated::registry_server::{Registry as Service, RegistryServer};
use super::group::Rejections;
use super::messages::{
    BackupRequest, ChangeMemberRequest, ChangeMemberResponse, ExecuteRequest, ExecuteResponse, Executed,
    Heard, MemberChange, RangeRequest, RangeResponse, StatusRequest, StatusResponse, WatchRequest,
    WatchResponse,
};
use super::served_watch::ServedWatch;
use super::{COMPACTED_REVISION, MESSAGE_LEN_MAX};
use crate::error::RegistryError;
use crate::limits::{REQUEST_TIMEOUT_MAX, SERVED_WATCHES_MAX};
use crate::local::LocalRegistry;
use crate::registry::{Consistency, Registry as _};
use crate::store::{RangeAnswer, Refusal};

/// Creates a member's service, to be mounted in a tonic or hyper router.
#[must_use]
pub fn service(registry: LocalRegistry) -> RegistryServer<impl Service> {
    let watches = Arc::new(Semaphore::new(SERVED_WATCHES_MAX));
    let rejections = Rejections::default();
    let backups = Backups::default();
    RegistryServer::new(Served { registry, watches, rejections, backups })
        .max_decoding_message_size(MESSAGE_LEN_MAX)
        .max_encoding_message_size(MESSAGE_LEN_MAX)
}

#[derive(Debug)]
struct Served {
    registry: LocalRegistry,
    /// Permits for watches.
    watches: Arc<Semaphore>,
    rejections: Rejections,
    backups: Backups,
}

impl Served {
    /// Returns a registry handle with the request's timeout, capped at [`REQUEST_TIMEOUT_MAX`].
    fn registry(&self, timeout_ms: u64) -> LocalRegistry {
        match timeout_ms {
            0 => self.registry.clone(),
            _ => {
                self.registry.clone().with_timeout(Duration::from_millis(timeout_ms).min(REQUEST_TIMEOUT_MAX))
            }
        }
    }

    /// Waits for a request that may need this member to apply new entries.
    async fn applying<T>(&self, request: impl Future<Output = T>) -> Result<T, Status> {
        unless_disk_is_full(self.registry.member_id(), self.registry.handle.state(), request).await
    }
}

#[tonic::async_trait]
impl Service for Served {
    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteResponse>, Status> {
        self.rejections.check(&self.registry, request.metadata())?;
        let ExecuteRequest { client, sequence, operation, timeout_ms } = request.into_inner();
        let operation =
            operation.ok_or_else(|| Status::invalid_argument("the command contains no operation"))?;
        let registry = self.registry(timeout_ms);
        let done = self.applying(registry.execute_numbered((client, sequence), operation)).await?;
        let executed = match done {
            Ok(succeeded) => Executed::Answered(succeeded),
            Err(RegistryError::Store(error)) => Executed::Refused(Refusal::of(&error)),
            Err(error) => return Err(status(&error)),
        };
        Ok(Response::new(ExecuteResponse { executed: Some(executed) }))
    }

    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        self.rejections.check(&self.registry, request.metadata())?;
        let RangeRequest { range, limit, is_stale, timeout_ms, created_max, newest_max } =
            request.into_inner();
        let consistency = if is_stale { Consistency::Stale } else { Consistency::Linearizable };
        let registry = self.registry(timeout_ms);
        let read = if created_max != 0 {
            registry.newest(range, created_max, newest_max)
        } else {
            registry.range(range, limit, consistency)
        };
        let read = self.applying(read).await?;
        let (RangeAnswer { entries, has_more }, revision) = read.map_err(|error| status(&error))?;
        Ok(Response::new(RangeResponse { entries, has_more, revision }))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        self.rejections.check(&self.registry, request.metadata())?;
        let WatchRequest { range, from_revision } = request.into_inner();
        // A stalled member can resume a watch, but doesn't know which revision is the next one.
        if from_revision == 0
            && let Some(cause) = self.registry.outage_cause()
        {
            return Err(Status::unavailable(cause));
        }

        let place = self.watches.clone().try_acquire_owned().map_err(|_| {
            Status::failed_precondition(format!(
                "this member has reached its limit of {SERVED_WATCHES_MAX} watches"
            ))
        })?;
        let watch = self.registry.watch(range, from_revision).await.map_err(|error| status(&error))?;
        let served = ServedWatch::new(self.registry.clone(), watch, place);
        let events = unfold(served, |mut served| async { Some((served.next().await, served)) });
        Ok(Response::new(Box::pin(ended_by_errors(events))))
    }

    type BackupStream = backup::Chunks;

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        self.rejections.check(&self.registry, request.metadata())?;
        let BackupRequest { is_stale, timeout_ms } = request.into_inner();
        let permit = self.backups.reserve()?;
        let consistency = if is_stale { Consistency::Stale } else { Consistency::Linearizable };
        let registry = self.registry(timeout_ms);
        let image = self.applying(registry.image(consistency)).await?.map_err(|error| status(&error))?;
        Ok(Response::new(backup::stream(image, permit)))
    }

    async fn status(&self, _request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let state = self.registry.state();
        Ok(Response::new(StatusResponse {
            term: state.term,
            revision: self.registry.revision(),
            heard: state.last_contacts.iter().map(last_contact).collect(),
            is_disk_full: is_disk_full(&state),
            ..self.registry.handle.report().into()
        }))
    }

    async fn change_member(
        &self,
        request: Request<ChangeMemberRequest>,
    ) -> Result<Response<ChangeMemberResponse>, Status> {
        self.rejections.check(&self.registry, request.metadata())?;
        let ChangeMemberRequest { change, member, timeout_ms } = request.into_inner();
        let registry = self.registry(timeout_ms);

        let changed = match MemberChange::try_from(change) {
            Ok(MemberChange::Add) => registry.add_member(&member).await,
            Ok(MemberChange::AddLearner) => registry.add_learner(&member).await,
            Ok(MemberChange::Promote) => registry.promote(member.id).await,
            Ok(MemberChange::Remove) => registry.remove_member(member.id).await,
            Ok(MemberChange::Update) => registry.update_member(&member).await,
            Ok(MemberChange::Transfer) => registry.transfer_leadership(member.id),
            Ok(MemberChange::Replace) => {
                let successor = registry.replace_member(member.id, member.urls).await;
                let successor = successor.map_err(|error| status(&error))?;
                return Ok(Response::new(ChangeMemberResponse { successor }));
            }
            Ok(MemberChange::Unknown) | Err(_) => {
                return Err(Status::invalid_argument("unknown kind of membership change"));
            }
        };
        changed.map_err(|error| status(&error))?;
        Ok(Response::new(ChangeMemberResponse::default()))
    }
}

fn last_contact((member, at): &(u64, Instant)) -> Heard {
    Heard { member: *member, ago_ms: u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX) }
}

/// Ends a stream after its first error.
fn ended_by_errors<T: Send>(
    stream: impl Stream<Item = Result<T, Status>> + Send,
) -> impl Stream<Item = Result<T, Status>> + Send {
    use futures_util::StreamExt;
    stream.scan(false, |is_over, item| {
        if *is_over {
            return std::future::ready(None);
        }
        *is_over = item.is_err();
        std::future::ready(Some(item))
    })
}

pub(super) fn status(error: &RegistryError) -> Status {
    let code = match error {
        RegistryError::NoLeader | RegistryError::Stopped => Code::Unavailable,
        RegistryError::Overloaded => Code::ResourceExhausted,
        RegistryError::TimedOut => Code::DeadlineExceeded,
        RegistryError::TooLarge { .. } | RegistryError::Store(_) => Code::InvalidArgument,
        RegistryError::Compacted(_) => Code::OutOfRange,
        // The change may succeed once the current one has been applied or the leader knows more.
        RegistryError::Change(_) if error.is_retryable() => Code::Unavailable,
        RegistryError::Member(_) | RegistryError::Change(_) | RegistryError::Refused { .. } => {
            Code::FailedPrecondition
        }
        RegistryError::NoAnswer => Code::Internal,
    };

    let mut status = Status::new(code, chain(error));
    if let RegistryError::Compacted(compacted) = error {
        status.metadata_mut().insert(COMPACTED_REVISION, compacted.compacted.into());
    }
    status
}
