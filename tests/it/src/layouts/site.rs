//! Starts the services in a layout, and delays its links.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, ClientConfig, ClientSys, LocalClient, Logins, Node, Recovery, TestCluster};
use dunlin_api::{HttpService, HttpServices as _};
use dunlin_scripts::{ScriptOptions, Scripts};
use fastrand::Rng;
use tempfile::TempDir;
use tokio::time::sleep;

use super::program::Program;
use super::services::{Hall, Line, Records, Scene};
use super::web;
use crate::http_services::rig::WebApp;

/// The paused clock skips to its next timer while Node or a socket is busy, so one is always this near.
const CLOCK_STEP: Duration = Duration::from_millis(10);

const ALL_SERVICES: &[&str] = &["North", "South", "Scene", "Line", "Cave", "Web"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    OneNode,
    EqualNodes,
    SeparateGates,
    /// No node has all services, and the gates have only the HTTP service.
    SeparateServices,
}

impl Layout {
    pub(super) const ALL: [Self; 4] =
        [Self::OneNode, Self::EqualNodes, Self::SeparateGates, Self::SeparateServices];

    /// Returns each node's name and services. The first two are the gates.
    const fn nodes(self) -> &'static [(&'static str, &'static [&'static str])] {
        match self {
            Self::OneNode => &[("a", ALL_SERVICES)],
            Self::EqualNodes => &[("a", ALL_SERVICES), ("b", ALL_SERVICES), ("c", ALL_SERVICES)],
            Self::SeparateGates => &[("a", &[]), ("b", &[]), ("c", ALL_SERVICES), ("d", ALL_SERVICES)],
            Self::SeparateServices => &[
                ("a", &["Web"]),
                ("b", &["Web"]),
                ("c", &["North", "Scene"]),
                ("d", &["South", "Scene", "Line"]),
                ("e", &["Cave"]),
            ],
        }
    }
}

/// What runs the rooms of `cave.ts`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Engine {
    QuickJs,
    Node,
}

pub(super) struct Site {
    pub(super) records: Records,
    layout: Layout,
    cluster: TestCluster,
    gates: Vec<Arc<Node>>,
    scripts: Scripts,
    _project: TempDir,
    _web_app: WebApp,
}

impl Site {
    pub(super) async fn start(program: &Program, layout: Layout, engine: Engine) -> Self {
        let records = Records::default();
        let web_app = web::start(records.clone()).await;
        let web = web_app.on_paused_clock();
        let project = TempDir::new().unwrap();
        let scripts = load_scripts(&project, engine);

        let mut cluster = TestCluster::new();
        let mut gates = Vec::new();
        for (name, services) in layout.nodes() {
            let app = services
                .iter()
                .fold(base_app(program), |app, service| add_service(app, service, &records, &scripts, &web));
            if layout == Layout::OneNode {
                gates.push(app.local().await.unwrap());
            } else {
                cluster.start(name, spread_halls(app)).await.unwrap();
                gates.push(cluster.node(name).clone());
            }
        }

        gates.truncate(2);
        sleep(Duration::from_secs(1)).await;
        Self { records, layout, cluster, gates, scripts, _project: project, _web_app: web_app }
    }

    /// The last player's client knows only nano's protocol.
    pub(super) async fn connect(&self, player: usize) -> LocalClient {
        let mut config = ClientConfig { request_timeout_ms: 60_000, ..ClientConfig::default() };
        if player == 2 {
            config.sys = ClientSys::default();
        }
        self.gates[player % self.gates.len()].connect_with(config).await.unwrap()
    }

    /// Keeps delaying random directions of the links, so that frames on different links overtake each other.
    pub(super) async fn delay_links(&self, seed: u64) -> ! {
        let nodes = self.layout.nodes();
        if nodes.len() == 1 {
            std::future::pending::<()>().await;
        }

        let mut rng = Rng::with_seed(seed);
        loop {
            for _ in 0..nodes.len() * nodes.len() / 2 {
                self.cluster.cut_one_way(rng.choice(nodes).unwrap().0, rng.choice(nodes).unwrap().0);
            }
            sleep(Duration::from_millis(rng.u64(1..60))).await;
            self.cluster.heal();
            sleep(Duration::from_millis(1)).await;
        }
    }

    pub(super) fn stop(self) {
        self.scripts.stop().unwrap();
    }
}

fn load_scripts(project: &TempDir, engine: Engine) -> Scripts {
    let entry = project.path().join("cave.ts");
    std::fs::write(&entry, include_str!("cave.ts")).unwrap();

    let mut options = ScriptOptions::from_env();
    if engine == Engine::Node {
        options.node.push(std::env::var("DUNLIN_TEST_NODE").unwrap_or_else(|_| "node".to_owned()));
    }
    let scripts = Scripts::load(entry, options).unwrap();

    let attended = scripts.clone();
    tokio::spawn(async move {
        loop {
            sleep(CLOCK_STEP).await;
            attended.wait_for_node().unwrap();
        }
    });
    scripts
}

fn base_app(program: &Program) -> App {
    let app = App::for_tests()
        .configure(|gate| gate.rooms_per_minute_max = usize::MAX)
        // Whether a rejected entry disconnects a nano client depends on how soon it enters again.
        .on_client_loss(|_, _| async { Ok(Recovery::Handled) });
    if program.has_single_logins { app.logins(Logins::newest_wins()) } else { app }
}

fn add_service(app: App, name: &str, records: &Records, scripts: &Scripts, web: &HttpService) -> App {
    let records = records.clone();
    match name {
        "Scene" => app.rooms_with(move || Scene::new(records.clone())),
        "Line" => app.rooms::<Line>(),
        "Cave" => scripts.mount(app),
        "Web" => app.http_service(name, web.clone()).unwrap(),
        _ => app.service_as(name, Hall(records)),
    }
}

/// Where several nodes run both halls, this sends their calls to different ones.
fn spread_halls(app: App) -> App {
    app.dispatch_with("North", |_, nodes| nodes.iter().min_by_key(|node| &node.name).map(|node| node.id))
        .dispatch_with("South", |_, nodes| nodes.iter().max_by_key(|node| &node.name).map(|node| node.id))
}
