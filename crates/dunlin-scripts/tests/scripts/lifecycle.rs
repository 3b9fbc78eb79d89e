//! Moves, crashes, new versions and reloads.

use dunlin::{App, FaultKind, InputBatch, LocalClient, TestCluster};
use dunlin_scripts::Reload;
use serde_json::{Value, json};

use crate::rig::{Log, Project, Store, app, ask, game, gate, join, on_node, pass, pushed, until, user};

/// Starts the node `old` and a gate, through which Ann joins the room `a`.
pub(crate) async fn cluster_with(app: App) -> (TestCluster, LocalClient) {
    let mut cluster = TestCluster::new();
    cluster.start("old", app).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let ann = cluster.node("gate").connect_with(user("ann")).await.unwrap();
    ann.request::<Value>("Game.join", "a").await.unwrap();
    (cluster, ann)
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_value_survives_a_move_and_text_from_clients_stays_data() {
    let members = "sync = { sent: () => this.state.sent };
        messages = {
            fill: (_, text) => {
                const sent = JSON.parse(text);
                const shared = { z: NaN, a: [-0, -Infinity, undefined, 0.1 + 0.2] };
                let deep = [];
                for (let level = 1; level < 200; level++) deep = [deep];
                this.state = { map: new Map([[shared, new Set([shared])]]), shared, sent, deep, copy: {},
                    bare: Object.create(null), cut: '😀'.slice(0, 1) };
                for (const key in sent) this.state.copy[key] = sent[key];
                shared.root = this.state;
            },
            check: () => {
                const { map, shared, bare, cut, copy } = this.state;
                return [copy, Object.keys(shared).join(), map.get(shared).has(shared),
                    shared.root === this.state,
                    [-0, -Infinity, undefined, 0.1 + 0.2].every((n, at) => Object.is(n, shared.a[at])),
                    Number.isNaN(shared.z) && !bare.toString && cut === '\\ud83d'
                        && !copy.admin && !{}.admin];
            },
        }";
    let flag = on_node().then(|| "--disable-proto=delete".to_owned());
    let scripts = Project::new(&game(members)).load_with(|options| options.node.extend(flag)).unwrap();
    let (mut cluster, ann) = cluster_with(scripts.mount(gate())).await;
    let sent =
        json!({ "__proto__": { "admin": true }, "$": "Ref", "v": 0, "toJSON": { "$": "Map" }, "\0": "\0" });
    ask(&ann, "fill", sent.to_string()).await;
    cluster.start("new", scripts.mount(gate())).await.unwrap();
    cluster.stop("old").await;
    assert_eq!(ask(&ann, "check", ()).await, json!([sent, "z,a,root", true, true, true, true]));
    assert_eq!(until(&mut ann.sync("Game.join", "a"), |_| true).await["sent"], sent);
}

#[tokio::test(start_paused = true)]
async fn a_deployment_migrates_the_state_and_keeps_inputs_and_timers() {
    let common = "sync = { all: () => this.state }; onCreate() { this.setTimer('ring', 20_000, 'late') }
        timers = { ring: (data) => this.broadcast('onRing', data) };";
    let old = app(&format!("{common} state = {{ x: 0 }}; onInput(_, dx) {{ this.state.x += dx }}"));
    let new = app(&format!(
        "{common} static options = {{ version: 3 }};
        static migrate({{ x }}, from) {{ return {{ at: x, from }} }}
        state = {{ at: 0, added: 5 }}; onInput(_, dx) {{ this.state.at += dx }}"
    ));
    let (mut cluster, ann) = cluster_with(old).await;
    let mut view = ann.sync("Game.join", "a");
    cluster.start("new", new).await.unwrap();
    ask(&ann, "inputs", InputBatch::new(1, vec![1; 100])).await;
    until(&mut view, |view| view["all"]["x"].as_u64() > Some(5)).await;
    cluster.stop("old").await;
    let last = until(&mut view, |view| view["inputs"]["applied"] == 100).await;
    assert_eq!(last["all"], json!({ "at": 100, "from": 1, "added": 5 }));
    assert_eq!(pushed(&ann, "onRing").await, "late");
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_a_match_continues_and_its_turn_starts_over() {
    let members = "state = { created: 0, ran: [] };
        sync = { all: () => this.state, turn: () => this.dueTime('note:turn'),
            away: () => this.clients.filter((c) => !c.isConnected).map((c) => c.userId) };
        timers = { note: (data) => this.state.ran.push(data) };
        onCreate() {
            this.state.created++;
            this.setTurnDeadline('note:turn', 10_000, 'turn');
            this.setDeadline('note', 12_000, 'deadline');
        }";
    let store = Store::default();
    let (mut cluster, ann) = cluster_with(app(members).room_store(store.clone())).await;
    let (mut view, bob) =
        (ann.sync("Game.join", "a"), cluster.node("old").connect_with(user("bob")).await.unwrap());
    ask(&bob, "join", "a").await;
    cluster.start("new", app(members).room_store(store)).await.unwrap();
    pass(3).await;
    cluster.kill("old");
    let waiting = until(&mut view, |view| view["all"]["ran"] != json!([])).await;
    assert_eq!(
        waiting,
        json!({ "all": { "created": 1, "ran": ["deadline"] }, "turn": null, "away": ["bob"] })
    );
    let bob = cluster.node("new").connect_with(user("bob")).await.unwrap();
    ask(&bob, "join", "a").await;
    until(&mut view, |view| view["turn"].is_number() && view["away"] == json!([])).await;
    until(&mut view, |view| view["all"]["ran"] == json!(["deadline", "turn"])).await;
}

#[tokio::test(start_paused = true)]
async fn a_release_that_cannot_read_a_room_halts_its_rollout() {
    let releases = [
        ("timers = { renamed() {} }", "lacks `timers.ring`"),
        ("static options = { version: 2 }; static migrate(state) { return state }", "Game.timer:ring"),
        (
            "static options = { version: 2 }; static migrate(state) { return state.a.b }",
            "rooms.ts:2: TypeError",
        ),
    ];
    for (members, wanted) in releases {
        let (log, _guard) = Log::capture();
        let old = app("timers = { ring() {} }; onCreate() { this.setTimer('ring', 1e6) }");
        let (mut cluster, _ann) = cluster_with(old).await;
        cluster.start("new", app(members)).await.unwrap();
        pass(3).await;
        assert_eq!(cluster.node("new").faults()[0].kind(), FaultKind::RoomVersion);
        log.assert_has(wanted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_scripted_room_keeps_its_values_and_its_turn() {
    let source = "import { Room } from 'dunlin'; export class Cards extends Room {
        static options = { saveEvery: 300, rejoin: 20_000 };
        timers = { turn: (data) => { this.state.due = data } };
        sync = { due: () => this.state.due };
        onJoin({ userId }) {
            const { hands, pile, top, low, bare, price, gone } = this.state;
            return [hands.get(userId), hands.get(userId).size, pile, top === pile[0], String(low),
                Object.getPrototypeOf(bare), price, typeof gone];
        }
    }";
    // A real server saved these bytes. Never regenerate them.
    let store = Store::default();
    store.0.lock().insert("a".to_owned(), Some(include_str!("stored-room.json").into()));
    let app = Project::new(source).load(false).unwrap().mount(gate()).room_store(store);
    let ann = app.connect_with(user("42492da06234ad0a")).await.unwrap();
    assert_eq!(
        ann.request::<Value>("Cards.join", "a").await.unwrap(),
        json!([[2, 3, 4, 5], 4, [{ "card": 1 }], true, "Infinity", null, { "$": 3 }, "undefined"])
    );
    let bob = app.connect_with(user("efbe42620ff99f59")).await.unwrap();
    until(&mut bob.sync("Cards.join", "a"), |view| view["due"] == json!({ "n": 1 })).await;
}

#[tokio::test(start_paused = true)]
async fn a_stored_room_from_a_newer_version_stays_intact() {
    let (store, counter) = (Store::default(), "state = { n: 0 }; onJoin() { return ++this.state.n }");
    for (version, wanted) in [(2, 1), (1, 503), (2, 2)] {
        let options = format!("static options = {{ saveEvery: 1000, idle: 1, version: {version} }}");
        let app = app(&format!("{options}; static migrate() {{}} {counter}")).room_store(store.clone());
        let ann = app.connect().await.unwrap();
        assert_eq!(ask(&ann, "join", "a").await, wanted);
        ann.close().await;
        pass(3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_edit_reaches_a_quiet_room_and_a_broken_one_changes_nothing() {
    let source = |more: &str| {
        let members = "state = { n: 0 }; sync = { n: () => this.state.n * factor };
            static onAuth() { return factor } onJoin(c, _, auth) { this.state.n = 1; return auth }";
        format!("import {{ factor }} from './factor.js'; {}", game(&format!("{members} {more}")))
    };
    let project = Project::new(&source(""));
    project.write("factor.js", "export const factor = 1");
    let scripts = project.load(true).unwrap();
    let app = scripts.mount(gate());
    let ann = app.connect().await.unwrap();
    let mut view = ann.sync("Game.join", "a");
    until(&mut view, |view| view["n"] == 1).await;
    assert_eq!(scripts.reload().unwrap(), Reload::Unchanged);

    project.write("factor.js", "export { factor } from './new.js'");
    assert!(scripts.reload().unwrap_err().to_string().starts_with("factor.js:1:"));
    assert!(scripts.files().iter().any(|path| path.ends_with("game/new.js")));
    assert_eq!(ask(&ann, "join", "a").await, 1);

    project.write("new.js", "export const factor = 5");
    assert_eq!(scripts.reload().unwrap(), Reload::Applied);
    until(&mut view, |view| view["n"] == 5).await;
    assert_eq!(ask(&join(&app, "bob", "b").await, "join", "b").await, 5);

    project.write("rooms.ts", &source("messages = { added() {} }"));
    assert_eq!(scripts.reload().unwrap(), Reload::NeedsRestart);
}
