//! The gate under test. Requests control it, and it measures times itself.

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use dunlin::{
    App, ClusterConfig, Error, GateConfig, Group, Groups, Msg, Raw, Session, Timers, VoterConfig, service,
};
use dunlin_admin::{Admin, AdminConfig};
use dunlin_channels::{Body, ChannelRules, Channels, Item, WithChannels as _};
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::channels::{HISTORY_AGE, HISTORY_COUNT, NAMESPACE, item};
use crate::serve;

/// The group that all members of a broadcast are in.
const ALL: &str = "all";
/// Time of timers, none of which ends during the measurement.
const TIMER_DELAY: Duration = Duration::from_secs(3600);

/// Number of timers that are started before other calls may run.
const TIMERS_AT_ONCE: u64 = 100;
/// Number of publishes in flight.
const PUBLISHES_AT_ONCE: usize = 64;

/// Configuration of the gate.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct ServerPlan {
    /// Routes in the dictionary.
    #[arg(long, default_value_t = 0)]
    pub routes: u16,
    /// Have matches, and at most this many channels.
    #[arg(long)]
    pub channels_max: Option<usize>,
    /// Address for other nodes of a cluster.
    #[arg(long, requires = "voter")]
    pub node: Option<SocketAddr>,
    /// Address of the cluster's only voter, which may be this node.
    #[arg(long)]
    pub voter: Option<SocketAddr>,
}

/// A room that exists only in memory.
#[derive(Default, Serialize, Deserialize)]
struct Match {
    moves: u64,
}

#[service(room, idle = "10m")]
impl Match {
    /// Returns the number of moves so far.
    #[request(enter)]
    async fn play(&mut self, Msg(_key): Msg<String>) -> Result<u64, Error> {
        self.moves += 1;
        Ok(self.moves)
    }
}

/// Serves until standard input ends, and then stops the node. The first line of its output has the addresses for clients and of the admin port.
///
/// # Errors
///
/// When an address cannot be bound.
///
/// # Cancel safety
///
/// Dropping the future ends the gate.
pub async fn serve(plan: ServerPlan) -> Result<()> {
    let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut app = with_handlers(App::new()).configure(GateConfig::trust_clients);

    if plan.routes > 0 {
        app = app.dictionary((1..=plan.routes).map(|code| (format!("Scale.route{code}"), code)));
    }
    if let Some(count) = plan.channels_max {
        app = app.channels(
            NAMESPACE,
            ChannelRules::anyone().history(HISTORY_COUNT, HISTORY_AGE).channels_max(count),
        );
        app = app.rooms::<Match>();
    }

    let mut voter_dir = None;
    if let Some((node, voter)) = plan.node.zip(plan.voter) {
        let url = format!("http://{voter}");
        let mut config = ClusterConfig::new(node.to_string(), node.to_string()).voters([(1, url.as_str())]);
        if node == voter {
            config = config.voter(VoterConfig::new(1, voter_dir.insert(tempfile::tempdir()?).path()));
        }
        app = app.cluster(config);
    }

    // Rooms record their metrics only if the recorder exists when the node starts.
    let admin = Admin::start(AdminConfig::new(addr.to_string())).await?;
    let node = Arc::new(app.listen(addr).start().await.context("cannot start")?);
    admin.watch("scale", &node);

    let clients = node.addrs().first().context("no address")?;
    writeln!(io::stdout(), "{clients} {}", admin.addr())?;
    io::stdout().flush()?;

    tokio::task::spawn_blocking(serve::wait_for_end).await?;
    node.stop().await;
    Ok(())
}

fn with_handlers(app: App) -> App {
    let (open, detached, groups): (Arc<AtomicU64>, Arc<AtomicU64>, Arc<Mutex<Vec<Group>>>) =
        Default::default();
    let (opened, closed, lost) = (open.clone(), open.clone(), detached.clone());
    let count = |open: &AtomicU64, change: i64| {
        open.fetch_add(change.cast_unsigned(), Ordering::Relaxed);
    };

    app.on_opened(move |_| count(&opened, 1))
        .on_closed(move |_, _| count(&closed, -1))
        .on_detached(move |_| count(&lost, 1))
        .route("Scale.open", move || std::future::ready(Ok(response(open.load(Ordering::Relaxed)))))
        .route("Scale.detached", move || std::future::ready(Ok(response(detached.load(Ordering::Relaxed)))))
        .route("Scale.echo", |Raw(body): Raw| async move { Ok::<_, Error>(Raw(body)) })
        .route("Scale.bind", |session: Session, Raw(uid): Raw| async move {
            session.bind(text(&uid)?).await?;
            Ok::<_, Error>(response(0))
        })
        .route("Scale.enter", |session: Session, all: Groups| async move {
            all.group(ALL).add(&session)?;
            Ok::<_, Error>(response(0))
        })
        .route("Scale.cast", |all: Groups, Raw(body): Raw| async move {
            all.group(ALL).broadcast_raw("onScale", body)?;
            Ok::<_, Error>(response(0))
        })
        .route("Scale.make", move |all: Groups, Raw(count): Raw| {
            let groups = groups.clone();
            async move {
                let count = number(&count)?;
                let mut groups = groups.lock();
                timed(|| {
                    groups.extend((0..count).map(|number| all.group(&room(number))));
                    Ok::<_, Error>(())
                })
            }
        })
        .route("Scale.join", |session: Session, all: Groups, Raw(count): Raw| async move {
            let count = number(&count)?;
            timed(|| (0..count).try_for_each(|number| all.group(&room(number)).add(&session)))
        })
        .route("Scale.leave", |session: Session, all: Groups, Raw(count): Raw| async move {
            let count = number(&count)?;
            timed(|| (0..count).try_for_each(|number| all.group(&room(number)).remove(&session)))
        })
        .route("Scale.publish", publish)
        .route("Scale.timers", |timers: Timers, Raw(count): Raw| async move {
            let (mut left, mut taken) = (number(&count)?, Duration::ZERO);
            while left > 0 {
                let piece = left.min(TIMERS_AT_ONCE);
                let begin = Instant::now();
                (0..piece).try_for_each(|_| timers.after(TIMER_DELAY, || async {}).map(drop))?;
                taken += begin.elapsed();
                left -= piece;
                // The handler occupies its shard, while the delays of others are measured.
                tokio::task::yield_now().await;
            }
            Ok::<_, Error>(response_time(taken))
        })
}

/// Publishes an item to each channel from the first number up to the second. The load counts the items that arrive, so errors are ignored.
async fn publish(channels: Channels, Raw(range): Raw) -> Result<Raw, Error> {
    let (first, end): (usize, usize) =
        serde_json::from_slice(&range).map_err(|_| Error::bad_request("two numbers are needed"))?;
    let channels = &channels;
    let publish = |key: usize| async move {
        let body = RawValue::from_string(item::body(key, 1, Duration::ZERO)).ok()?;
        channels.publish_item(&format!("{NAMESPACE}:{key}"), Item::new("onLine", Body::Json(body))).await.ok()
    };
    stream::iter(first..end).map(publish).buffer_unordered(PUBLISHES_AT_ONCE).count().await;
    Ok(response(0))
}

fn room(number: u64) -> String {
    format!("room-{number}")
}

/// Runs `work` and returns its duration in nanoseconds.
fn timed<E>(work: impl FnOnce() -> Result<(), E>) -> Result<Raw, Error>
where
    Error: From<E>,
{
    let begin = Instant::now();
    work()?;
    Ok(response_time(begin.elapsed()))
}

fn response_time(taken: Duration) -> Raw {
    response(u64::try_from(taken.as_nanos()).unwrap_or(u64::MAX))
}

fn response(number: u64) -> Raw {
    Raw(number.to_string().into())
}

fn text(body: &Bytes) -> Result<String, Error> {
    Ok(str::from_utf8(body).map_err(|_| Error::bad_request("text is needed"))?.to_owned())
}

fn number(body: &Bytes) -> Result<u64, Error> {
    text(body)?.parse().map_err(|_| Error::bad_request("a number is needed"))
}
