//! Proposes commands. Each gets a client and a sequence number, so the host can repeat it until it is
//! applied.

use dunlin_rafthost::Handle;
use dunlin_rafthost::node::NodeError;
use dunlin_rafthost::numbers::{Fate, Numbered, NumberedError};
use tokio::time::{Instant, timeout_at};

use super::Group;
use crate::backend::Replicable;
use crate::error::{Error, Result};
use crate::replicated::{Envelope, Outcome, Proposed, Replicated};

pub(super) const OPERATION: &str = "commit the command";

impl<S: Replicable> Group<S> {
    /// Applies a command on all members, and returns its output once a majority has it on disk and this
    /// member has applied it.
    ///
    /// The command waits for a leader, and is sent again after an election, but is applied only once.
    /// Concurrent commands are applied in any order.
    ///
    /// # Errors
    ///
    /// [`Error::had_no_effect`] tells whether the command is safe to propose again. A command is
    /// [rejected](Error::Rejected) if it is over 8 MiB, wouldn't decode as the same value, or a member runs a
    /// version that can't read it.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the outcome unknown.
    pub async fn propose(&self, command: S::Command) -> Result<S::Output> {
        let begin = Instant::now();
        let deadline = self.deadline();
        // A member that is still reading its log has an outdated view of the others' versions.
        let running = self.once_caught_up(OPERATION, deadline).await?;

        let proposed = Proposed::new(&command, || running.takes_binary());
        let proposed =
            proposed.map_err(|reason| Error::Rejected(format!("cannot store the command: {reason}")))?;
        drop(command);
        let features = self.admit(&running, &proposed, deadline).await?;

        let Some(in_flight) = self.member.supervisor.begin_command() else {
            return Err(self.stopped().await);
        };
        let sender = Sender { handle: &running.handle, deadline };
        let executed =
            self.member.numbers.execute(&sender, Envelope { features, ..proposed.envelope() }).await;
        drop(in_flight);

        let failure = match executed {
            Ok(output) => {
                self.member.supervisor.include_applied(&running);
                metrics::histogram!("dunlin_replicated_commit_seconds").record(begin.elapsed());
                return output.ok_or(Error::OutputLost);
            }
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
struct Sender<'a, S: Replicable> {
    handle: &'a Handle<Replicated<S>>,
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

impl<S: Replicable> Numbered for Sender<'_, S> {
    type Command = Envelope;
    /// `None` if the command was applied, but its output is lost.
    type Output = Option<S::Output>;
    type Error = Failure;

    async fn begin(&self) -> Result<u64, Failure> {
        let registering =
            self.handle.register_client(|client, request| Envelope::default().seal((client, 1), request));
        timeout_at(self.deadline, Box::pin(registering))
            .await
            .unwrap_or(Err(NodeError::Unproposed))
            .map_err(Failure::Unproposed)
    }

    async fn send(&self, client: u64, sequence: u64, command: Envelope) -> Result<Self::Output, Failure> {
        let request = self.handle.next_request();
        let data = command.seal((client, sequence), request);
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
