//! The accept loop of all servers.
//!
//! Invariants: no error of the listener ends the loop; a connection counts towards the limit until its task has ended. At the limit, new
//! connections wait in the backlog of the operating system.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::task::TaskTracker;

use crate::log_limit::LogLimit;

/// Pause after an error that the next call would return again, such as a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A source of connections, such as a [`TcpListener`].
pub trait Listener: Send {
    /// A connection, with what the listener knows of it.
    type Connection;

    /// The address, for logs.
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

/// Accepts connections until `shutdown` is ready, and runs the future that `serve` returns for each of them as a task of `tasks`. At most
/// `connections_max` of these tasks run at the same time. The end of the loop does not end them: that is up to the caller.
///
/// # Cancel safety
///
/// Dropping the future ends the loop like `shutdown`.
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

/// Whether the error is about one connection that its client gave up. Others may be waiting, and a pause would let clients slow down the loop.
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

    /// A listener that returns these results, and then none.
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

    /// The connections that were served so far, each with the time since the start.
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
