//! Responses to tasks that succeeded only in part.
//!
//! Invariant: a response has the status 200 only if every node responded, and no channel or command failed.

use serde::Serialize;
use serde_json::value::RawValue;

use super::{CommandResponse, Done, raw};
use crate::server::responses::{Failed, Results};

/// Failed Dependency. Unlike 503, it makes no library or proxy retry, which would repeat the parts that
/// succeeded. For the same reason, the response is cached under the task's ID.
const STATUS: u16 = 424;

/// An error whose details are the usual response.
#[derive(Serialize)]
struct PartialFailure<'a> {
    code: u16,
    message: &'a str,
    details: &'a RawValue,
}

impl CommandResponse {
    /// Builds a batch's response from those of its commands.
    pub(super) fn of_batch(responses: Vec<Self>) -> Self {
        let command_count = responses.len();
        let failed_count = responses.iter().filter(|response| response.status != 200).count();
        let results = responses.into_iter().map(Self::into_batch_result).collect();
        let failure = if failed_count > 0 {
            Some(format!("{failed_count} of {command_count} commands failed"))
        } else {
            None
        };
        Self::completed(raw(&Results { results }), failure.as_deref())
    }

    /// Builds the response to a task that has run. `failure` describes the parts that didn't succeed.
    pub(super) fn completed(body: Box<RawValue>, failure: Option<&str>) -> Self {
        let Some(message) = failure else { return Self { status: 200, body } };
        Self { status: STATUS, body: raw(&PartialFailure { code: STATUS, message, details: &body }) }
    }

    fn into_batch_result(self) -> Box<RawValue> {
        if self.status == 200 { self.body } else { raw(&Failed { error: self.body }) }
    }
}

impl Done {
    /// Describes the parts of the command that didn't succeed.
    pub(super) fn failure(&self) -> Option<String> {
        if !self.missing.is_empty() {
            return Some(format!("no response from these nodes: {}", self.missing.join(", ")));
        }
        if self.failed_channels > 0 {
            Some(format!("{} of the channels failed", self.failed_channels))
        } else {
            None
        }
    }
}
