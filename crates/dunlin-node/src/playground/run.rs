//! The playground's lifecycle, from binding the first listener to stopping the last process.

use std::collections::BTreeMap;
use std::future::pending;
use std::io::{Write as _, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use dunlin_port::BoundPort;
use futures_util::FutureExt as _;
use futures_util::future::{join_all, select_all, try_join_all};
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;
use tokio::net::{TcpListener, lookup_host};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::playground::nodes::Nodes;
use crate::playground::options::{Options, Project};
use crate::playground::process::{Process, describe};
use crate::playground::simulated::Simulated;
use crate::playground::types::{LOOK_INTERVAL, Types, Watched};
use crate::playground::world::{ClientId, SharedWorld};
use crate::playground::{http, proxy};

/// Names of the first simulated clients. Later ones add a number.
const NAMES: [&str; 10] = ["ann", "bob", "cy", "dee", "eli", "fay", "gus", "hal", "ida", "jo"];
const SIMULATED_MAX: usize = 50;
const SIMULATED_AT_START: usize = 2;

/// Maximum number of connections from pages.
const PAGE_CONNECTIONS_MAX: usize = 64;

/// File descriptors that the playground may need: two per connection on its three proxies, plus headroom.
const DESCRIPTORS_MAX: u64 = 4096;

/// How long simulated clients have to end their sessions.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(300);

/// How long the configured command has to exit.
const COMMAND_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How often the playground acts on the edits that its nodes have reported.
const EDITS_INTERVAL: Duration = Duration::from_millis(100);

/// The server behind the proxy.
#[derive(Debug)]
pub(crate) enum Target {
    Nodes(Box<Nodes>),
    /// The addresses of an already running server.
    Server(Vec<SocketAddr>),
}

/// State shared by all playground tasks.
#[derive(Debug)]
pub(crate) struct Playground {
    /// The settings, updated with the bound addresses.
    pub(crate) project: Project,
    /// URL of the proxy.
    pub(crate) url: String,
    pub(crate) target: Target,
    pub(crate) world: SharedWorld,
    /// Notified when a client's network conditions change.
    pub(crate) network_changed: Notify,
    /// Held during a node fault.
    pub(crate) gate_turn: Arc<tokio::sync::Mutex<()>>,
    pub(crate) stop: CancellationToken,
    /// Default handshake data for simulated clients.
    pub(crate) user: Value,
    simulated: Mutex<BTreeMap<ClientId, Arc<Simulated>>>,
    /// The API document, and when it was read.
    document: Mutex<(Option<String>, u128)>,
}

/// Runs the playground until SIGINT, SIGTERM or SIGHUP. It starts nodes by spawning this binary with the same
/// command line. In those processes, [`Child::of_this_process`](super::Child::of_this_process) returns a
/// role.
///
/// # Errors
///
/// Fails if a port is in use, the `--types` file is invalid, or a process cannot start.
///
/// # Cancel safety
///
/// Dropping the future, and then the runtime, kills the processes.
pub(crate) async fn run(options: &Options, project: Project) -> Result<()> {
    raise_descriptor_limit();
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
    let mut signals = kinds
        .into_iter()
        .map(signal)
        .collect::<Result<Vec<_>, _>>()
        .context("cannot install signal handlers")?;

    // After a rebuild, the system reports a different path for the running binary.
    let program = std::env::current_exe().context("cannot find this program's executable")?;
    let addr = format!("{}:{}", Ipv4Addr::LOCALHOST, options.port);
    let page = BoundPort::bind("playground", &addr, None).await;
    let page = page.with_context(|| format!("cannot listen on {addr}; choose another port with --port"))?;

    let playground = Playground::listen(options, project, &program).await?;
    let command = playground.project.command.as_deref().map(start_command).transpose()?;
    let served = tokio::select! {
        served = playground.serve(options, page, &program) => served,
        () = playground.follow_command(command.as_ref()) => Ok(()),
        () = next_signal(&mut signals) => Ok(()),
    };

    tokio::select! {
        () = playground.shut_down(command.as_ref()) => {}
        () = next_signal(&mut signals) => {}
    }
    served
}

/// macOS shells default to a limit of 256. A failure here only limits how many clients can connect.
fn raise_descriptor_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(DESCRIPTORS_MAX, |maximum| maximum.min(DESCRIPTORS_MAX));
    setrlimit(Resource::Nofile, Rlimit { current: current.map(|current| current.max(wanted)), maximum }).ok();
}

async fn next_signal(signals: &mut [Signal]) {
    select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
}

fn start_command(line: &str) -> Result<Process> {
    Process::spawn(Command::new("sh").args(["-c", line]).stdin(Stdio::null()))
        .context("cannot start dev.command")
}

/// Binds the address's port on loopback, and updates `addr` to the bound address.
async fn bind(addr: &mut SocketAddr, setting: &str) -> Result<TcpListener> {
    if !addr.ip().is_loopback() {
        addr.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let listener = TcpListener::bind(*addr).await;
    let listener = listener.with_context(|| {
        format!("cannot listen on {addr}; stop the server that is using it, or change {setting}")
    })?;
    *addr = listener.local_addr()?;
    Ok(listener)
}

impl Playground {
    /// Binds and serves the configured ports.
    async fn listen(options: &Options, mut project: Project, program: &Path) -> Result<Arc<Self>> {
        let world = SharedWorld::new();
        let own = SocketAddr::from((Ipv4Addr::LOCALHOST, options.proxy_port));

        let (mut addr, setting, path, target) = match &options.url {
            Some(server) => {
                let addrs =
                    lookup_host(&server.authority).await.context("cannot resolve the host of --url")?;
                (own, "--proxy-port", server.path.clone(), Target::Server(addrs.collect()))
            }
            None => {
                let path = project.websocket_path.clone().unwrap_or_else(|| "/".to_owned());
                let nodes = Box::new(Nodes::new(options.nodes, program, &project.sources, &world).await?);
                (project.clients.unwrap_or(own), "clients.listen", Some(path), Target::Nodes(nodes))
            }
        };

        let clients = bind(&mut addr, setting).await?;
        let is_itself = matches!(&target, Target::Server(addrs) if addrs.contains(&addr));
        ensure!(!is_itself, "cannot use --url: {addr} is the playground's own client port");

        let mut admin = None;
        let mut api = None;
        if let Some(addr) = &mut project.admin {
            admin = Some(bind(addr, "admin.listen").await?);
        }
        if let Some(addr) = &mut project.api {
            api = Some(bind(addr, "api.listen").await?);
        }

        let playground = Arc::new(Self {
            project,
            url: path.map_or_else(|| format!("tcp://{addr}"), |path| format!("ws://{addr}{path}")),
            target,
            world,
            network_changed: Notify::new(),
            gate_turn: Arc::default(),
            stop: CancellationToken::new(),
            user: options.user.clone(),
            simulated: Mutex::default(),
            document: Mutex::new((None, edition())),
        });

        tokio::spawn(proxy::serve(Arc::clone(&playground), clients));
        if let Some(port) = admin {
            tokio::spawn(proxy::forward(Arc::clone(&playground), port, |ports| ports.admin));
        }
        if let Some(port) = api {
            tokio::spawn(proxy::forward(Arc::clone(&playground), port, |ports| ports.api));
        }
        Ok(playground)
    }

    /// Starts the nodes, clients and page, then watches files for changes.
    async fn serve(self: &Arc<Self>, options: &Options, page: BoundPort, program: &Path) -> Result<()> {
        let mut watched = Watched::new(program);
        match &options.types {
            Some(path) => self.follow_types(path).await?,
            None if self.project.has_routes => self.read_types(&Types::Program(program.to_owned())).await,
            None => {}
        }

        try_join_all(self.nodes().into_iter().flat_map(|nodes| &nodes.slots).map(|slot| slot.start()))
            .await?;
        if !options.starts_nodes() && proxy::connect_to(&self.target).await.is_none() {
            self.world
                .lock()
                .add_notice("Cannot connect to the server at --url. The clients keep retrying.".to_owned());
        }

        for _ in 0..SIMULATED_AT_START {
            self.add_simulated(&self.user)?;
        }
        self.spawn(Arc::clone(self).follow_edits(options.types.is_none()));
        self.spawn(Arc::clone(self).follow_fixes());

        let page = page.serve(PAGE_CONNECTIONS_MAX, http::router(Arc::clone(self)));
        let page_url = page.url();
        let url = dunlin_net::masked_url(&self.url);
        // Keep running even if standard output is closed.
        writeln!(stdout(), "\n  playground   {page_url}/dev/\n  clients      {url}\n\n  Ctrl-C stops it.\n")
            .ok();

        let nodes = match self.nodes() {
            Some(nodes) if options.watch => nodes,
            _ => return pending().await,
        };
        loop {
            watched.changed().await;
            if options.types.is_none() {
                self.read_types(&Types::Program(program.to_owned())).await;
            }
            self.deploy(nodes).await;
        }
    }

    /// Takes the types of nodes with scripts, and restarts the nodes when an edit requires it.
    async fn follow_edits(self: Arc<Self>, takes_types: bool) {
        let Some(nodes) = self.nodes() else { return };
        loop {
            if let Some(text) = nodes.take_types()
                && takes_types
            {
                *self.document.lock() = (Some(text), edition());
            }
            if nodes.take_outdated() {
                self.deploy(nodes).await;
            }
            sleep(EDITS_INTERVAL).await;
        }
    }

    /// Starts the nodes that have failed once a source has changed, and has been stable for one interval.
    async fn follow_fixes(self: Arc<Self>) {
        let Some(nodes) = self.nodes() else { return };
        let mut previous = None;
        loop {
            sleep(LOOK_INTERVAL).await;
            if !nodes.has_failed() {
                continue;
            }

            let fingerprint = self.project.sources.fingerprint();
            if previous == Some(fingerprint) {
                self.recover(nodes, fingerprint).await;
            }
            previous = Some(fingerprint);
        }
    }

    /// Reads a file with types, now and whenever it changes.
    async fn follow_types(self: &Arc<Self>, path: &Path) -> Result<()> {
        let playground = Arc::clone(self);
        let path = path.to_owned();
        let types = Types::File(path.clone());
        *self.document.lock() = (Some(types.read().await?), edition());
        self.spawn(async move {
            let mut watched = Watched::new(&path);
            loop {
                watched.changed().await;
                playground.read_types(&types).await;
            }
        });
        Ok(())
    }

    /// On failure, the page keeps its current types.
    async fn read_types(&self, types: &Types) {
        match types.read().await {
            Ok(text) => *self.document.lock() = (Some(text), edition()),
            Err(error) => self.world.lock().add_notice(format!("{error:#}")),
        }
    }

    /// Reports when the command exits. Never returns.
    async fn follow_command(&self, command: Option<&Process>) {
        if let Some(command) = command {
            let end = describe(command.exited().await);
            self.world
                .lock()
                .add_notice(format!("dev.command exited with {end}; its output is in the terminal."));
        }
        pending::<()>().await;
    }

    /// The nodes stop before the command, since they may still send it events.
    async fn shut_down(&self, command: Option<&Process>) {
        let ids: Vec<_> = self.simulated.lock().keys().copied().collect();
        let leaving = join_all(ids.into_iter().map(|id| self.remove_simulated(id)));
        timeout(LEAVE_TIMEOUT, leaving).await.ok();
        // This ends faults and connections, so that no node waits for a client.
        self.stop.cancel();
        if let Some(nodes) = self.nodes() {
            nodes.stop().await;
        }
        if let Some(command) = command {
            command.stop(COMMAND_STOP_TIMEOUT).await.ok();
        }
    }

    /// Runs a task until the playground stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(task.boxed()));
    }

    pub(crate) fn nodes(&self) -> Option<&Nodes> {
        match &self.target {
            Target::Nodes(nodes) => Some(nodes),
            Target::Server(_) => None,
        }
    }

    pub(crate) fn document(&self) -> Option<String> {
        self.document.lock().0.clone()
    }

    /// Returns a tag that changes with the document and on every playground start.
    pub(crate) fn edition(&self) -> String {
        self.document.lock().1.to_string()
    }

    pub(crate) fn simulated(&self, id: ClientId) -> Option<Arc<Simulated>> {
        self.simulated.lock().get(&id).cloned()
    }

    /// Adds a simulated client with this handshake data, under the first unused name.
    pub(crate) fn add_simulated(&self, user: &Value) -> Result<Arc<Simulated>> {
        let taken: Vec<_> = self.simulated.lock().values().map(|simulated| simulated.name.clone()).collect();
        let names = (1..).flat_map(|round| {
            NAMES.map(|name| if round == 1 { name.to_owned() } else { format!("{name}{round}") })
        });
        let name = names.take(SIMULATED_MAX).find(|name| !taken.contains(name));
        let name = name.with_context(|| format!("at most {SIMULATED_MAX} clients can be simulated"))?;
        let simulated = Simulated::start(&self.world, &self.url, name, user);
        self.simulated.lock().insert(simulated.id, Arc::clone(&simulated));
        Ok(simulated)
    }

    pub(crate) async fn remove_simulated(&self, id: ClientId) {
        let Some(simulated) = self.simulated.lock().remove(&id) else { return };
        self.world.lock().clients.remove(&id);
        self.network_changed.notify_waiters();
        if let Some(client) = simulated.client() {
            client.close().await;
        }
    }
}

fn edition() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()
}
