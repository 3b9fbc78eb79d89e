//! QuickJS's own limits, globals and messages. These tests never run on Node.

use std::io::Write as _;

use dunlin::App;
use dunlin_client::Client;
use dunlin_scripts::{Reload, ScriptError, ScriptOptions, Scripts, Stripper};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::lifecycle::cluster_with;
use crate::rig::{Log, Project, ask, game, gate, join, pass};

const USE_NODE: &str = "set `scripts.node`";

fn load(project: &Project) -> Result<Scripts, ScriptError> {
    Scripts::load(project.0.path().join("game/rooms.ts"), ScriptOptions::default())
}

fn app(members: &str) -> App {
    load(&Project::new(&game(members))).unwrap().mount(gate())
}

#[tokio::test]
async fn five_thousand_nested_calls_fit_on_every_thread() {
    let members = "static dive(n) { let depth = 0; if (n) [0].forEach(() => depth = Game.dive(n - 1) + 1); return depth }
        static onAuth() { return Game.dive(5000) }
        state = { depth: Game.dive(5000) };
        onJoin(_, key, auth) { try { Game.dive(-1) } catch (error) { return [auth, this.state.depth, error.name] } }";
    let wanted = json!([5000, 5000, "RangeError"]);

    let in_process = app(members);
    assert_eq!(ask(&in_process.connect().await.unwrap(), "join", "a").await, wanted);

    let node = app(members).listen("127.0.0.1:0").start().await.unwrap();
    let client = Client::connect(&format!("ws://{}/", node.addrs()[0])).await.unwrap();
    assert_eq!(client.request::<_, Value>("Game.join", "a").await.unwrap(), wanted);
    node.stop().await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_room_without_ticks_can_think_for_two_seconds() {
    let (log, _guard) = Log::capture();
    let app = app("messages = { loop: () => { for (;;); } }");
    let ann = join(&app, "ann", "a").await;

    let began = std::time::Instant::now();
    assert_eq!(ask(&ann, "loop", ()).await, 500);
    assert!(began.elapsed().as_secs() >= 2);
    log.assert_has("more than 2000 ms");
}

#[tokio::test(start_paused = true)]
async fn a_joining_node_checks_all_samples_in_one_runtime() {
    let (mut cluster, ann) = cluster_with(app("onCreate(key) { this.state.key = key }")).await;
    for key in ["b", "c", "d"] {
        ask(&ann, "join", key).await;
    }
    let new = app("static options = { version: 2 }; static migrated = 0; onJoin() { return Game.migrated }
        static migrate(state) { console.log(`migration ${++Game.migrated}`); return state }");

    let (log, _guard) = Log::capture();
    cluster.start("new", new).await.unwrap();
    log.assert_has("checking that this release can read the cluster's rooms");
    log.assert_has("migration 4");

    cluster.stop("old").await;
    assert_eq!(ask(&ann, "join", "d").await, 1, "a running room has a runtime of its own");
}

/// Whether xorshift64*, which QuickJS has built in, can return `second` after `first`.
fn follows_by_xorshift(first: f64, second: f64) -> bool {
    const MULTIPLIER: u64 = 0x2545_F491_4F6C_DD1D;
    const INVERSE: u64 = 0x5907_1D96_D81E_CD35;
    assert_eq!(MULTIPLIER.wrapping_mul(INVERSE), 1);

    // A result shows all but the lowest 12 bits.
    let shown = |number: f64| (number * 2_f64.powi(52)) as u64;
    (0..1 << 12).any(|hidden| {
        let mut state = (shown(first) << 12 | hidden).wrapping_mul(INVERSE);
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        state.wrapping_mul(MULTIPLIER) >> 12 == shown(second)
    })
}

#[tokio::test(start_paused = true)]
async fn one_random_number_does_not_reveal_the_next() {
    let plain = rquickjs::Context::full(&rquickjs::Runtime::new().unwrap()).unwrap();
    let built_in: Vec<f64> = plain.with(|ctx| ctx.eval("[Math.random(), Math.random()]").unwrap());
    assert!(follows_by_xorshift(built_in[0], built_in[1]), "the check is outdated");

    let app = app("onJoin() { return Array.from({ length: 1000 }, Math.random) }");
    let mut numbers: Vec<f64> = app.connect().await.unwrap().request("Game.join", "a").await.unwrap();
    assert!(!follows_by_xorshift(numbers[0], numbers[1]));

    numbers.sort_by(f64::total_cmp);
    numbers.dedup();
    assert_eq!(numbers.len(), 1000);
    assert!((0.0..0.05).contains(&numbers[0]) && (0.95..1.0).contains(&numbers[999]));
}

/// Responds to one request with a compressed text, and returns the request's head and its connection.
async fn serve_gzip(listener: &TcpListener, text: &str) -> (String, TcpStream) {
    let mut socket = listener.accept().await.unwrap().0;
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        request.push(socket.read_u8().await.unwrap().into());
    }

    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    let body = encoder.finish().unwrap();
    let head = format!("HTTP/1.1 200 OK\r\ncontent-encoding: gzip\r\ncontent-length: {}\r\n\r\n", body.len());
    socket.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
    (request, socket)
}

#[tokio::test]
async fn fetch_takes_what_the_standard_takes_and_keeps_no_stale_connection() {
    let app = app("messages = { get: (_, url) =>
        fetch(url, { headers: { 'X-Level': 7, 'X-Name': 'Zoë' }, body: null })
            .then((reply) => reply.json(), String) }");
    let ann = join(&app, "ann", "a").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!(" http://{}/a b/%2F?name=Zoë Lee#top\n", listener.local_addr().unwrap());

    let (response, (request, _open)) =
        tokio::join!(ask(&ann, "get", &url), serve_gzip(&listener, "\u{feff}[7]"));
    assert_eq!(response, json!([7]));
    assert!(request.starts_with("GET /a%20b/%2F?name=Zo%C3%AB%20Lee HTTP/1.1"), "{request}");
    let name: String = "x-name: Zoë".bytes().map(char::from).collect();
    assert!(request.contains(&name), "{request}");
    assert!(request.contains("x-level: 7") && request.contains("user-agent: dunlin/"), "{request}");

    tokio::time::pause();
    pass(2).await;
    tokio::time::resume();

    // Only a new connection receives this response.
    tokio::spawn(async move { serve_gzip(&listener, &" ".repeat(2 << 20)).await });
    let error = ask(&ann, "get", &url).await.to_string();
    assert!(error.contains("the decompressed body is longer"), "{error}");
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_script_that_needs_node_is_told_so_when_it_loads() {
    let errors = [
        "import 'zod'",
        "import './rules'",
        "import './rules.js'",
        "import '../outside.ts'",
        "import cards from './cards.json' with { type: 'json' }; cards",
        "new TextEncoder()",
        "export class Other extends Room { state = { at: new Date() } }",
        "export class Other extends Room { state = { ann: new (class Player {})() } }",
    ];
    for line in errors {
        let project = Project::new(&format!("{}\n{line}", game("")));
        for name in ["rules.ts", "../outside.ts", "cards.json"] {
            project.write(name, "[]");
        }
        let error = load(&project).unwrap_err().to_string();
        assert!(error.starts_with("rooms.ts:4: ") && error.contains(USE_NODE), "{error}");
    }
}

#[test]
fn what_would_fail_silently_gives_a_warning_unless_it_has_a_polyfill() {
    let source = game(
        "isUrl(text) { try { return !!new URL(text) } catch { return false } }
        day() { return new Date().toLocaleDateString('en', { timeZone: 'Asia/Tokyo' }) }
        static readonly known = {};
        static { globalThis.crypto = {} } id() { return crypto.randomUUID() + (1).toLocaleString() }",
    );
    let warnings = load(&Project::new(&source)).unwrap().warnings();

    assert_eq!(warnings.len(), 3, "{warnings:?}");
    for (warning, line) in warnings.iter().zip(2..) {
        assert!(
            warning.starts_with(&format!("rooms.ts:{line}: ")) && warning.contains(USE_NODE),
            "{warning}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_global_points_to_node_but_a_typo_does_not() {
    let source = game(
        "messages = { call: (_, name) => eval(name), stray: (_, name) => { (async () => eval(name))() } }",
    );
    let scripts = load(&Project::new(&source)).unwrap();

    for method in ["call", "stray"] {
        for name in ["crypto", "URL", "TextEncoder", "structuredClone", "typo"] {
            let (log, _guard) = Log::capture();
            let app = scripts.mount(gate());
            ask(&join(&app, "ann", "a").await, method, name).await;
            log.assert_has(&format!("{name} is not defined"));
            assert_eq!(log.count(USE_NODE), usize::from(name != "typo"), "{method} {name}");
        }
    }
}

#[test]
fn a_changed_tsconfig_compiles_the_script_again() {
    let project = Project::new(&format!("class Card {{ suit?: string }}\n{}", game("")));
    let scripts = project.load(true).unwrap();
    assert_eq!(scripts.reload().unwrap(), Reload::Unchanged);

    project.write("tsconfig.json", r#"{ "compilerOptions": { "useDefineForClassFields": false } }"#);
    for expected in [Reload::Applied, Reload::Unchanged] {
        assert_eq!(scripts.reload().unwrap(), expected);
        assert!(scripts.files().iter().any(|path| path.ends_with("tsconfig.json")));
    }
}

/// Starts a node with two room threads, and a client in each of `rooms` rooms that can hold their thread.
async fn stalling_rooms(rooms: usize) -> (dunlin::Node, Vec<Client>) {
    let app = app("static stall(ms) { const from = Date.now(); while (Date.now() < from + ms); return from }
        static onAuth(_, { ms }) { return ms ? Game.stall(ms) : true }
        onJoin(_, options, auth) { return auth }
        state = { ticks: [] };
        timers = { tick: () => { this.state.ticks.push(Date.now()); this.setTimer('tick', 50) } };
        onCreate() { this.setTimer('tick', 50) }
        messages = { stall: (_, { ms }) => Game.stall(ms), ticks: () => this.state.ticks }");
    let node = app.configure(|gate| gate.room_threads = 2).listen("127.0.0.1:0").start().await.unwrap();

    let mut clients = Vec::new();
    for key in 0..rooms {
        let client = Client::connect(&format!("ws://{}/", node.addrs()[0])).await.unwrap();
        client.request::<_, Value>("Game.join", &key.to_string()).await.unwrap();
        clients.push(client);
    }
    (node, clients)
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_script_that_holds_its_thread_stops_no_other_room() {
    let (node, clients) = stalling_rooms(2).await;

    let from: u64 = clients[0].request("Game.stall", &json!({ "ms": 1800 })).await.unwrap();
    let ticks: Vec<u64> = clients[1].request("Game.ticks", &()).await.unwrap();
    assert!(ticks.iter().filter(|tick| (from..from + 1800).contains(tick)).count() >= 5, "{from} {ticks:?}");
    node.stop().await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn no_more_scripts_run_at_a_time_than_there_are_room_threads() {
    let (node, clients) = stalling_rooms(8).await;
    let payload = json!({ "room": "0", "ms": 50 });

    for route in ["Game.stall", "Game.join"] {
        let calls = clients.iter().map(|client| client.request::<_, u64>(route, &payload));
        let mut starts = futures_util::future::try_join_all(calls).await.unwrap();
        starts.sort_unstable();
        assert!(starts.windows(3).all(|three| three[2] >= three[0] + 50), "{route}: {starts:?}");
    }
    node.stop().await;
}

#[test]
fn the_cost_of_a_room_includes_what_its_modules_allocate() {
    let cost = |members: &str| load(&Project::new(&game(members))).unwrap().room_cost().unwrap();
    let small = cost("");
    let large = cost("static table = new Uint8Array(4e6)");

    assert!((3_500_000..4_500_000).contains(&(large.memory - small.memory)), "{small:?}, {large:?}");
    assert!(!small.start_time.is_zero());
}

#[test]
fn a_stripper_keeps_a_result_until_its_source_or_settings_change() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.ts");
    let mut stripper = Stripper::default();
    let strip = |stripper: &mut Stripper, source| stripper.strip("a.ts", &path, source).unwrap();

    assert!(strip(&mut stripper, "class A { first?: 1 }").contains("first"));
    let source = "class A { second?: 1 }";
    assert!(strip(&mut stripper, source).contains("second"));

    stripper.stop();
    let settings = json!({ "compilerOptions": { "useDefineForClassFields": false } });
    std::fs::write(folder.path().join("tsconfig.json"), settings.to_string()).unwrap();
    assert!(strip(&mut stripper, source).contains("second"));

    stripper.refresh();
    assert!(!strip(&mut stripper, source).contains("second"));
}
