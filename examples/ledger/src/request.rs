//! Clients' requests, and the form in which they travel through the log.

use anyhow::{Context, Result};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::oneshot;

use super::codec;
use super::members::Change;
use super::state::{Command, Query};

pub(super) struct Request {
    pub(super) operation: Operation,
    pub(super) reply: oneshot::Sender<Result<Value, Failure>>,
}

pub(super) enum Operation {
    Command(Command),
    Query(Query),
    Change(Change),
    /// Asks for this member's view of the group, which needs no quorum.
    Members,
}

pub(super) enum Failure {
    /// The request had no effect.
    Rejected(String),
    /// No quorum responded in time, or this member is overloaded. The request may still take effect.
    Unavailable,
    /// The request took effect, but JSON can't represent its result.
    Unencodable(serde_json::Error),
}

/// A command or a membership change in the log.
#[derive(Serialize, Deserialize)]
pub(super) struct Proposal<T> {
    /// Lets the proposing member find the waiting client. It is random, so that it matches no request on
    /// another member or after a restart.
    pub(super) request_id: u64,
    pub(super) body: T,
}

impl<T: Serialize + DeserializeOwned> Proposal<&T> {
    pub(super) fn encode(&self) -> Result<Bytes> {
        codec::encode::<Proposal<T>>(self).context("cannot encode a log entry")
    }
}

impl<T: DeserializeOwned> Proposal<T> {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        codec::decode(bytes).context("cannot decode a log entry")
    }
}
