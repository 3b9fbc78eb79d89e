//! Assigns sequence numbers to a handle's commands, so that a retried command is applied only once.
//!
//! A state machine remembers the last command of the [`CLIENTS_MAX`](crate::limits::CLIENTS_MAX) most recent
//! clients. It treats command 1 from an unknown client as coming from a new client, even if it is a delayed
//! duplicate of a command applied before that client was evicted. It rejects all other commands from unknown
//! clients. Each client's first command is therefore a no-op, and application commands
//! start at 2, so their delayed duplicates are never applied.
//!
//! A client's commands are applied sequentially. To keep concurrent commands from blocking each other, a
//! handle pools several clients, and each command takes an idle one or registers a new one.
//!
//! Invariants: each number is used for only one command; a client's first command is sent only once, since a
//! duplicate could register the client again; a client is never reused after a command with an unknown
//! outcome.

use parking_lot::Mutex;

use crate::limits::NUMBERED_CLIENTS_MAX;

/// A handle's pool of idle clients.
#[derive(Debug, Default)]
pub struct Numbers(Mutex<Vec<Client>>);

/// A client, and the number of its last command.
#[derive(Debug, Clone, Copy)]
struct Client {
    id: u64,
    last: u64,
}

/// Sends the numbered commands of a handle.
pub trait Numbered {
    /// A command without its number.
    type Command: Clone;
    /// The result of a command.
    type Output;
    /// Why a command failed.
    type Error: NumberedError;

    /// Registers a client and returns its ID. Sends a no-op as command 1 under a new random ID, only once per
    /// ID.
    fn begin(&self) -> impl Future<Output = Result<u64, Self::Error>> + Send;

    /// Sends a command with a client ID and sequence number, retrying if necessary.
    fn send(
        &self,
        client: u64,
        sequence: u64,
        command: Self::Command,
    ) -> impl Future<Output = Result<Self::Output, Self::Error>> + Send;
}

/// The error of a numbered command.
pub trait NumberedError {
    /// What became of the command.
    fn fate(&self) -> Fate;
}

/// What became of a command that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It has used its number.
    Applied,
    /// It was not proposed, so its number is still unused.
    Unproposed,
    /// It was not applied, because the state machine has evicted its client.
    Forgotten,
    /// It was not applied, because its number is not the next one.
    Gap {
        /// The client's last sequence number, according to the state machine.
        last: u64,
    },
    /// It may have been applied, or may still be.
    Unknown,
}

impl Numbers {
    /// Executes a command, which is applied only once no matter how often it is sent.
    ///
    /// # Errors
    ///
    /// Those of the sender.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the command.
    pub async fn execute<S: Numbered + Sync>(
        &self,
        sender: &S,
        command: S::Command,
    ) -> Result<S::Output, S::Error> {
        loop {
            let client = match self.take() {
                Some(client) => client,
                None => Client { id: sender.begin().await?, last: 1 },
            };

            let next = Client { last: client.last + 1, ..client };
            let done = sender.send(next.id, next.last, command.clone()).await;

            match done.as_ref().map_or_else(NumberedError::fate, |_| Fate::Applied) {
                // Retry with a new client.
                Fate::Forgotten => continue,
                // The group was restored from a state in which the client had sent fewer commands.
                Fate::Gap { last } if last < client.last => continue,
                Fate::Gap { .. } | Fate::Unknown => {}
                Fate::Applied => self.put_back(next),
                Fate::Unproposed => self.put_back(client),
            }
            return done;
        }
    }

    fn take(&self) -> Option<Client> {
        self.0.lock().pop()
    }

    fn put_back(&self, client: Client) {
        let mut free = self.0.lock();
        if free.len() < NUMBERED_CLIENTS_MAX {
            free.push(client);
        }
    }
}
