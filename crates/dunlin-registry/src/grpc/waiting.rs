//! The registry service for a voter that has an empty directory and is waiting for the other voters to
//! respond before it starts.
//!
//! Such a voter has no registry yet. It responds to other starting voters, so they all learn that the group
//! is new. It rejects everything else with `UNAVAILABLE`, so clients try another voter.

use std::pin::Pin;

use futures_util::Stream;
use tonic::{Request, Response, Status};

use super::backup::Chunks;
use super::generated::registry_server::{Registry as Service, RegistryServer};
use super::messages::{
    BackupRequest, ChangeMemberRequest, ChangeMemberResponse, ExecuteRequest, ExecuteResponse, RangeRequest,
    RangeResponse, StatusRequest, StatusResponse, WatchRequest, WatchResponse,
};

/// Creates the service for a waiting voter, which sends `status` to the other voters. See
/// [`StatusResponse::is_waiting`].
#[must_use]
pub fn waiting_service(status: StatusResponse) -> RegistryServer<impl Service> {
    RegistryServer::new(Waiting { status: StatusResponse { is_waiting: true, ..status } })
}

struct Waiting {
    status: StatusResponse,
}

impl Waiting {
    fn rejection(&self) -> Status {
        Status::unavailable(format!("voter {} is waiting for the other voters", self.status.id))
    }
}

#[tonic::async_trait]
impl Service for Waiting {
    async fn execute(&self, _: Request<ExecuteRequest>) -> Result<Response<ExecuteResponse>, Status> {
        Err(self.rejection())
    }

    async fn range(&self, _: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        Err(self.rejection())
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

    async fn watch(&self, _: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        Err(self.rejection())
    }

    type BackupStream = Chunks;

    async fn backup(&self, _: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        Err(self.rejection())
    }

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        if !request.get_ref().is_from_voter {
            return Err(self.rejection());
        }
        Ok(Response::new(self.status.clone()))
    }

    async fn change_member(
        &self,
        _: Request<ChangeMemberRequest>,
    ) -> Result<Response<ChangeMemberResponse>, Status> {
        Err(self.rejection())
    }
}
