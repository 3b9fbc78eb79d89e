//! A pool's connections. Each runs one statement at a time. Timeouts are the business of `pool.rs`.
//!
//! Callers queue for the next free connection while a background task opens more. A server that is slow to
//! accept connections, or has run out, therefore never delays a caller that an open connection could serve.
//!
//! Invariants: an idle connection has no statement in progress, because a connection abandoned by its caller
//! is closed; sockets belong to the store's own runtime, so one caller's blocked or stopped runtime can't
//! delay others; connections to a previous server are never reused.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

use crate::cancel::cancel;
use crate::dialer::{Dialed, Dialer};
use crate::error::Failure;
use crate::limits::{CANCEL_TIME, CONNECT_PAUSE, IDLE_TIME};

/// Explicitly typed values. They avoid prepared statements, which poolers can't preserve.
pub(crate) type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

pub(crate) struct Connections {
    runtime: Handle,
    queue: Mutex<Queue>,
    /// Notified when a caller begins to wait.
    demand: Notify,
}

/// At least one of its lists is empty.
#[derive(Default)]
struct Queue {
    /// Host, port and database of the newest connection.
    server: Arc<str>,
    /// Idle connections and when they were last used, most recent last.
    idle: Vec<(Connection, Instant)>,
    /// Waiting callers, each with its own timeout.
    callers: VecDeque<oneshot::Sender<Result<Connection, Failure>>>,
}

struct Connection {
    dialed: Dialed,
    _slot: OwnedSemaphorePermit,
}

/// A connection in use. If it is still here when the lease is dropped, its statement is canceled.
pub(crate) struct Lease<'a> {
    pool: &'a Connections,
    connection: Option<Connection>,
    /// The caller's permit for its share of the pool. It lasts until the connection is free or closed.
    permit: Option<OwnedSemaphorePermit>,
}

impl Connections {
    pub(crate) fn start(dialer: Dialer, connections_max: usize, runtime: Handle) -> Arc<Self> {
        let queue = Mutex::new(Queue { server: dialer.place(), ..Queue::default() });
        let pool = Arc::new(Self { runtime, queue, demand: Notify::new() });
        pool.runtime.spawn(pool.clone().keep_connecting(dialer, connections_max));
        pool.runtime.spawn(pool.clone().keep_closing_idle());
        pool
    }

    /// Host, port and database.
    pub(crate) fn server(&self) -> Arc<str> {
        self.queue.lock().server.clone()
    }

    pub(crate) fn close_idle(&self) {
        self.queue.lock().idle.clear();
    }

    /// Waits for a free connection.
    pub(crate) async fn lease(&self, permit: Option<OwnedSemaphorePermit>) -> Result<Lease<'_>, Failure> {
        let (caller, connection) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            queue.idle.retain(|(connection, _)| !connection.dialed.client.is_closed());
            if let Some((connection, _)) = queue.idle.pop() {
                return Ok(Lease { pool: self, connection: Some(connection), permit });
            }
            queue.drop_gone();
            queue.callers.push_back(caller);
        }
        self.demand.notify_one();

        let connection = connection.await.map_err(|_| Failure::Ended)??;
        Ok(Lease { pool: self, connection: Some(connection), permit })
    }

    fn release(&self, mut connection: Connection) {
        let mut queue = self.queue.lock();
        if connection.dialed.place != queue.server {
            return;
        }
        while let Some(caller) = queue.callers.pop_front() {
            let Err(Ok(unused)) = caller.send(Ok(connection)) else { return };
            connection = unused;
        }
        queue.idle.push((connection, Instant::now()));
    }

    /// Opens connections while callers are waiting. Callers only see a failure if there is no other
    /// connection.
    async fn keep_connecting(self: Arc<Self>, mut dialer: Dialer, connections_max: usize) {
        let slots = Arc::new(Semaphore::new(connections_max));
        while let Ok(slot) = slots.clone().acquire_owned().await {
            while !self.has_callers() {
                self.demand.notified().await;
            }

            match dialer.dial().await {
                Ok(dialed) => {
                    self.queue.lock().follow(&dialed.place);
                    self.release(Connection { dialed, _slot: slot });
                }
                Err(failure) => {
                    drop(slot);
                    if slots.available_permits() == connections_max {
                        let callers = std::mem::take(&mut self.queue.lock().callers);
                        for caller in callers {
                            caller.send(Err(failure.clone())).ok();
                        }
                    }
                    sleep(CONNECT_PAUSE).await;
                }
            }
        }
    }

    fn has_callers(&self) -> bool {
        let mut queue = self.queue.lock();
        queue.drop_gone();
        !queue.callers.is_empty()
    }

    /// Closes connections left over from a burst, because the application may need the slots.
    async fn keep_closing_idle(self: Arc<Self>) {
        loop {
            sleep(IDLE_TIME / 4).await;
            self.queue.lock().idle.retain(|(_, used)| used.elapsed() < IDLE_TIME);
        }
    }
}

impl Queue {
    /// Records which server a new connection reached.
    fn follow(&mut self, server: &Arc<str>) {
        if self.server != *server {
            self.server = server.clone();
            self.idle.clear();
        }
    }

    fn drop_gone(&mut self) {
        while self.callers.front().is_some_and(oneshot::Sender::is_closed) {
            self.callers.pop_front();
        }
    }
}

impl Lease<'_> {
    pub(crate) async fn query(
        mut self,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let client = &self.connection.as_ref().ok_or(Failure::Ended)?.dialed.client;
        let result = client.query_typed(statement, parameters).await.map_err(Failure::from);

        // The server may be closing the connection, or have become a standby.
        let is_suspect =
            result.as_ref().is_err_and(|failure| failure.is_retryable() && !failure.is_conflict());
        if result.as_ref().is_err_and(|failure| failure.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION))
        {
            // Polls would keep succeeding on them, masking that writes fail.
            self.pool.close_idle();
        }
        // An error arrives before its transaction ends. PgBouncer 1.18 releases the server connection at that
        // point, even in the middle of a long next statement, which then never gets a response.
        let is_ready = result.is_ok() || (!is_suspect && client.check_connection().await.is_ok());
        let connection = self.connection.take();
        if is_ready && let Some(connection) = connection {
            self.pool.release(connection);
        }
        result
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else { return };
        let permit = self.permit.take();
        self.pool.runtime.spawn(async move {
            // A backend waiting for a lock doesn't notice a closed socket. Canceling is best effort.
            timeout(CANCEL_TIME, cancel(&connection.dialed)).await.ok();
            connection.dialed.task.abort();
            drop(connection);
            drop(permit);
        });
    }
}
