//! Rooms in TypeScript. Each `Room` class that a script exports becomes a room service, whose rooms move, are
//! saved and keep deadlines like those in Rust. `dunlin serve rooms.ts` uses this crate.
//!
//! ```no_run
//! use dunlin_scripts::{ScriptError, ScriptOptions, Scripts};
//!
//! fn app() -> Result<dunlin::App, ScriptError> {
//!     let scripts = Scripts::load("rooms.ts", ScriptOptions::from_env())?;
//!     Ok(scripts.mount(dunlin::App::new()))
//! }
//! ```
//!
//! By default, each room has its own QuickJS runtime. With [`ScriptOptions::node`], all rooms run in a Node
//! process, where they can use npm packages. The limits guard against mistakes, but neither engine is a
//! sandbox.

// From the bottom up: `quickjs` and `node` run a script, `script` hides which one does, and `class` and
// `program` check it. `embedder`, `calls` and `outside` serve its calls. `room` and `auth` own the
// scripts, and `service` connects them to dunlin. `web` serves a project's web app.
mod auth;
mod blocking;
mod calls;
mod class;
mod embedder;
mod fault;
mod handler;
mod joining;
mod limits;
mod log;
mod node;
mod outside;
mod payload;
mod program;
mod prototypes;
mod push;
mod quickjs;
mod room;
mod script;
mod service;
mod text;
mod warnings;
mod web;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin::{App, Node};
use dunlin_matchmaking::Matchmaker;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

use self::calls::Unfinished;
use self::class::Class;
pub use self::fault::ScriptError;
use self::limits::THREAD_STACK;
use self::node::{NodeAccess, Supervisor};
use self::program::Program;
pub use self::program::RoomCost;
use self::quickjs::fetch::Http;
pub use self::quickjs::strip::Stripper;
use self::room::Service;
pub use self::web::{WebApp, WebOptions};

/// The TypeScript declarations of the module `dunlin` and of a script's globals.
pub const DECLARATIONS: &str = include_str!("../js/dunlin.d.ts");

/// The options of [`Scripts::load`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct ScriptOptions {
    /// The script's `env`. On QuickJS, it can read no other variables. On Node, these are in `process.env`
    /// too.
    pub env: BTreeMap<String, String>,
    /// Lets [`Scripts::reload`] replace the code, and checks each second that every room can be saved.
    pub is_dev: bool,
    /// The folder that imports must stay in on QuickJS. The default is the script's own folder.
    pub root: Option<PathBuf>,
    /// A PEM file of certificate authorities that `fetch` trusts in addition to the public ones.
    pub authority: Option<PathBuf>,
    /// The command that starts Node 26 or later, such as `["node", "--import", "tsx"]`. If it is empty,
    /// the rooms run on QuickJS.
    pub node: Vec<String>,
    /// The environment variables that Node doesn't inherit, in addition to `DUNLIN_*`.
    pub hidden_env: BTreeSet<String>,
    /// A temporary directory in which Node records all files that it reads, for development. With it,
    /// [`Scripts::reload`] also notices changes of the [`dependencies`](Scripts::dependencies).
    pub trace_directory: Option<PathBuf>,
    /// A directory that keeps tsc's output for later loads on QuickJS. See [`Stripper::with_cache`].
    pub cache_directory: Option<PathBuf>,
    /// How long a Node process has for the project's cleanup, once its rooms have left. The default is 5 s.
    pub shutdown_timeout: Option<Duration>,
    /// The bytes of memory that a Node process may use, if it can't see its container's limit. Its rooms
    /// leave it before a leak reaches that.
    pub memory: Option<u64>,
    /// The limits of the web app that a project on Node exports as `app`.
    pub web: WebOptions,
}

impl ScriptOptions {
    /// Returns the default options, with the process's `SCRIPT_*` variables as `env`, without that prefix.
    #[must_use]
    pub fn from_env() -> Self {
        let env = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.to_str()?.strip_prefix("SCRIPT_")?.to_owned(), value.into_string().ok()?))
        });
        Self { env: env.collect(), ..Self::default() }
    }
}

/// Omits the variables' values, which may be secrets.
impl fmt::Debug for ScriptOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            env,
            is_dev,
            root,
            authority,
            node,
            hidden_env,
            trace_directory,
            cache_directory,
            shutdown_timeout,
            memory,
            web,
        } = self;
        f.debug_struct("ScriptOptions")
            .field("env", &env.keys())
            .field("is_dev", is_dev)
            .field("root", root)
            .field("authority", authority)
            .field("node", node)
            .field("hidden_env", hidden_env)
            .field("trace_directory", trace_directory)
            .field("cache_directory", cache_directory)
            .field("shutdown_timeout", shutdown_timeout)
            .field("memory", memory)
            .field("web", web)
            .finish()
    }
}

/// The outcome of [`Scripts::reload`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reload {
    /// The files equal the running code.
    Unchanged,
    /// The rooms switch to the new code with their state. One that can't logs why, and keeps its old code.
    Applied,
    /// The old code keeps running, because classes, routes, parts, timers or options differ, because a web
    /// app or its login has come or gone, or because [`ScriptOptions::is_dev`] is off.
    NeedsRestart,
}

/// A loaded script with its imports. Clones share the code.
#[derive(Clone)]
pub struct Scripts(Arc<Loaded>);

struct Loaded {
    entry: PathBuf,
    options: ScriptOptions,
    http: Http,
    program: watch::Sender<Arc<Program>>,
    /// Its lock also makes reloads run one at a time.
    files: Mutex<BTreeSet<PathBuf>>,
    /// Those of the current program, and of older ones that may still have rooms.
    supervisors: Mutex<Vec<Weak<Supervisor>>>,
    /// What a new supervisor starts with. Lock it after `supervisors`.
    access: Mutex<NodeAccess>,
}

impl Loaded {
    /// Lets the code outside all rooms use this node.
    fn attach(&self, node: &Node) {
        let access = NodeAccess::to(node).expect("its handles need no state of the application");
        let supervisors = self.supervisors.lock();
        for supervisor in supervisors.iter().filter_map(Weak::upgrade) {
            supervisor.attach(&access);
        }
        *self.access.lock() = access;
    }
}

impl Scripts {
    /// Reads a script and its imports, and checks its classes. This blocks, and needs no tokio runtime.
    ///
    /// # Errors
    ///
    /// [`ScriptError`] if the script can't be read, has a mistake or exports no room class, or if
    /// [`ScriptOptions::authority`] or [`ScriptOptions::node`] is unusable.
    pub fn load(entry: impl AsRef<Path>, options: ScriptOptions) -> Result<Self, ScriptError> {
        let entry = entry.as_ref().to_owned();
        let mut files = BTreeSet::new();
        let program = Program::load(&entry, &options, &mut files)?;
        let supervisors = Mutex::new(Vec::from_iter(program.supervisor().map(Arc::downgrade)));
        let program = watch::Sender::new(Arc::new(program));
        let http = options.authority.as_deref().map(Http::trusting).transpose()?.unwrap_or_default();
        let files = Mutex::new(files);
        let access = Mutex::default();
        Ok(Self(Arc::new(Loaded { entry, options, http, program, files, supervisors, access })))
    }

    /// Adds a room service for each class, the [`Matchmaker`] that their `find` routes use, and the queue if
    /// a class has `queues`. An exported web app is served on the client port, with its login.
    ///
    /// On Node, the script's code outside all rooms uses the last node that has started with these scripts.
    #[must_use]
    pub fn mount(&self, app: App) -> App {
        let classes = self.0.program.borrow().classes.clone();
        let mut app = app.rooms::<Matchmaker>();
        if self.0.options.node.is_empty() {
            app = app.spare_room_thread().room_thread_stack(THREAD_STACK);
        } else {
            let loaded = self.0.clone();
            app = app.on_started(move |node| loaded.attach(node));
        }

        let mut services = Vec::new();
        for class in classes {
            let service = Arc::new(Service {
                class,
                programs: self.0.program.subscribe(),
                http: self.0.http.clone(),
                is_dev: self.0.options.is_dev,
                checker: Mutex::default(),
                calls: Unfinished::default(),
                log: Arc::default(),
            });
            services.push(service.clone());
            app = service::mount(app, service);
        }
        app = service::add_queues(app, &services);

        match self.web_app() {
            Some(web) => web::mount(app, web, self.0.program.subscribe(), self.0.options.web),
            None => app,
        }
    }

    /// Describes the web app that the script exports as `app`, if there is one.
    #[must_use]
    pub fn web_app(&self) -> Option<WebApp> {
        self.0.program.borrow().web_app()
    }

    /// Returns the script's probable mistakes, for you to log. Each starts with its file and line.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.0.program.borrow().warnings.messages.clone()
    }

    /// Returns a room's cost as measured during the load, or `None` on Node, where rooms share their code.
    #[must_use]
    pub fn room_cost(&self) -> Option<RoomCost> {
        self.0.program.borrow().room_cost
    }

    /// Returns the names of the room services, in alphabetical order.
    #[must_use]
    pub fn services(&self) -> Vec<String> {
        self.0.program.borrow().classes.iter().map(|class| class.name.clone()).collect()
    }

    /// Completes the API document of an application that has mounted these scripts, and returns its JSON.
    /// It adds the rooms' parts and events, the routes that enter a room, and the payloads' types as far as
    /// they are written out in the source. This reads the files again, and blocks.
    ///
    /// # Errors
    ///
    /// [`ScriptError::Invalid`] if the script is gone, or `document` is no API document.
    pub fn describe(&self, document: &Value, stripper: &mut Stripper) -> Result<String, ScriptError> {
        let services: Vec<Value> = self.0.program.borrow().classes.iter().map(Class::outline).collect();
        let project = json!({ "document": document, "services": services });
        stripper.describe(&self.0.entry, &project.to_string())
    }

    /// Returns the absolute paths to watch: every file that a load or reload has tried to read.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        self.0.files.lock().iter().cloned().collect()
    }

    /// Returns further paths to watch, with [`ScriptOptions::trace_directory`]: the data files, preloads,
    /// workers and packages that the running code has read so far. There can be thousands.
    #[must_use]
    pub fn dependencies(&self) -> Vec<PathBuf> {
        let program = self.0.program.borrow().clone();
        program.dependencies()
    }

    /// Reads the files again, and replaces the code of all rooms if possible. This blocks.
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load). The old code then keeps running.
    pub fn reload(&self) -> Result<Reload, ScriptError> {
        let Loaded { entry, options, program, files, .. } = &*self.0;
        let mut files = files.lock();
        let running = program.borrow().clone();
        let Some(edited) = running.reload(entry, options, &mut files)? else { return Ok(Reload::Unchanged) };
        if !options.is_dev || edited.classes != running.classes || edited.web_app() != running.web_app() {
            return Ok(Reload::NeedsRestart);
        }

        let mut supervisors = self.0.supervisors.lock();
        supervisors.retain(|supervisor| supervisor.strong_count() > 0);
        if let Some(supervisor) = edited.supervisor() {
            supervisor.attach(&self.0.access.lock());
            supervisors.push(Arc::downgrade(supervisor));
        }
        program.send_replace(Arc::new(edited));
        Ok(Reload::Applied)
    }

    /// Ends the Node process in order, and returns at once on QuickJS. Call it once your node has stopped.
    ///
    /// The process runs the project's `onShutdown` hooks and its listeners for `SIGTERM` and `beforeExit`.
    /// This blocks until it has ended with all its subprocesses, which are killed after
    /// [`ScriptOptions::shutdown_timeout`]. No room can run afterward.
    ///
    /// # Errors
    ///
    /// [`ScriptError::Cleanup`] if a hook fails, or the time runs out.
    pub fn stop(&self) -> Result<(), ScriptError> {
        let supervisors: Vec<_> = self.0.supervisors.lock().iter().filter_map(Weak::upgrade).collect();
        let results: Vec<_> = supervisors.iter().map(|supervisor| supervisor.stop()).collect();
        results.into_iter().collect::<Result<(), _>>().map_err(|problem| ScriptError::Cleanup { problem })
    }

    /// Blocks until Node has run all that the rooms have sent it, and returns at once on QuickJS.
    ///
    /// This is for tests on tokio's paused clock, which would otherwise skip to the next timeout while Node
    /// works. Call it from a task once per millisecond. It doesn't wait for Node's own timers or sockets.
    ///
    /// # Errors
    ///
    /// [`ScriptError`] if Node can't be restarted, or doesn't respond within a minute.
    pub fn wait_for_node(&self) -> Result<(), ScriptError> {
        let supervisors: Vec<_> = self.0.supervisors.lock().iter().filter_map(Weak::upgrade).collect();
        for supervisor in supervisors {
            blocking::block_on(supervisor.catch_up())?;
        }
        Ok(())
    }
}

impl fmt::Debug for Scripts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scripts").field("entry", &self.0.entry).finish_non_exhaustive()
    }
}
