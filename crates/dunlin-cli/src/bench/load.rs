//! The per-client workload and the shared counts.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use dunlin_client::{Client, NotifyError, RequestError};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::args::Kind;
use super::clients::Connection;
use super::counts::{Counts, Outcome};
use super::plan::Plan;
use super::schedule::Timetable;

/// State shared by all clients in a run.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) plan: Plan,
    pub(super) begin: Instant,
    /// When the run was interrupted, relative to its start.
    interrupted: OnceLock<Duration>,
    /// Sharded by client, so that threads rarely contend for a lock.
    shared_counts: Vec<Mutex<Counts>>,
    /// Notified when a client's next request is due.
    pub(super) calls: Vec<Notify>,
}

impl Load {
    pub(super) fn new(plan: Plan, threads: usize) -> Result<Self, hdrhistogram::CreationError> {
        let shared_counts =
            (0..threads * 2).map(|_| Counts::new().map(Mutex::new)).collect::<Result<_, _>>()?;
        let calls = (0..plan.clients).map(|_| Notify::new()).collect();
        Ok(Self { plan, begin: Instant::now(), interrupted: OnceLock::new(), shared_counts, calls })
    }

    /// The sum of all counts.
    pub(super) fn counts(&self) -> Result<Counts, hdrhistogram::CreationError> {
        let mut all = Counts::new()?;
        for counts in &self.shared_counts {
            all.add(&lock(counts));
        }
        Ok(all)
    }

    /// Runs one client until the end of the run.
    pub(super) async fn run(self: Arc<Self>, index: usize, connection: Connection) {
        let worker = Worker { load: &self, index, connection };
        match self.plan.kind {
            Kind::Request => worker.send_requests().await,
            Kind::Notify => worker.send_notifications().await,
            Kind::Idle => worker.idle().await,
        }
    }

    fn now(&self) -> Duration {
        self.begin.elapsed()
    }

    /// Returns when the last request is sent, relative to the start of the run.
    pub(super) fn end(&self) -> Duration {
        self.interrupted.get().copied().unwrap_or(Duration::MAX).min(self.plan.end())
    }

    /// Ends the run: no more requests are sent, and clients wait for the remaining responses.
    ///
    /// # Errors
    ///
    /// Returns the time of the first interrupt if the run was already interrupted.
    pub(super) fn interrupt(&self) -> Result<(), Duration> {
        self.interrupted.set(self.now())
    }

    fn is_over(&self) -> bool {
        self.now() >= self.end()
    }

    /// Whether this offset from the start of the run falls within the measurement window.
    fn is_measured(&self, at: Duration) -> bool {
        self.plan.is_measured(at) && at < self.end()
    }

    fn count(&self, index: usize) -> MutexGuard<'_, Counts> {
        // There are two per thread, so the list is never empty.
        lock(&self.shared_counts[index % self.shared_counts.len()])
    }

    /// The scheduled requests of a client, if there is a schedule.
    fn timetable(&self, index: usize) -> Option<Timetable> {
        let client = u32::try_from(index).unwrap_or(u32::MAX);
        self.plan.schedule.map(|schedule| Timetable::new(schedule, client, self.plan.end()))
    }
}

fn lock(counts: &Mutex<Counts>) -> MutexGuard<'_, Counts> {
    // A panic cannot leave counts inconsistent.
    counts.lock()
}

/// The scheduled time of the next message if it is due, or `now` without a schedule.
fn next_due(timetable: &mut Option<Timetable>, now: Duration) -> Option<Duration> {
    match timetable {
        Some(timetable) => timetable.take_due(now),
        None => Some(now),
    }
}

struct Worker<'a> {
    load: &'a Load,
    index: usize,
    connection: Connection,
}

impl Worker<'_> {
    /// Sends requests, up to the in-flight limit.
    async fn send_requests(mut self) {
        let Self { load, index, .. } = self;
        let plan = &load.plan;
        let mut timetable = load.timetable(index);
        let mut waiting = FuturesUnordered::new();
        let client = self.connection.client.clone();
        let mut closed = pin!(client.closed());
        let mut is_dropped = false;

        loop {
            while !is_dropped && !load.is_over() && waiting.len() < plan.in_flight {
                let Some(due) = next_due(&mut timetable, load.now()) else { break };
                if load.is_measured(due) {
                    load.count(index).send(plan.body.len());
                }
                waiting.push(request(self.connection.client.clone(), load, due));
            }
            if waiting.is_empty() && (is_dropped || load.is_over()) {
                break;
            }

            tokio::select! {
                Some((outcome, due)) = waiting.next(), if !waiting.is_empty() => {
                    is_dropped |= matches!(outcome, Outcome::Disconnected | Outcome::Unsent { .. });
                    self.end(outcome, due);
                }
                // Without this branch, a disconnect would go unnoticed until the next request.
                _ = &mut closed, if !is_dropped => is_dropped = true,
                Some(push) = self.connection.pushes.recv() => self.push(push.payload.len()),
                // Only needed with a schedule, or at the end of the run.
                () = load.calls[index].notified() => {}
            }
        }

        self.leave(timetable, is_dropped).await;
    }

    fn end(&self, outcome: Outcome, due: Duration) {
        let Self { load, index, .. } = self;
        let now = load.now();
        let mut counts = load.count(*index);
        let is_response = matches!(outcome, Outcome::Responded { .. } | Outcome::Rejected { .. });
        counts.responses_in_time += u64::from(is_response && load.is_measured(now));
        counts.end(outcome, now.saturating_sub(due), load.is_measured(due));
    }

    /// Sends notifications on schedule, or as fast as the connection accepts them.
    async fn send_notifications(mut self) {
        let Self { load, index, .. } = self;
        let plan = &load.plan;
        let mut timetable = load.timetable(index);
        let mut is_dropped = false;

        while !is_dropped && !load.is_over() {
            let Some(due) = next_due(&mut timetable, load.now()) else {
                tokio::select! {
                    Some(push) = self.connection.pushes.recv() => self.push(push.payload.len()),
                    () = load.calls[index].notified() => {}
                }
                continue;
            };

            match self.connection.client.notify_raw(&plan.route, plan.body.clone()).await {
                Ok(()) if load.is_measured(due) => load.count(index).send(plan.body.len()),
                Ok(()) => {}
                Err(NotifyError::TimedOut { .. }) => self.end(Outcome::TimedOut, due),
                Err(_) => is_dropped = true,
            }

            while let Some(push) = self.connection.pushes.try_recv() {
                self.push(push.payload.len());
            }
        }

        self.leave(timetable, is_dropped).await;
    }

    /// Keeps the connection open.
    async fn idle(mut self) {
        let load = self.load;
        while !load.is_over() {
            tokio::select! {
                push = self.connection.pushes.recv() => match push {
                    Some(push) => self.push(push.payload.len()),
                    None => return self.leave(None, true).await,
                },
                // Notified at the end of the run.
                () = load.calls[self.index].notified() => {}
            }
        }
        self.leave(None, false).await;
    }

    fn push(&self, len: usize) {
        if self.load.is_measured(self.load.now()) {
            self.load.count(self.index).push(len);
        }
    }

    /// Updates the counts of missed requests and dropped pushes, and closes the connection.
    async fn leave(self, timetable: Option<Timetable>, is_dropped: bool) {
        let missed = timetable.map_or(0, |timetable| timetable.missed(self.load.end()));
        {
            let mut counts = self.load.count(self.index);
            *if is_dropped { &mut counts.unsent_disconnected } else { &mut counts.unsent } += missed;
            counts.dropped += u64::from(is_dropped);
            counts.pushes += self.connection.pushes.dropped();
        }
        self.connection.client.close().await;
    }
}

/// Sends a request. Returns its result and its scheduled time.
async fn request(client: Client, load: &Load, due: Duration) -> (Outcome, Duration) {
    let Plan { route, body, .. } = &load.plan;
    let outcome = match client.request_raw(route, Bytes::clone(body)).await {
        Ok(response) => Outcome::Responded { len: response.len() },
        Err(RequestError::Server(error)) => Outcome::Rejected { code: error.code },
        Err(RequestError::TimedOut { .. }) => Outcome::TimedOut,
        Err(error) if error.is_unsent() => Outcome::Unsent { len: body.len() },
        Err(_) => Outcome::Disconnected,
    };
    (outcome, due)
}
