//! What the store remembers of each client's last command, to deduplicate retries.

use dunlin_rafthost::clients::{self, Seen};
use prost::Message;

use super::command::{Answered, Command, Outcome};
use super::{Revision, StoreError};
use crate::limits::REMEMBERED_RESPONSE_LEN_MAX;

pub(super) type Clients = clients::Clients<Remembered>;
pub(super) type Last = clients::Last<Remembered>;

/// The command's cached outcome. Errors are stored unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Remembered {
    Succeeded(Answered),
    /// The response was too large to cache.
    Gone {
        revision: Revision,
    },
    Rejected(StoreError),
}

impl Remembered {
    pub(super) fn of(outcome: &Outcome) -> Self {
        match outcome {
            Ok(executed) if executed.encoded_len() > REMEMBERED_RESPONSE_LEN_MAX => {
                Self::Gone { revision: executed.revision }
            }
            Ok(executed) => Self::Succeeded(executed.clone()),
            Err(error) => Self::Rejected(error.clone()),
        }
    }

    fn again(&self) -> Outcome {
        match self {
            Self::Succeeded(executed) => Ok(executed.clone()),
            Self::Gone { revision } => Err(StoreError::ResponseGone { revision: *revision }),
            Self::Rejected(error) => Err(error.clone()),
        }
    }
}

/// Returns a previously applied command's outcome, or an error explaining why it is unknown. Returns `None`
/// for a new command.
pub(super) fn outcome_of(clients: &Clients, command: &Command) -> Option<Outcome> {
    let Command { client, sequence, .. } = *command;
    match clients.find((client, sequence)) {
        Seen::New => None,
        Seen::Before(remembered) => Some(remembered.again()),
        Seen::Forgotten => Some(Err(StoreError::ClientForgotten { client })),
        Seen::Gap { last } => Some(Err(StoreError::SequenceGap { client, sequence, last })),
    }
}
