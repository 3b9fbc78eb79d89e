//! Publishes by the server API. Each channel has a publisher with a thread and connections of its own.

use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use super::item;
use super::subscribers::{Subscribers, TURN_TIME};
use crate::api::{Api, ApiPlan};
use crate::engine::Engine;
use crate::kernel::Meters;
use crate::report::Report;

/// Time after which an item is lost.
const PATIENCE: Duration = Duration::from_secs(10);

/// Options of the load.
#[derive(Debug, Clone, clap::Args)]
pub struct PublishPlan {
    #[command(flatten)]
    api: ApiPlan,
    /// Number of channels.
    #[arg(long)]
    channels: usize,
    /// Subscribers of each channel.
    #[arg(long)]
    subscribers: usize,
    /// A publisher waits until all subscribers have its item, so that no server can write several items at once.
    #[arg(long)]
    paced: bool,
    /// Time between two publishes to a channel. The channels are spread evenly over it.
    #[arg(long, default_value_t = 0)]
    period_ms: u64,
    /// Duration of the measurement. A quarter of it is spent before, to warm up.
    #[arg(long)]
    duration_ms: u64,
}

#[derive(Debug)]
struct Publisher {
    /// A connection to each node. Publishes take them in turn, as behind a load balancer.
    apis: Vec<Api>,
    channel: usize,
    period: Duration,
    /// Time of the publish within each period.
    phase: Duration,
    published: u64,
    /// Reports each item that all subscribers have.
    deliveries: Option<Receiver<()>>,
}

/// Runs the load and returns the report, in which an operation is a publish with all its deliveries.
///
/// # Errors
///
/// When a connection cannot be opened, a subscription or a publish fails, or processor time cannot be read.
pub fn run(engine: &mut Engine, meters: &Meters, plan: &PublishPlan) -> Result<Report> {
    let count = plan.channels * plan.subscribers;
    let mut subscribers = Subscribers::new(plan.channels, plan.subscribers)?;
    subscribers.connect(engine, 0..count)?;

    let (mut publishers, period) = (Vec::new(), Duration::from_millis(plan.period_ms));
    for channel in 0..plan.channels {
        let deliveries = if plan.paced {
            let (sender, deliveries) = sync_channel(1);
            subscribers.waiting.push(sender);
            Some(deliveries)
        } else {
            None
        };

        let mut apis = Api::open_all(&plan.api, engine.dialect.transport)?;
        let first = channel % apis.len();
        apis.rotate_left(first);

        // Spread the publishers evenly over the period.
        let phase = period * u32::try_from(channel)? / u32::try_from(plan.channels)?;
        publishers.push(Publisher { apis, channel, period, phase, published: 0, deliveries });
    }

    let duration = Duration::from_millis(plan.duration_ms);
    let (before, _) = play(engine, &mut subscribers, &mut publishers, duration / 4)?;
    subscribers.delays_ns.reset();

    let cpu = meters.cpu()?;
    let (published, elapsed) = play(engine, &mut subscribers, &mut publishers, duration)?;

    let mut report = subscribers.report(engine, published);
    report.set_server_costs(published - before, elapsed, &meters.cpu_since(&cpu)?);
    report.set_times(&subscribers.delays_ns);
    Ok(report)
}

/// Publishes for this duration, and waits for the deliveries. Returns the number of all publishes so far, and
/// the time until the last response.
fn play(
    engine: &mut Engine,
    subscribers: &mut Subscribers,
    publishers: &mut [Publisher],
    duration: Duration,
) -> Result<(u64, Duration)> {
    let (origin, begin) = (subscribers.begin, Instant::now());

    let end = thread::scope(|scope| {
        let threads: Vec<_> = publishers
            .iter_mut()
            .map(|publisher| scope.spawn(move || publisher.run(origin, begin, begin + duration)))
            .collect();
        while !threads.iter().all(ScopedJoinHandle::is_finished) {
            engine.turn(subscribers, TURN_TIME)?;
        }
        threads.into_iter().try_fold(begin, |end, thread| {
            anyhow::Ok(end.max(thread.join().map_err(|_| anyhow!("a publisher panicked"))??))
        })
    })?;

    let published = publishers.iter().map(|publisher| publisher.published).sum();
    while subscribers.missing(published) > 0 && end.elapsed() < PATIENCE {
        engine.turn(subscribers, TURN_TIME)?;
    }
    Ok((published, end - begin))
}

impl Publisher {
    /// Publishes from `begin` until `end`, or until an item is lost. Returns the time at which it has finished.
    fn run(&mut self, origin: Instant, begin: Instant, end: Instant) -> Result<Instant> {
        let mut due = begin + self.phase;
        while due.max(Instant::now()) < end {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            due += self.period;
            self.published += 1;
            let body = item::body(self.channel, self.published, origin.elapsed());
            self.apis[0].trigger(self.channel, &body)?;
            self.apis.rotate_left(1);
            if self.deliveries.as_ref().is_some_and(|deliveries| deliveries.recv_timeout(PATIENCE).is_err()) {
                break;
            }
        }
        Ok(Instant::now())
    }
}
