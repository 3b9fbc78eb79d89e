//! The connections of a node, each of which runs one statement at a time.
//!
//! Callers queue for the next free connection. One task opens further ones meanwhile, so a server that is slow to accept them, or has none left,
//! delays no caller that an open one can serve.
//!
//! Invariants: an idle connection has no statement in progress, because one whose caller has gone is closed; sockets belong to the store's own
//! runtime, so a blocked or stopped runtime of one caller delays no other.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dunlin_net::retry_pause;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::{AbortHandle, block_in_place};
use tokio::time::{sleep, timeout};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Row};

use crate::error::Failure;
use crate::limits::{
    CANCEL_TIME, CONFLICT_RETRIES_MAX, CONNECT_PAUSE, CONNECT_TIME, CONNECTIONS_MAX, RETRY_PAUSES,
};
use crate::tls::Tls;
use crate::url;

/// Values with their types. So a statement needs no preparation, which poolers cannot keep.
pub(crate) type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

pub(crate) struct Pool {
    pub(crate) runtime: Handle,
    /// Host, port and database.
    pub(crate) server: Arc<str>,
    tls: Tls,
    queue: Mutex<Queue>,
    /// Notified when a caller begins to wait.
    demand: Notify,
}

/// At least one of its lists is empty.
#[derive(Default)]
struct Queue {
    idle: Vec<Connection>,
    /// Each has a time limit.
    callers: VecDeque<oneshot::Sender<Result<Connection, Failure>>>,
}

struct Connection {
    client: Client,
    task: AbortHandle,
    _slot: OwnedSemaphorePermit,
}

/// A connection in use. If it is still here when the lease is dropped, its statement is cancelled.
struct Lease<'a> {
    pool: &'a Pool,
    connection: Option<Connection>,
}

impl Pool {
    pub(crate) fn start(config: Config, tls: Tls, runtime: Handle) -> Arc<Self> {
        let server = url::server(&config).into();
        let pool = Arc::new(Self { runtime, server, tls, queue: Mutex::default(), demand: Notify::new() });
        pool.runtime.spawn(pool.clone().keep_connecting(config));
        pool
    }

    /// Runs a statement as a transaction, within a time limit. It is repeated after conflicts, which stricter isolation levels cause.
    pub(crate) async fn query(
        &self,
        time: Duration,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let attempts = async {
            let mut retry = 0;
            loop {
                let result = self.lease().await?.query(statement, parameters).await;
                if retry == CONFLICT_RETRIES_MAX || !result.as_ref().is_err_and(Failure::is_conflict) {
                    return result;
                }
                pause(retry).await;
                retry += 1;
            }
        };
        timeout(time, attempts).await.unwrap_or_else(|_| {
            // After a failover they are dead too, and each would cost a caller its time limit.
            lock(&self.queue).idle.clear();
            Err(self.timeout(time))
        })
    }

    /// [`query`](Self::query) for a statement that returns one row.
    pub(crate) async fn query_one(
        &self,
        time: Duration,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Row, Failure> {
        self.query(time, statement, parameters).await?.pop().ok_or(Failure::Invalid("number of rows"))
    }

    pub(crate) fn timeout(&self, time: Duration) -> Failure {
        Failure::Timeout { server: self.server.clone(), time }
    }

    async fn lease(&self) -> Result<Lease<'_>, Failure> {
        let (caller, connection) = oneshot::channel();
        {
            let mut queue = lock(&self.queue);
            queue.idle.retain(|connection| !connection.client.is_closed());
            if let Some(connection) = queue.idle.pop() {
                return Ok(Lease { pool: self, connection: Some(connection) });
            }
            queue.drop_gone();
            queue.callers.push_back(caller);
        }
        self.demand.notify_one();
        Ok(Lease { pool: self, connection: Some(connection.await.map_err(|_| Failure::Ended)??) })
    }

    fn release(&self, mut connection: Connection) {
        let mut queue = lock(&self.queue);
        while let Some(caller) = queue.callers.pop_front() {
            let Err(Ok(unused)) = caller.send(Ok(connection)) else { return };
            connection = unused;
        }
        queue.idle.push(connection);
    }

    /// Opens connections while callers wait. They get a failure only if there is no other connection.
    async fn keep_connecting(self: Arc<Self>, config: Config) {
        let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(slot) = slots.clone().acquire_owned().await {
            while !self.has_callers() {
                self.demand.notified().await;
            }
            match self.connect(&config, slot).await {
                Ok(connection) => self.release(connection),
                Err(failure) => {
                    if slots.available_permits() == CONNECTIONS_MAX {
                        let callers = std::mem::take(&mut lock(&self.queue).callers);
                        callers.into_iter().for_each(|caller| drop(caller.send(Err(failure.clone()))));
                    }
                    sleep(CONNECT_PAUSE).await;
                }
            }
        }
    }

    fn has_callers(&self) -> bool {
        let mut queue = lock(&self.queue);
        queue.drop_gone();
        !queue.callers.is_empty()
    }

    async fn connect(&self, config: &Config, slot: OwnedSemaphorePermit) -> Result<Connection, Failure> {
        let mut connecting = pin!(config.connect(self.tls.clone()));
        // A login hashes the password thousands of times, which must not stop the other connections.
        let connected =
            timeout(CONNECT_TIME, poll_fn(|cx| block_in_place(|| connecting.as_mut().poll(cx)))).await;
        let (client, connection) = connected
            .map_err(|_| self.timeout(CONNECT_TIME))?
            .map_err(|error| Failure::Connect { server: self.server.clone(), source: Arc::new(error) })?;
        Ok(Connection { client, task: self.runtime.spawn(connection).abort_handle(), _slot: slot })
    }
}

impl Queue {
    fn drop_gone(&mut self) {
        while self.callers.front().is_some_and(oneshot::Sender::is_closed) {
            self.callers.pop_front();
        }
    }
}

impl Lease<'_> {
    async fn query(mut self, statement: &str, parameters: &Parameters<'_>) -> Result<Vec<Row>, Failure> {
        let client = &self.connection.as_ref().ok_or(Failure::Ended)?.client;
        let result = client.query_typed(statement, parameters).await.map_err(Failure::from);
        // The server may be closing the connection, or have become a standby.
        let is_suspect =
            result.as_ref().is_err_and(|failure| failure.is_retryable() && !failure.is_conflict());
        if let Some(connection) = self.connection.take().filter(|_| !is_suspect) {
            self.pool.release(connection);
        }
        result
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else { return };
        let tls = self.pool.tls.clone();
        self.pool.runtime.spawn(async move {
            // A server process that waits for a lock does not notice a closed socket. A failure changes nothing.
            timeout(CANCEL_TIME, connection.client.cancel_token().cancel_query(tls)).await.ok();
            connection.task.abort();
            drop(connection);
        });
    }
}

/// Waits before a retry after a conflict.
pub(crate) async fn pause(retry: u32) {
    sleep(retry_pause(RETRY_PAUSES.0, RETRY_PAUSES.1, retry)).await;
}

pub(crate) fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A number as a `bigint`; greater ones become the greatest.
pub(crate) fn bigint(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
