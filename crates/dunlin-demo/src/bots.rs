//! The bots: WebSocket or TCP clients whose tadpoles swim in the pond.
//!
//! Each bot also sends numbered requests to the ledger and reports the results to the checker. While its home
//! gate is down, a bot resumes its session on another one. It returns with a new session a few seconds later.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{io, thread};

use dunlin_client::{Client, Reconnect, RequestError, State};
use serde::de::IgnoredAny;
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::checker::{Outcome, RESPONSE_TIMEOUT};
use crate::ledger::SharedChecker;
use crate::messages::{Enter, Record, Recorded};
use crate::swimmer::Swimmer;

/// Interval at which a bot sends its position.
const STROKE: Duration = Duration::from_millis(120);

/// Positions per numbered request.
const STROKES_PER_REQUEST: u64 = 3;

/// Maximum in-flight requests per bot.
const UNDER_WAY_MAX: usize = 8;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const RECONNECT: Reconnect = Reconnect::full_jitter(Duration::from_millis(100), Duration::from_millis(500));

/// How long a bot stays on another gate, in milliseconds.
const AWAY_MS: std::ops::Range<u64> = 8_000..16_000;

/// The running bots. Dropping this stops them.
#[derive(Default)]
pub(crate) struct Bots {
    /// Stops the bots when dropped.
    stop: Option<oneshot::Sender<()>>,
}

impl Bots {
    /// Starts bots on their own thread, so that they do not delay the cluster.
    ///
    /// # Errors
    ///
    /// Fails if the thread or its runtime cannot start.
    pub(crate) fn send(gates: &Arc<[SocketAddr]>, count: u16, checker: &SharedChecker) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let runtime = Builder::new_current_thread().enable_all().build()?;

        let bots = (0..usize::from(count)).map(|number| {
            let bot = Bot { number, gates: gates.clone(), checker: checker.clone() };
            async move {
                // Stagger the bots' starts.
                sleep(Duration::from_millis(number as u64 * 7)).await;
                bot.run().await;
            }
        });
        let bots: Vec<_> = bots.collect();

        let living = async move {
            let bots: JoinSet<()> = bots.into_iter().collect();
            // Returns when the sender is dropped.
            stopped.await.ok();
            drop(bots);
        };
        thread::Builder::new().name("dunlin-bots".to_owned()).spawn(move || runtime.block_on(living))?;
        Ok(Self { stop: Some(stop) })
    }

    /// Stops all bots immediately.
    pub(crate) fn end(&mut self) {
        self.stop.take();
    }
}

/// One bot.
struct Bot {
    number: usize,
    gates: Arc<[SocketAddr]>,
    checker: SharedChecker,
}

impl Bot {
    async fn run(self) {
        let mut swimmer = Swimmer::new(fastrand::f64);
        let home = self.number % self.gates.len();
        let mut first = home;
        loop {
            first = match self.visit(first, home, &mut swimmer).await {
                Ok(()) => home,
                Err(error) => {
                    tracing::info!(bot = self.number, error = format!("{error:#}"), "bot is switching gates");
                    sleep(Duration::from_millis(fastrand::u64(50..200))).await;
                    (first + 1) % self.gates.len()
                }
            };
        }
    }

    /// Swims with one client, starting at gate `first`, until it has been away from `home` for a few seconds.
    async fn visit(&self, first: usize, home: usize, swimmer: &mut Swimmer) -> anyhow::Result<()> {
        let (client, attempts) = self.connect(first).await?;
        // A bot receives the pond's state as a page does, but ignores it.
        let _pond = client.sync::<IgnoredAny>("Pond.enter", &Enter::of_bot(swimmer.spot())).starts_over();

        let is_home = || (first + attempts.load(Ordering::Relaxed) - 1) % self.gates.len() == home;
        let homesick = async {
            while is_home() {
                sleep(STROKE).await;
            }
            sleep(Duration::from_millis(fastrand::u64(AWAY_MS))).await;
        };

        let mut visit =
            Visit { client, checker: self.checker.clone(), session: None, asking: JoinSet::new() };
        let ended = tokio::select! {
            () = homesick => Ok(()),
            error = visit.swim(swimmer) => Err(error),
        };

        visit.client.close().await;
        visit.end_session();
        // The remaining requests have ended with the connection; their tasks report that to the checker.
        while visit.asking.join_next().await.is_some() {}
        ended
    }

    /// Connects a client that tries the gates in turn, as if behind a load balancer. Also returns its attempt
    /// count.
    async fn connect(&self, first: usize) -> anyhow::Result<(Client, Arc<AtomicUsize>)> {
        let attempts = Arc::new(AtomicUsize::new(0));
        let gates = self.gates.clone();
        let counted = attempts.clone();
        let dial = move || {
            let gate =
                gates.iter().cycle().nth((first + counted.fetch_add(1, Ordering::Relaxed)) % gates.len());
            let gate = gate.copied();
            async move {
                let stream = TcpStream::connect(gate.ok_or(io::ErrorKind::NotFound)?).await?;
                stream.set_nodelay(true)?;
                Ok(stream)
            }
        };
        // Each gate serves bots on both transports.
        let scheme = if (self.number / self.gates.len()).is_multiple_of(2) { "ws" } else { "tcp" };
        let builder = Client::builder(&format!("{scheme}://localhost:1")).connect_timeout(CONNECT_TIMEOUT);
        Ok((builder.reconnect(RECONNECT).dial_with(dial).connect().await?, attempts))
    }
}

/// A bot with its client.
struct Visit {
    client: Client,
    checker: SharedChecker,
    /// The client's session number, and that session's cluster-wide ID.
    session: Option<(u64, u64)>,
    /// The in-flight requests.
    asking: JoinSet<()>,
}

impl Visit {
    /// Swims until the client is closed, and returns the reason.
    async fn swim(&mut self, swimmer: &mut Swimmer) -> anyhow::Error {
        let mut strokes = interval(STROKE);
        strokes.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut count = 0_u64;

        loop {
            strokes.tick().await;
            let session = match self.client.state() {
                State::Connected { connection } => self.session_id(connection).await,
                State::Closed { reason } => return reason.into(),
                _ => None,
            };
            let Some(session) = session else { continue };

            count += 1;
            swimmer.swim(STROKE.as_secs_f64(), fastrand::f64());
            // This fails while the pond is unreachable. The numbered request is sent afterward, so it doesn't
            // queue behind this one.
            self.client.request::<_, ()>("Pond.swim", &swimmer.spot()).await.ok();

            while self.asking.try_join_next().is_some() {}
            if count.is_multiple_of(STROKES_PER_REQUEST) && self.asking.len() < UNDER_WAY_MAX {
                let number = count / STROKES_PER_REQUEST;
                self.asking.spawn(ask(self.client.clone(), session, number, self.checker.clone()));
            }
        }
    }

    /// Returns the ID of the client's session with this number, or `None` if the gate does not respond.
    async fn session_id(&mut self, number: u64) -> Option<u64> {
        if self.session.is_none_or(|(known, _)| known != number) {
            self.end_session();
            self.session = Some((number, self.client.request("Lab.session", &()).await.ok()?));
        }
        self.session.map(|(_, id)| id)
    }

    fn end_session(&mut self) {
        if let Some((_, id)) = self.session.take() {
            self.checker.lock().handle_gone(Instant::now(), id);
        }
    }
}

/// Sends a numbered request, and reports its result to the checker. Requests are sent in the order in which
/// they are started.
async fn ask(client: Client, session: u64, number: u64, checker: SharedChecker) {
    checker.lock().handle_sent(Instant::now(), session, number);
    let patience = RESPONSE_TIMEOUT + Duration::from_secs(1);
    let asked = client.request_timeout::<_, Recorded>("Ledger.record", &Record { number }, patience).await;
    let outcome = match asked {
        Ok(recorded) => Outcome::Responded(recorded.number),
        Err(RequestError::Server(_)) => Outcome::Failed,
        // Without a report the checker counts the request as lost.
        Err(RequestError::TimedOut { .. } | RequestError::Deserialize { .. }) => return,
        Err(_) => Outcome::Ended,
    };
    checker.lock().handle_outcome(session, number, outcome);
}
