//! Proposes commands. Each gets a client and a sequence number, so the host can repeat it until it is
//! applied.

use bytes::Bytes;
use dunlin_rafthost::Handle;
use dunlin_rafthost::node::NodeError;
use dunlin_rafthost::numbers::{Fate, Numbered, NumberedError};
use tokio::time::{Instant, timeout_at};

use super::Group;
use crate::error::{Error, Result};
use crate::replicated::{Envelope, Outcome, Replicated};
use crate::state_machine::StateMachine;

const OPERATION: &str = "commit the command";

impl<S: StateMachine> Group<S> {
    /// Applies a command on all members, and returns its output once a majority has it on disk and this
    /// member has applied it.
    ///
    /// The command waits for a leader, and is sent again after an election, but is applied only once.
    /// Concurrent commands are applied in any order.
    ///
    /// # Errors
    ///
    /// [`Error::had_no_effect`] tells whether the command is safe to propose again. A command is
    /// [rejected](Error::Rejected) if it is over 8 MiB, or doesn't survive serde.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the outcome unknown.
    pub async fn propose(&self, command: S::Command) -> Result<S::Output> {
        let rejected = |reason| Error::Rejected(format!("cannot store the command: {reason}"));
        let command = Envelope::encode_command(&command).map_err(rejected)?;
        let deadline = self.deadline();
        let sender = Sender { handle: self.running(OPERATION, deadline).await?.handle, deadline };

        let failure = match self.member.numbers.execute(&sender, command).await {
            Ok(output) => return output.ok_or(Error::OutputLost),
            Err(failure) => failure,
        };
        Err(match failure {
            Failure::Unproposed(error) => self.without_effect(OPERATION, error).await,
            Failure::Unknown(error) => self.with_unknown_outcome(OPERATION, error).await,
            Failure::Forgotten | Failure::Gap(_) | Failure::Skipped => Error::OutcomeUnknown(
                "this member fell too far behind to learn the command's outcome".to_owned(),
            ),
        })
    }
}

/// Sends the attempts of one command.
struct Sender<S: StateMachine> {
    handle: Handle<Replicated<S>>,
    deadline: Instant,
}

enum Failure {
    Unproposed(NodeError),
    Unknown(NodeError),
    Forgotten,
    Gap(u64),
    /// A snapshot may include the command, and no longer has its client.
    Skipped,
}

impl NumberedError for Failure {
    fn fate(&self) -> Fate {
        match *self {
            Self::Unproposed(_) => Fate::Unproposed,
            Self::Unknown(_) | Self::Skipped => Fate::Unknown,
            Self::Forgotten => Fate::Forgotten,
            Self::Gap(last) => Fate::Gap { last },
        }
    }
}

impl<S: StateMachine> Numbered for Sender<S> {
    type Command = Bytes;
    /// `None` if the command was applied, but its output is lost.
    type Output = Option<S::Output>;
    type Error = Failure;

    async fn begin(&self) -> Result<u64, Failure> {
        let registering =
            self.handle.register_client(|client, request| Envelope::seal((client, 1), request, None));
        timeout_at(self.deadline, registering)
            .await
            .unwrap_or(Err(NodeError::Unproposed))
            .map_err(Failure::Unproposed)
    }

    async fn send(&self, client: u64, sequence: u64, command: Bytes) -> Result<Self::Output, Failure> {
        let request = self.handle.next_request();
        let data = Envelope::seal((client, sequence), request, Some(command));
        let installed = self.handle.installed_count();
        match self.handle.propose_until(request, data, self.deadline).await {
            Ok(Outcome::Output(output)) => Ok(Some(output)),
            Ok(Outcome::NoOutput) => Ok(None),
            Ok(Outcome::Forgotten) if self.handle.installed_count() != installed => Err(Failure::Skipped),
            Ok(Outcome::Forgotten) => Err(Failure::Forgotten),
            Ok(Outcome::Gap(last)) => Err(Failure::Gap(last)),
            Err(error @ (NodeError::Unproposed | NodeError::Overloaded)) => Err(Failure::Unproposed(error)),
            Err(error) => Err(Failure::Unknown(error)),
        }
    }
}
