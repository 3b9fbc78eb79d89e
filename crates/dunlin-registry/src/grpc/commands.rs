//! Remote commands, which may be sent to several members but are applied only once.
//!
//! `Registry::execute` gets here through [`dunlin_rafthost::numbers`], which calls `begin` to register a
//! client ID, and `send` for each command. Read next: `execute` in `server.rs`, which receives both.

use std::error::Error as _;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::watch;
use tokio::time::timeout;
use tonic::{Code, ConnectError, Response, Status};

use super::group::group_in;
use super::lanes::{Client, Lane};
use super::messages::{ExecuteRequest, Executed};
use super::remote::RemoteRegistry;
use crate::error::RegistryError;
use crate::numbers::{Numbered, begin_client};
use crate::store::{Answered, Operation, StoreError};

impl Numbered for RemoteRegistry {
    type Command = Operation;
    type Output = Answered;
    type Error = RegistryError;

    async fn begin(&self) -> Result<u64, RegistryError> {
        // Keep each attempt running while trying the next member. If commits take longer than one member's
        // share of the timeout, a previous attempt can still succeed in time.
        // The ID from the first attempt that succeeds, or 0 until then.
        let registered = watch::Sender::new(0);
        let begin = |mut member: Client| {
            let report = registered.clone();
            let mut any_attempt = registered.subscribe();
            let limit = self.timeout();
            let client = fastrand::u64(1..);
            let operation = Some(begin_client());
            let request = ExecuteRequest { client, sequence: 1, operation, timeout_ms: self.timeout_ms() };

            let sending = tokio::spawn(async move {
                let timed_out = |_| Status::deadline_exceeded("client registration timed out");
                timeout(limit, member.execute(request)).await.map_err(timed_out)??;
                report.send_replace(client);
                Ok::<_, Status>(client)
            });

            async move {
                let first = async { any_attempt.wait_for(|client| *client != 0).await.map(|client| *client) };
                let client = tokio::select! {
                    sent = sending => sent.map_err(|_| Status::unavailable("client registration failed"))??,
                    Ok(client) = first => client,
                };
                Ok(Response::new(client))
            }
        };

        self.ask(Lane::Requests, begin).await
    }

    async fn send(
        &self,
        client: u64,
        sequence: u64,
        operation: Operation,
    ) -> Result<Answered, RegistryError> {
        let lane = Lane::of(&operation);
        let request =
            ExecuteRequest { client, sequence, operation: Some(operation), timeout_ms: self.timeout_ms() };

        // Number of attempts that may have proposed the command.
        let uncertain = AtomicUsize::new(0);
        let execute = |mut member: Client| {
            let request = request.clone();
            uncertain.fetch_add(1, Ordering::Relaxed);
            let uncertain = &uncertain;
            async move {
                let done = member.execute(request).await;
                if done.as_ref().err().is_none_or(was_not_proposed) {
                    uncertain.fetch_sub(1, Ordering::Relaxed);
                }
                done
            }
        };

        match self.ask(lane, execute).await?.executed {
            Some(Executed::Answered(executed)) => Ok(executed),
            Some(Executed::Refused(rejection)) => match StoreError::try_from(rejection) {
                // An earlier attempt may have been applied before the store dropped the client's record.
                Ok(StoreError::ClientForgotten { .. }) if uncertain.load(Ordering::Relaxed) > 0 => {
                    Err(RegistryError::TimedOut)
                }
                Ok(error) => Err(error.into()),
                Err(_) => Err(RegistryError::NoAnswer),
            },
            None => Err(RegistryError::NoAnswer),
        }
    }
}

/// Whether this status guarantees that the member did not propose the command.
fn was_not_proposed(status: &Status) -> bool {
    let mut causes = std::iter::successors(status.source(), |&error| error.source());
    let is_unreached = causes.any(|error| error.is::<ConnectError>());
    let is_rejected = match status.code() {
        // A connection that was closed for too many requests has the same code, but also a source.
        Code::ResourceExhausted => status.source().is_none(),
        _ => group_in(status.metadata()).is_some(),
    };
    is_rejected || is_unreached
}
