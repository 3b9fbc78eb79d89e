//! The part of the playground that runs within a node: it reports what only the node knows, and stops the
//! node when the playground is gone.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use dunlin::{App, Node, Session, SessionId};
use dunlin_channels::{Body, Channels, Item};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::playground::event::cut;
use crate::playground::report::{
    Census, Exchange, Ports, Publish, Report, RoomLine, SessionLine, write_line,
};
use crate::playground::store::SharedStore;

/// The environment variable that marks a process as a playground node.
pub(crate) const VARIABLE: &str = "DUNLIN_PLAYGROUND_NODE";

const CENSUS_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of rooms in a census, and of members listed per room.
const ROOMS_MAX: usize = 200;
const MEMBERS_MAX: usize = 50;

/// Maximum reports queued for the socket. Any more are dropped.
const QUEUE_LEN: usize = 1024;

/// The role of a process that the playground has started as a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Child {
    /// Name of the node.
    pub(crate) name: String,
    /// The store directory, which lives as long as the playground.
    pub(crate) store: PathBuf,
    /// The URL of the only voter (ID 1), if the nodes form a cluster.
    pub(crate) voter: Option<String>,
}

impl Child {
    /// Returns this process's role, or `None` if it wasn't started by a playground.
    #[must_use]
    pub(crate) fn of_this_process() -> Option<Self> {
        serde_json::from_str(&std::env::var(VARIABLE).ok()?).ok()
    }

    /// Installs the playground's shared room store, unless the application has its own.
    #[must_use]
    pub(crate) fn share_store(&self, app: App) -> App {
        app.default_room_store(SharedStore { dir: self.store.clone() })
    }
}

/// Sends a node's reports to its playground.
#[derive(Debug)]
pub(crate) struct Reporter {
    reports: mpsc::Sender<Report>,
    queue: mpsc::Receiver<Report>,
    sessions: Arc<Mutex<BTreeMap<SessionId, Session>>>,
}

impl Reporter {
    /// Creates a reporter, and adds its hooks to the application.
    #[must_use]
    pub(crate) fn attach(app: App) -> (Self, App) {
        let (reports, queue) = mpsc::channel(QUEUE_LEN);
        let sessions = Arc::new(Mutex::new(BTreeMap::new()));
        let known = Arc::clone(&sessions);
        let closed = reports.clone();
        let add = move |session: &Session| {
            known.lock().insert(session.id(), session.clone());
        };
        let app = app.on_opened(add.clone()).on_moved(move |session, _| add(session));
        let app = app.on_closed(move |session, reason| {
            if let Some(addr) = session.remote_addr()
                && !session.is_remote()
            {
                closed.try_send(Report::Closed { port: addr.port(), reason: reason.to_string() }).ok();
            }
        });
        (Self { reports, queue, sessions }, app)
    }

    /// Returns a non-blocking callback that reports an exchange with a web application.
    pub(crate) fn exchanges(&self) -> impl Fn(Exchange) + Send + Sync + use<> {
        let reports = self.reports.clone();
        move |exchange| {
            let request = cut(&exchange.request);
            let response = cut(&exchange.response);
            reports.try_send(Report::Exchange(Exchange { request, response, ..exchange })).ok();
        }
    }

    /// Returns a non-blocking callback that adds an error to the playground's list of events.
    pub(crate) fn errors(&self) -> impl Fn(&str) + Send + Sync + use<> {
        let reports = self.reports.clone();
        move |text| {
            reports.try_send(Report::Error(cut(text))).ok();
        }
    }

    /// Returns a handle for a node that watches its own source files.
    #[must_use]
    pub(crate) fn edits(&self) -> Edits {
        Edits { reports: self.reports.clone() }
    }

    /// Begins to report on a node that has started. The node is asked to stop when the playground has ended.
    ///
    /// # Errors
    ///
    /// Fails if the program added a listener that other machines can reach, or if standard input is not a
    /// playground's socket.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub(crate) fn start(self, node: Arc<Node>, ports: Ports) -> Result<()> {
        if let Some(addr) = node.addrs().iter().find(|addr| !addr.ip().is_loopback()) {
            bail!("cannot serve {addr} in the playground; replace `App::listen` with clients.listen");
        }
        let socket = standard_input().context("cannot use the playground's socket")?;
        tokio::spawn(async move {
            // An error also means that the playground is gone.
            self.report(socket, &node, ports).await.ok();
            node.ask_to_stop();
        });
        Ok(())
    }

    async fn report(mut self, mut socket: UnixStream, node: &Node, ports: Ports) -> io::Result<()> {
        let (orders, mut socket) = socket.split();
        let mut orders = BufReader::new(orders).lines();
        while node.ready(Duration::from_secs(1)).await.is_err() {
            sleep(CENSUS_INTERVAL / 4).await;
        }
        write_line(&mut socket, &Report::Started(ports)).await?;

        let mut ticks = interval(CENSUS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let report = tokio::select! {
                Some(report) = self.queue.recv() => report,
                _ = ticks.tick() => Report::Census(self.census(node)),
                order = orders.next_line() => {
                    let Some(order) = order? else { return Ok(()) };
                    let Err(error) = publish(node, serde_json::from_str(&order)?).await else { continue };
                    Report::Notice(format!("Cannot publish: {error}"))
                }
            };
            write_line(&mut socket, &report).await?;
        }
    }

    fn census(&self, node: &Node) -> Census {
        let mut sessions = self.sessions.lock();
        sessions.retain(|_, session| !session.is_closed() && !session.is_remote());
        let session = |session: &Session| SessionLine {
            id: session.id().to_string(),
            uid: session.uid().map(|uid| uid.to_string()),
            port: if session.is_detached() { None } else { session.remote_addr().map(|addr| addr.port()) },
        };
        let rooms = node.open_rooms().into_iter().take(ROOMS_MAX).map(|room| RoomLine {
            service: room.service().to_string(),
            key: room.key().to_owned(),
            count: room.count(),
            members: room.members().iter().take(MEMBERS_MAX).map(|member| member.id().to_string()).collect(),
            age_s: room.age().as_secs(),
        });
        Census { sessions: sessions.values().map(session).collect(), rooms: rooms.collect() }
    }
}

/// Reports edits of a node's source files to its playground. No method waits.
#[derive(Debug)]
pub(crate) struct Edits {
    reports: mpsc::Sender<Report>,
}

impl Edits {
    /// Adds a sentence to the playground's list of events.
    pub(crate) fn show(&self, text: &str) {
        self.reports.try_send(Report::Notice(cut(text))).ok();
    }

    /// Replaces the playground's API document, unless `--types` provides it.
    pub(crate) fn set_types(&self, document: String) {
        self.reports.try_send(Report::Types(document)).ok();
    }

    /// Asks the playground to restart all nodes in turn.
    pub(crate) fn request_restart(&self) {
        self.reports.try_send(Report::Outdated).ok();
    }
}

fn standard_input() -> io::Result<UnixStream> {
    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

async fn publish(node: &Node, Publish { channel, event, body }: Publish) -> Result<()> {
    let item = Item::new(event, Body::Json(RawValue::from_string(body)?));
    node.extract::<Channels>()?.publish_item(&channel, item).await?;
    Ok(())
}
