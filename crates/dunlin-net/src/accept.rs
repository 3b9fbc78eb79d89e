//! The accept loop that all servers share.
//!
//! Invariants: listener errors never end the loop, and a connection counts toward the limit until its task
//! finishes. At the limit, new connections wait in the kernel's backlog.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::task::TaskTracker;

use crate::log_limit::LogLimit;

/// Backoff after an error that would immediately recur, such as running out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A source of connections, such as a [`TcpListener`].
pub trait Listener: Send {
    /// An accepted connection and its metadata.
    type Connection;

    /// Returns the listening address, for logging.
    fn addr(&self) -> String;

    /// Waits for the next connection.
    fn next_connection(&mut self) -> impl Future<Output = io::Result<Self::Connection>> + Send;
}

impl Listener for TcpListener {
    type Connection = (TcpStream, SocketAddr);

    fn addr(&self) -> String {
        self.local_addr().map_or_else(|_| "unknown".to_owned(), |addr| addr.to_string())
    }

    async fn next_connection(&mut self) -> io::Result<Self::Connection> {
        self.accept().await
    }
}

/// Accepts connections until `shutdown` completes. For each one, spawns the future that `serve` returns on
/// `tasks`, running at most `connections_max` at a time. The tasks outlive the loop, and stopping them is up
/// to the caller.
///
/// # Cancel safety
///
/// Dropping the future stops the loop, just as `shutdown` does.
pub async fn accept_connections<L, F>(
    listener: &mut L,
    connections_max: usize,
    tasks: &TaskTracker,
    shutdown: impl Future<Output = ()>,
    mut serve: impl FnMut(L::Connection) -> F,
) where
    L: Listener + ?Sized,
    F: Future + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(connections_max));
    let log_limit: LogLimit = LogLimit::default();

    let accepting = async {
        // The semaphore is never closed.
        while let Ok(permit) = permits.clone().acquire_owned().await {
            match listener.next_connection().await {
                Ok(connection) => {
                    let serving = serve(connection);
                    tasks.spawn(async move {
                        serving.await;
                        drop(permit);
                    });
                }
                Err(error) if is_aborted(&error) => {}
                Err(error) => {
                    if log_limit.admit().is_some() {
                        tracing::warn!(addr = listener.addr(), %error, "cannot accept connections; retrying");
                    }
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    };

    tokio::select! {
        () = accepting => {}
        () = shutdown => {}
    }
}

/// Whether the error only affects one connection, which its client aborted. Others may be waiting, and
/// backing off would let clients slow down the loop.
fn is_aborted(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::{pending, ready};
    use std::sync::Mutex;

    use tokio::sync::Notify;
    use tokio::time::Instant;

    use super::*;

    /// A listener that yields the given results and nothing more.
    struct Scripted(VecDeque<io::Result<u32>>);

    impl Listener for Scripted {
        type Connection = u32;

        fn addr(&self) -> String {
            "scripted".to_owned()
        }

        async fn next_connection(&mut self) -> io::Result<u32> {
            match self.0.pop_front() {
                Some(result) => result,
                None => pending().await,
            }
        }
    }

    /// The connections served so far, each with the elapsed time.
    struct Served(Instant, Mutex<Vec<(u32, Duration)>>);

    impl Served {
        fn new() -> Self {
            Self(Instant::now(), Mutex::default())
        }

        fn note(&self, connection: u32) {
            self.1.lock().unwrap().push((connection, self.0.elapsed()));
        }

        fn connections(&self) -> Vec<u32> {
            self.1.lock().unwrap().iter().map(|(connection, _)| *connection).collect()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn errors_do_not_end_the_loop_and_only_those_of_the_listener_pause_it() {
        let no_descriptors = || Err(io::Error::other("too many open files"));
        let aborted = || Err(ErrorKind::ConnectionAborted.into());
        let mut listener = Scripted([aborted(), Ok(1), no_descriptors(), no_descriptors(), Ok(2)].into());
        let (served, tasks) = (Served::new(), TaskTracker::new());
        let serve = |connection| {
            served.note(connection);
            ready(())
        };
        accept_connections(&mut listener, 10, &tasks, sleep(Duration::from_secs(1)), serve).await;
        assert_eq!(*served.1.lock().unwrap(), [(1, Duration::ZERO), (2, 2 * ACCEPT_PAUSE)]);
    }

    #[tokio::test(start_paused = true)]
    async fn connections_over_the_limit_wait_and_those_that_run_outlive_the_loop() {
        let mut listener = Scripted((1..=3).map(Ok).collect());
        let (served, tasks, end) = (Served::new(), TaskTracker::new(), Arc::new(Notify::new()));
        let serve = |connection| {
            served.note(connection);
            let end = end.clone();
            async move { end.notified().await }
        };
        let shutdown = async {
            sleep(Duration::from_secs(1)).await;
            assert_eq!(served.connections(), [1, 2]);
            end.notify_one();
            sleep(Duration::from_secs(1)).await;
        };
        accept_connections(&mut listener, 2, &tasks, shutdown, serve).await;
        assert_eq!((served.connections(), tasks.len()), (vec![1, 2, 3], 2));
    }
}
