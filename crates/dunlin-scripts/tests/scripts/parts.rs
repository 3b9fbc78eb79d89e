//! Parts with a version or a precision, and the edits that rooms on Node send instead of whole parts.

use dunlin::{LocalClient, Synced};
use serde_json::{Value, json};

use crate::rig::{Log, Project, ask, game, gate, join, pass, until};

fn app(members: &str) -> dunlin::App {
    let source = format!("import {{ synced }} from 'dunlin'; {}", game(members));
    Project::new(&source).load(false).unwrap().mount(gate())
}

async fn member(app: &dunlin::App, name: &str) -> (LocalClient, Synced<Value>) {
    let client = join(app, name, "a").await;
    let view = client.sync("Game.join", "a");
    (client, view)
}

#[tokio::test(start_paused = true)]
async fn a_part_with_a_version_runs_only_when_that_changes() {
    let app = app("state = { n: 0, edits: 0, seen: { ann: 0, bob: 0 }, runs: [] };
        run(name) { this.state.runs.push(name); return this.state.n }
        sync = { n: () => this.state.n, map: synced(() => this.run('map'), { version: () => this.state.edits }) };
        syncPrivate = { own: synced((c) => this.run(c.userId), { version: (c) => this.state.seen[c.userId] }) };
        messages = { add: () => ++this.state.n, edit: () => ++this.state.edits, runs: () => this.state.runs.splice(0),
            see: (c) => ++this.state.seen[c.userId] }");
    let (ann, mut anns) = member(&app, "ann").await;
    let (_bob, mut bobs) = member(&app, "bob").await;
    pass(1).await;
    ask(&ann, "runs", ()).await;

    ask(&ann, "add", ()).await;
    assert_eq!(until(&mut anns, |view| view["n"] == 1).await, json!({ "n": 1, "map": 0, "own": 0 }));
    assert_eq!(ask(&ann, "runs", ()).await, json!([]));

    ask(&ann, "see", ()).await;
    until(&mut anns, |view| view["own"] == 1).await;
    ask(&ann, "edit", ()).await;
    assert_eq!(until(&mut bobs, |view| view["map"] == 1).await["own"], 0);
    assert_eq!(ask(&ann, "runs", ()).await, json!(["ann", "map"]));
}

#[tokio::test(start_paused = true)]
async fn an_audit_sends_and_logs_an_edit_without_a_new_version() {
    let (log, _guard) = Log::capture();
    let app = app("state = { n: 0 }; messages = { add: () => ++this.state.n };
        sync = { map: synced(() => this.state.n, { version: () => 1 }), rock: synced(() => [1], { version: () => 1 }) };
        syncPrivate = { own: synced(() => [this.state.n], { version: () => 1 }) }");
    let (ann, mut anns) = member(&app, "ann").await;
    until(&mut anns, |view| view["map"] == 0).await;

    ask(&ann, "add", ()).await;
    assert_eq!(until(&mut anns, |view| view["map"] == 1).await["own"], json!([1]));

    pass(1).await;
    log.assert_has("an edit of the part `map` reached the members late");
    log.assert_has("an edit of the part `own` reached the members late");
    assert!(!log.has("`rock`"));
}

#[tokio::test(start_paused = true)]
async fn a_version_that_could_freeze_its_part_fails_it() {
    let (log, _guard) = Log::capture();
    let app = app("sync = { a: synced(() => 1, { version: () => this.state.typo }), good: () => 1,
        b: synced(() => 1, { version: () => this.state }) }");
    let (_ann, mut anns) = member(&app, "ann").await;

    assert_eq!(until(&mut anns, |view| view["good"] == 1).await["$failed"], json!(["a", "b"]));
    // One failing part hides no other.
    for found in ["undefined", "an object"] {
        log.assert_has(&format!(
            "the `version` of `synced` returned {found}, instead of a number or a string"
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn a_part_that_cannot_be_encoded_leaves_the_versions_of_the_others() {
    let app = app("state = { n: 0 }; messages = { add: () => ++this.state.n };
        sync = { n: () => this.state.n, bad: () => new Map([[null, 1]]),
            map: synced(() => this.state.n, { version: () => 1 }) }");
    let (ann, mut anns) = member(&app, "ann").await;
    until(&mut anns, |view| view["map"] == 0).await;

    ask(&ann, "add", ()).await;
    assert_eq!(until(&mut anns, |view| view["n"] == 1).await["map"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_map_fails_its_part_while_two_keys_look_alike() {
    let (log, _guard) = Log::capture();
    let app = app("state = { seats: new Map([[1, 'ann']]) }; sync = { seats: () => this.state.seats };
        messages = { fill: (_, pairs) => { this.state.seats = new Map(pairs) } }");
    let (ann, mut anns) = member(&app, "ann").await;
    until(&mut anns, |view| view["seats"] == json!({ "1": "ann" })).await;

    ask(&ann, "fill", json!([["1", "bob"]])).await;
    until(&mut anns, |view| view["seats"] == json!({ "1": "bob" })).await;

    ask(&ann, "fill", json!([[1, "cy"], ["1", "di"]])).await;
    let view = until(&mut anns, |view| view["$failed"] == json!(["seats"])).await;
    assert_eq!(view["seats"], json!({ "1": "bob" }));
    log.assert_has("two keys are both `1` as text");

    ask(&ann, "fill", json!([[1, "cy"], ["2", "di"]])).await;
    until(&mut anns, |view| view["seats"] == json!({ "1": "cy", "2": "di" })).await;
}

#[tokio::test(start_paused = true)]
async fn a_precision_rounds_fractions_and_keeps_integers_and_keys() {
    let app = app("state = { x: 1 / 3 };
        all() { return [this.state.x, -0.126, 1.999, 2 ** 40 + 1, 1e9 + 0.123, new Map([[0.123, 0.123]])] }
        sync = { exact: () => this.state.x, short: synced(() => this.all(), { precision: 'float32' }),
            stepped: synced(() => this.all(), { precision: 0.01 }) };
        messages = { move: () => { this.state.x = 2 / 3 } }");
    let (ann, mut anns) = member(&app, "ann").await;
    let large = (1_u64 << 40) + 1;

    let view = until(&mut anns, |_| true).await;
    assert_eq!(view["short"], json!([0.333_333_34, -0.126, 1.999, large, 1e9, { "0.123": 0.123 }]));
    assert_eq!(view["stepped"], json!([0.33, -0.13, 2, large, 1_000_000_000.12, { "0.123": 0.12 }]));

    ask(&ann, "move", ()).await;
    let view = until(&mut anns, |view| view["exact"] == 2.0 / 3.0).await;
    assert_eq!([&view["short"][0], &view["stepped"][0]], [0.666_666_7, 0.67]);
}

const SPIES: &str = "import { Room } from 'dunlin';
    class Spy { name = 'ann'; private cover = 'secret' }
    class Agent extends Spy { get title() { return 'agent' } toJSON() { return { title: this.title } } }
    class Hand extends Array { toJSON() { return this.length } }
    class Pouch extends Map { toJSON() { return this.size } }
    const values = {
        shown: () => [new Agent(), Hand.of('secret'), new Pouch([[1, 'secret']]),
            { cover: 'secret', toJSON: () => new Agent() }],
        bare: () => new Spy(),
        nested: () => ({ all: new Map([[1, new Set([[new Spy()]])]]) }),
        returned: () => Object.assign(new Spy(), { toJSON: () => new Spy() }),
        itself: () => Object.setPrototypeOf(new Spy(), { toJSON() { return this } }),
    };
    export class Game extends Room {
        sync = { ...values };
        messages = { respond: (_, name) => values[name](), info: (_, name) => this.setInfo(values[name]()),
            broadcast: (_, name) => this.broadcast('spy', values[name]()),
            send: (client, name) => client.send('spy', values[name]()) };
    }";

#[tokio::test(start_paused = true)]
async fn clients_see_nothing_of_an_instance_but_its_to_json() {
    let (log, _guard) = Log::capture();
    let app = Project::new(SPIES).load(false).unwrap().mount(gate());
    let (ann, mut anns) = member(&app, "ann").await;
    let shown = json!([{ "title": "agent" }, 1, 1, { "title": "agent" }]);

    let view = until(&mut anns, |view| !view["shown"].is_null()).await;
    assert_eq!(view["shown"], shown);
    assert_eq!(ask(&ann, "respond", "shown").await, shown);
    for name in ["bare", "nested", "returned", "itself"] {
        assert!(view[name].is_null(), "{view}");
        for method in ["respond", "broadcast", "send", "info"] {
            assert_eq!(ask(&ann, method, name).await, 500, "{method} {name}");
        }
    }
    log.assert_has("an instance of Spy can't be synchronized: give its class a `toJSON` method");
    log.assert_has("cannot send `result`, which is an instance of Spy: give its class a `toJSON` method");
}

#[tokio::test(start_paused = true)]
async fn the_error_for_sending_a_client_names_its_user_id() {
    let (log, _guard) = Log::capture();
    let rooms = "import { Room } from 'dunlin';
        export class Game extends Room {
            sync = { count: () => 1, clients: () => this.clients };
            messages = { who: () => this.clients };
        }";
    let app = Project::new(rooms).load(false).unwrap().mount(gate());
    let (ann, mut anns) = member(&app, "ann").await;

    until(&mut anns, |view| view["count"] == 1).await;
    assert_eq!(ask(&ann, "who", "").await, 500);
    log.assert_has("an instance of Client can't be synchronized: send its `userId`");
    log.assert_has("which is an instance of Client: send its `userId`");
}

#[test]
fn wrong_options_are_rejected_at_startup() {
    let cases = [
        ("{ step: 0.1 }", "`synced` has no option `step`: it has `version`, `precision`"),
        ("{ version: 1 }", "the `version` of `synced` must be a function"),
        ("{ precision: 2 }", "must be \"float32\", or a step from 1e-9 to 1"),
    ];
    for (options, wanted) in cases {
        let members = format!("sync = {{ n: synced(() => 1, {options}) }}");
        let source = format!("import {{ synced }} from 'dunlin'; {}", game(&members));
        let error = Project::new(&source).load(false).err().unwrap().to_string();
        assert!(error.contains(wanted), "{error}");
    }
}

/// Plays a room whose handler returns what each member has to see.
async fn assert_members_follow_random_changes(source: &str, seed: u32, has_tick: bool) {
    let project = Project::new(source);
    let scripts = project.load_with(|options| {
        options.env.insert("SEED".into(), seed.to_string());
        options.env.insert("HAS_TICK".into(), has_tick.to_string());
    });
    let app = scripts.unwrap().mount(gate());
    let (ann, mut anns) = member(&app, "ann").await;
    let mut guest = member(&app, "bob").await;

    for step in 1..=150 {
        if step % 40 == 0 {
            guest = member(&app, "bob").await;
        }

        let expected = ask(&ann, "step", ()).await;
        // A step can break a part, which must be right again once the part is retried.
        let Some(expected) = expected.as_str() else {
            pass(1).await;
            continue;
        };
        let expected: Value = serde_json::from_str(expected).unwrap();
        for (name, view) in [("ann", &mut anns), ("bob", &mut guest.1)] {
            let view = until(view, |view| view["step"] == step && view["$failed"][0].is_null()).await;
            assert_eq!(view["world"], expected["world"], "seed {seed}, step {step}");
            assert_eq!(view["own"], expected[name], "seed {seed}, step {step}");
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn members_see_what_a_full_encoding_would_give_after_random_changes() {
    for seed in 1..=4 {
        assert_members_follow_random_changes(include_str!("random-world.test.js"), seed, seed % 2 == 0).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn members_see_what_a_full_encoding_would_give_after_long_lists_are_rearranged() {
    for seed in 1..=2 {
        assert_members_follow_random_changes(include_str!("random-lists.test.js"), seed, seed % 2 == 0).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn an_edit_that_exceeds_a_limit_is_replaced_by_the_whole_part() {
    // The edit wraps the new value in a list, which is one level too many.
    let app = app("state = { depth: 0 }; messages = { grow: () => { this.state.depth = 63 } };
        nest(depth) { return depth === 0 ? 0 : [this.nest(depth - 1)] }
        sync = { depth: () => this.state.depth, deep: () => [this.nest(this.state.depth)] }");
    let (ann, mut anns) = member(&app, "ann").await;
    until(&mut anns, |view| view["deep"] == json!([0])).await;

    ask(&ann, "grow", ()).await;
    let view = until(&mut anns, |view| view["depth"] == 63).await;
    assert_eq!(view["deep"], (0..64).fold(json!(0), |inner, _| json!([inner])));
}
