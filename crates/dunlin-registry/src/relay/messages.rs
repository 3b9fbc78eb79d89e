//! Relay requests and responses, which wrap the gRPC service's messages.

use bytes::Bytes;
use prost::Message;

use crate::error::RegistryError;
use crate::grpc::messages::{
    ExecuteRequest, RangeRequest, RangeResponse, WatchEvent, WatchRequest, WatchResponse,
};
use crate::store::{
    Answered, Compacted, Event, EventKind, Operation, RangeAnswer, Refusal, Revision, StoreError,
};

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Request {
    #[prost(message, tag = "1")]
    Execute(ExecuteRequest),
    /// Always linearizable.
    #[prost(message, tag = "2")]
    Range(RangeRequest),
    /// Asks for the next events only.
    #[prost(message, tag = "3")]
    Watch(WatchRequest),
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Response {
    #[prost(message, tag = "1")]
    Answered(Answered),
    #[prost(message, tag = "2")]
    Range(RangeResponse),
    #[prost(message, tag = "3")]
    Events(WatchResponse),
    #[prost(message, tag = "4")]
    Rejected(Refusal),
    #[prost(uint64, tag = "5")]
    Compacted(Revision),
}

#[derive(Clone, PartialEq, Message)]
struct RequestBody {
    #[prost(oneof = "Request", tags = "1, 2, 3")]
    request: Option<Request>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseBody {
    #[prost(oneof = "Response", tags = "1, 2, 3, 4, 5")]
    response: Option<Response>,
}

impl Request {
    pub(super) fn execute(operation: Operation) -> Self {
        Self::Execute(ExecuteRequest { operation: Some(operation), ..ExecuteRequest::default() })
    }

    pub(super) fn into_bytes(self) -> Bytes {
        RequestBody { request: Some(self) }.encode_to_vec().into()
    }

    pub(super) fn read(bytes: Bytes) -> Option<Self> {
        RequestBody::decode(bytes).ok()?.request
    }
}

impl Response {
    /// Encodes an outcome. Returns `None` for errors that concern the relaying node, not the request.
    pub(super) fn write(outcome: Result<Self, RegistryError>) -> Option<Bytes> {
        let response = match outcome {
            Ok(response) => response,
            Err(RegistryError::Store(error)) => Self::Rejected(Refusal::of(&error)),
            Err(RegistryError::Compacted(Compacted { compacted })) => Self::Compacted(compacted),
            Err(_) => return None,
        };
        Some(ResponseBody { response: Some(response) }.encode_to_vec().into())
    }

    pub(super) fn read(bytes: Bytes) -> Result<Self, RegistryError> {
        match ResponseBody::decode(bytes).ok().and_then(|body| body.response) {
            Some(Self::Rejected(rejection)) => {
                Err(StoreError::try_from(rejection).map_or(RegistryError::NoAnswer, RegistryError::Store))
            }
            Some(Self::Compacted(compacted)) => Err(Compacted { compacted }.into()),
            response => response.ok_or(RegistryError::NoAnswer),
        }
    }

    pub(super) fn of_range((RangeAnswer { entries, has_more }, revision): (RangeAnswer, Revision)) -> Self {
        Self::Range(RangeResponse { entries, has_more, revision })
    }

    pub(super) fn of_events((events, resume_revision): (Vec<Event>, Revision)) -> Self {
        let event = |Event { kind, entry }| WatchEvent { is_delete: kind == EventKind::Delete, entry };
        Self::Events(WatchResponse {
            events: events.into_iter().map(event).collect(),
            resume_revision,
            group: 0,
        })
    }

    pub(super) fn into_executed(self) -> Result<Answered, RegistryError> {
        let Self::Answered(executed) = self else { return Err(RegistryError::NoAnswer) };
        Ok(executed)
    }

    pub(super) fn into_range(self) -> Result<(RangeAnswer, Revision), RegistryError> {
        let Self::Range(RangeResponse { entries, has_more, revision, .. }) = self else {
            return Err(RegistryError::NoAnswer);
        };
        Ok((RangeAnswer { entries, has_more }, revision))
    }

    pub(super) fn into_events(self) -> Result<(Vec<Event>, Revision), RegistryError> {
        let Self::Events(WatchResponse { events, resume_revision, .. }) = self else {
            return Err(RegistryError::NoAnswer);
        };
        let event = |WatchEvent { is_delete, entry }| Event {
            kind: if is_delete { EventKind::Delete } else { EventKind::Put },
            entry,
        };
        Ok((events.into_iter().map(event).collect(), resume_revision))
    }
}
