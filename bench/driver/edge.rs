//! The area `edge`: servers with many client connections, a new process for each run.

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::bars::{Bar, Bound, bar};
use super::programs::{Programs, Server, run_load};
use super::results::Reading;
use super::sides::Side;
use super::trials::{Figure, LOST, Metric, P50, P99, RATE, Trial, figures, words};
use super::{Area, bun, proxy};
use crate::lab::install_npm;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Tcp,
    Ws,
}

impl Transport {
    /// Name in arguments and figures.
    fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Ws => "ws",
        }
    }
}

/// Configuration of a server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    transport: Transport,
    /// Whether the server leaves a core to the load. Otherwise it has a thread for each core, which the load
    /// slows down.
    leaves_a_core: bool,
    /// The web application that the server calls.
    application: Option<Application>,
    /// What [`Side::Plain`] does not use.
    features: &'static [Feature],
}

/// A feature whose cost is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Feature {
    /// Clients that can resume their sessions.
    Resume,
    /// Clients that connect over TLS.
    Tls,
    /// A room instead of a serial service.
    Room,
}

/// A web application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Application {
    /// It echoes the call's payload.
    Echo,
    /// It accepts connections but never responds.
    Hanging,
}

impl From<Transport> for Setting {
    fn from(transport: Transport) -> Self {
        Self { transport, leaves_a_core: false, application: None, features: &[] }
    }
}

const COST: Metric = ("server_cpu_us_per_op", "us");
const MEMBER_BYTES: Metric = ("bytes_per_member", "B");

/// Bytes by which memory may grow for each closed connection, while the heap reaches its size in the first
/// rounds. A session is twenty times as large.
const CHURN_BYTES_MAX: f64 = 16.0;

/// The gate's CPU time per call that a web application handles.
const HTTP_CALL_US_MAX: f64 = 20.0;
/// Connections whose calls hang.
const HANGING: &str = "200";

#[derive(Debug)]
pub(crate) struct Edge;

impl Area for Edge {
    type Setting = Setting;
    const NAME: &str = "edge";
    const PEERS: &[Side] =
        &[Side::Bun, Side::Nano, Side::NodeWs, Side::Bare, Side::Nginx, Side::Calm, Side::Plain];
    const BINARIES: &[&str] = &["edge"];
    const BARS: &[Bar] = &[
        bar(("edge/idle/ws/", ""), "bytes_per_conn", Bound::Ratio(Side::Nano, 0.03)),
        bar(("edge/member/idle/", "tls"), MEMBER_BYTES.0, Bound::Ours(4_000.0)),
        bar(("edge/member/playing/", ""), MEMBER_BYTES.0, Bound::Ours(5_300.0)),
        bar(("edge/echo/", "/64"), COST.0, Bound::Ratio(Side::Nano, 0.55)),
        bar(("edge/echo/", "/1000"), COST.0, Bound::Ratio(Side::Nano, 0.55)),
        bar(("edge/echo/", "/depth16"), COST.0, Bound::Ratio(Side::Nano, 0.2)),
        bar(("edge/broadcast/", ""), COST.0, Bound::Ratio(Side::Nano, 0.5)),
        bar(("edge/broadcast/", ""), "lost", Bound::Ours(0.0)),
        bar(("edge/echo/", ""), "lost", Bound::Ours(0.0)),
        bar(("edge/churn/", ""), "bytes_per_conn", Bound::Ours(CHURN_BYTES_MAX)),
        bar(("edge/echo/", "/64"), COST.0, Bound::Ratio(Side::Bare, 1.3)),
        bar(("edge/echo/", "/1000"), COST.0, Bound::Ratio(Side::Bare, 1.3)),
        bar(("edge/echo/", "/depth16"), COST.0, Bound::Ratio(Side::Bare, 1.3)),
        bar(("edge/tail/", ""), P99.0, Bound::Ratio(Side::Bare, 2.0)),
        bar(("edge/http/", ""), COST.0, Bound::Ours(HTTP_CALL_US_MAX)),
        bar(("edge/hang/", ""), P99.0, Bound::Ratio(Side::Calm, 1.1)),
        bar(("edge/resume/", ""), COST.0, Bound::Ratio(Side::Plain, 1.1)),
        bar(("edge/room/", ""), COST.0, Bound::Ratio(Side::Plain, 1.1)),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<Setting>> {
        edge(is_quick)
    }

    fn prepare(programs: &Programs, side: Side) -> Result<()> {
        match side {
            Side::Bun => bun::install(programs),
            Side::Nano => programs.build_go("nano", "."),
            Side::NodeWs => install_npm(&programs.peer_dir("node-ws")),
            Side::Nginx => proxy::install(),
            _ => Ok(()),
        }
    }

    fn measure_once(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
        let mut command = server(programs, side, trial.setting);

        let echo = if trial.setting.application == Some(Application::Echo) {
            Some(programs.start(part(programs, "application"), "application")?)
        } else {
            None
        };
        if let (Some(application), Side::Nginx) = (&echo, side) {
            return proxy::measure(programs, application.addr, 64);
        }

        // The kernel accepts the connections of a listener that nothing reads from.
        let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen")?;
        let application = match &echo {
            Some(application) => application.addr,
            None => silent.local_addr()?,
        };
        if trial.setting.application.is_some() {
            command.args(["--application", &application.to_string()]);
        }

        let has = |feature| trial.setting.features.contains(&feature);
        let tls =
            if has(Feature::Tls) && side != Side::Plain { Some(programs.make_certificate()?) } else { None };
        if let Some([certificate, key]) = &tls {
            command.arg("--cert").arg(certificate).arg("--key").arg(key);
        }

        let running = match side {
            Side::Bun => bun::start(programs, command)?,
            _ => programs.start(command, side.name())?,
        };

        let mut _calls = None;
        if trial.setting.application == Some(Application::Hanging) && side != Side::Calm {
            let mut calls = load(programs, &running, trial);
            calls.args(["echo", "--handler", "http", "--duration-ms", "20000", "--connections", HANGING]);
            _calls = Some(programs.start_without_waiting(calls, "calls", running.addr)?);
        }

        let mut load = load(programs, &running, trial);
        // These peers return packets unchanged, without the protocol.
        if matches!(side, Side::NodeWs | Side::Bare) {
            load.arg("--raw");
        }
        if has(Feature::Resume) && side == Side::Ours {
            load.arg("--resume");
        }
        if let Some([certificate, _]) = &tls {
            load.arg("--tls").arg(certificate);
        }
        load.args(&trial.load);
        if has(Feature::Room) {
            load.args(["--handler", if side == Side::Plain { "serial" } else { "room" }]);
        }

        let line = run_load(load, trial.limit)?;
        serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))
    }
}

/// The load of a server, without its work.
fn load(programs: &Programs, server: &Server, trial: &Trial<Setting>) -> Command {
    let mut load = part(programs, "load");
    load.args(["--target", &server.addr.to_string(), "--pid", &server.pid().to_string()]);
    load.args(["--transport", trial.setting.transport.name()]);
    load.args(["--limit-s", &trial.limit.as_secs().to_string()]);
    load
}

fn server(programs: &Programs, side: Side, setting: Setting) -> Command {
    let mut command = match side {
        Side::Bun => bun::command(programs, "edge.mjs"),
        Side::Bare => part(programs, "bare"),
        Side::Nano => programs.command(&programs.go_binary("nano")),
        Side::NodeWs => {
            let mut node = programs.command(Path::new("node"));
            node.arg(programs.peer_dir("node-ws").join("server.mjs"));
            node
        }
        _ => part(programs, "server"),
    };

    if matches!(side, Side::Bare | Side::Bun | Side::Nano) {
        command.args(["--transport", setting.transport.name()]);
    }
    if setting.leaves_a_core && side != Side::Bun {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        command.args(["--shards", &cores.saturating_sub(1).max(1).to_string()]);
    }

    command
}

/// The binary `edge` with a subcommand.
fn part(programs: &Programs, name: &str) -> Command {
    let mut command = programs.command(programs.binary("edge"));
    command.arg(name);
    command
}

/// The trials of the area.
fn edge(is_quick: bool) -> Vec<Trial<Setting>> {
    let mut trials = Vec::new();

    for transport in [Transport::Ws, Transport::Tcp] {
        for connections in [1_000, 10_000] {
            trials.push(idle(transport, connections, is_quick));
        }
    }
    trials.extend([
        idle_members("plain", &[]),
        idle_members("resume", &[Feature::Resume]),
        idle_members("tls", &[Feature::Tls]),
        idle_members("resume+tls", &[Feature::Resume, Feature::Tls]),
        playing_members(is_quick),
    ]);

    for transport in [Transport::Ws, Transport::Tcp] {
        for (connections, depth) in [(1, 1), (64, 1), (1_000, 1), (64, 16)] {
            trials.push(echo(transport, connections, depth, is_quick));
        }
    }
    for transport in [Transport::Ws, Transport::Tcp] {
        trials.push(tail(transport, is_quick));
    }
    for handler in ["serial", "http"] {
        trials.push(handled_by(handler, is_quick));
    }

    let echo = || echo(Transport::Ws, 64, 1, is_quick);
    trials.push(with_features("edge/room/ws/64", &[Feature::Room], echo()));
    for (name, features) in [("resume", &[Feature::Resume]), ("tls", &[Feature::Tls])] {
        trials.push(with_features(&format!("edge/{name}/echo/ws/64"), features, echo()));
        let broadcast = broadcast(1_000, 1, is_quick);
        trials.push(with_features(&format!("edge/{name}/broadcast/ws/1000"), features, broadcast));
    }
    trials.push(hanging(is_quick));

    for members in [1_000, 10_000] {
        for burst in [1, 64] {
            trials.push(broadcast(members, burst, is_quick));
        }
    }

    for transport in [Transport::Ws, Transport::Tcp] {
        trials.push(churn(transport, is_quick));
    }
    trials
}

fn idle(transport: Transport, connections: u32, is_quick: bool) -> Trial<Setting> {
    let name = format!("edge/idle/{}/{connections}", transport.name());
    let settle_ms = if is_quick { 300 } else { 1000 };

    let figure = |state: &str, field| Figure {
        name: format!("{name}/{state}"),
        metric: "bytes_per_conn",
        field,
        unit: "B",
    };
    let open =
        |state: &str| Figure { metric: "connections", unit: "connections", ..figure(state, "connections") };

    Trial {
        setting: transport.into(),
        sides: sides_with_bare(transport),
        load: words(&format!("idle --connections {connections} --settle-ms {settle_ms}")),
        figures: vec![
            figure("fresh", "bytes_per_conn_fresh"),
            open("fresh"),
            figure("after16k", "bytes_per_conn_after16k"),
            open("after16k"),
        ],
        name,
        runs: 3,
        limit: Duration::from_secs(60),
    }
}

/// The memory of idle clients in one group.
fn idle_members(form: &str, features: &'static [Feature]) -> Trial<Setting> {
    let name = format!("edge/member/idle/{form}");
    Trial {
        setting: Setting { features, ..Transport::Ws.into() },
        sides: with_bun(&[Side::Ours], features),
        load: words("members --connections 10000"),
        figures: figures(&name, &[MEMBER_BYTES]),
        name,
        runs: 3,
        limit: Duration::from_secs(120),
    }
}

/// The memory of clients in groups of ten that get 20 pushes a second, with resume and, as in Bun, without
/// it.
fn playing_members(is_quick: bool) -> Trial<Setting> {
    let name = "edge/member/playing/resume";
    let duration_ms = if is_quick { 3_000 } else { 12_000 };
    Trial {
        sides: vec![Side::Ours, Side::Bun, Side::Plain],
        load: words(&format!(
            "members --connections 1000 --group-size 10 --playing --duration-ms {duration_ms}"
        )),
        figures: figures(name, &[MEMBER_BYTES, RATE, LOST]),
        name: name.to_owned(),
        ..idle_members("resume", &[Feature::Resume])
    }
}

fn echo(transport: Transport, connections: u32, depth: u32, is_quick: bool) -> Trial<Setting> {
    let batch = if depth == 1 { String::new() } else { format!("/depth{depth}") };
    let name = format!("edge/echo/{}/{connections}{batch}", transport.name());
    let (duration, warm_up) = if is_quick { (700, 300) } else { (2000, 500) };
    let plan = format!("--duration-ms {duration} --warm-up-ms {warm_up}");
    Trial {
        setting: transport.into(),
        sides: sides_with_bare(transport),
        load: words(&format!("echo --connections {connections} --depth {depth} {plan}")),
        figures: figures(&name, &[COST, RATE, P50, P99, LOST]),
        name,
        runs: 5,
        limit: Duration::from_secs(30),
    }
}

/// The slowest responses to batches, while server and load use different cores.
fn tail(transport: Transport, is_quick: bool) -> Trial<Setting> {
    let name = format!("edge/tail/{}/64/depth16", transport.name());
    Trial {
        setting: Setting { leaves_a_core: true, ..transport.into() },
        sides: vec![Side::Ours, Side::Bun, Side::Bare],
        figures: figures(&name, &[P50, P99, COST, RATE, LOST]),
        name,
        ..echo(transport, 64, 16, is_quick)
    }
}

/// The echo of a handler that runs one call at a time, or of a web application.
fn handled_by(handler: &str, is_quick: bool) -> Trial<Setting> {
    let name = format!("edge/{handler}/ws/64");
    let mut trial = echo(Transport::Ws, 64, 1, is_quick);
    trial.load.extend(words(&format!("--handler {handler}")));
    let mut sides = vec![Side::Ours, Side::Bun];
    if handler == "http" {
        trial.setting.application = Some(Application::Echo);
        sides.push(Side::Nginx);
    }
    Trial { sides, figures: figures(&name, &[COST, RATE, P50, P99, LOST]), name, ..trial }
}

/// The same load with features and without them.
fn with_features(name: &str, features: &'static [Feature], trial: Trial<Setting>) -> Trial<Setting> {
    Trial {
        setting: Setting { features, ..trial.setting },
        sides: with_bun(&[Side::Ours, Side::Plain], features),
        figures: figures(name, &[COST, RATE, P50, LOST]),
        name: name.to_owned(),
        ..trial
    }
}

/// Requests to a handler in Rust, while calls of a web application hang.
fn hanging(is_quick: bool) -> Trial<Setting> {
    let name = "edge/hang/ws/64";
    let application = Some(Application::Hanging);
    let setting = Setting { leaves_a_core: true, application, ..Transport::Ws.into() };
    Trial {
        setting,
        sides: vec![Side::Ours, Side::Bun, Side::Calm],
        figures: figures(name, &[P50, P99, COST, RATE, LOST]),
        name: name.to_owned(),
        ..echo(Transport::Ws, 64, 1, is_quick)
    }
}

fn broadcast(members: u32, burst: u32, is_quick: bool) -> Trial<Setting> {
    let form = if burst == 1 { "single".to_owned() } else { format!("burst{burst}") };
    let name = format!("edge/broadcast/ws/{members}/{form}");

    let rounds = match (members, burst, is_quick) {
        (1_000, 1, false) => 300,
        (1_000, 1, true) => 30,
        (1_000, _, false) => 5,
        (_, 1, false) => 20,
        (1_000, _, true) | (_, 1, true) => 3,
        _ => 1,
    };
    let silence_ms = if is_quick { 500 } else { 1000 };
    let plan = format!("--rounds {rounds} --silence-ms {silence_ms}");

    Trial {
        setting: Transport::Ws.into(),
        sides: vec![Side::Ours, Side::Bun, Side::Nano, Side::NodeWs],
        load: words(&format!("broadcast --members {members} --burst {burst} {plan}")),
        figures: figures(&name, &[COST, RATE, P50, LOST]),
        name,
        runs: 3,
        limit: Duration::from_secs(90),
    }
}

fn churn(transport: Transport, is_quick: bool) -> Trial<Setting> {
    let name = format!("edge/churn/{}", transport.name());
    let (connections, rounds) = if is_quick { (5_000, 3) } else { (10_000, 10) };

    let mut figures = figures(&name, &[COST, RATE]);
    figures.push(Figure {
        name: name.clone(),
        metric: "bytes_per_conn",
        field: "bytes_per_closed",
        unit: "B",
    });

    Trial {
        setting: transport.into(),
        sides: sides_with_bare(transport),
        load: words(&format!("churn --connections {connections} --rounds {rounds}")),
        figures,
        name,
        runs: 3,
        limit: Duration::from_secs(120),
    }
}

/// These sides, and Bun if it has the features.
fn with_bun(sides: &[Side], features: &[Feature]) -> Vec<Side> {
    let mut sides = sides.to_vec();
    if !features.contains(&Feature::Resume) {
        sides.push(Side::Bun);
    }
    sides
}

/// The sides for a transport: the package ws has only WebSocket.
fn sides_with_bare(transport: Transport) -> Vec<Side> {
    match transport {
        Transport::Ws => vec![Side::Ours, Side::Bun, Side::Nano, Side::NodeWs, Side::Bare],
        Transport::Tcp => vec![Side::Ours, Side::Bun, Side::Nano, Side::Bare],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_promised_name_is_measured() {
        let names: Vec<String> =
            edge(false).into_iter().flat_map(|trial| trial.figures).map(|f| f.name).collect();
        for name in [
            "edge/idle/ws/1000/fresh",
            "edge/idle/tcp/10000/after16k",
            "edge/echo/ws/1",
            "edge/echo/tcp/1000",
            "edge/echo/ws/64/depth16",
            "edge/tail/tcp/64/depth16",
            "edge/serial/ws/64",
            "edge/room/ws/64",
            "edge/resume/echo/ws/64",
            "edge/resume/broadcast/ws/1000",
            "edge/tls/echo/ws/64",
            "edge/tls/broadcast/ws/1000",
            "edge/member/idle/plain",
            "edge/member/idle/resume+tls",
            "edge/member/playing/resume",
            "edge/http/ws/64",
            "edge/hang/ws/64",
            "edge/broadcast/ws/1000/single",
            "edge/broadcast/ws/10000/burst64",
            "edge/churn/tcp",
        ] {
            assert!(names.iter().any(|known| known == name), "{name}");
        }
    }

    #[test]
    fn quick_measures_the_same_names() {
        let names = |is_quick| edge(is_quick).into_iter().map(|trial| trial.name).collect::<Vec<_>>();
        assert_eq!(names(true), names(false));
    }
}
