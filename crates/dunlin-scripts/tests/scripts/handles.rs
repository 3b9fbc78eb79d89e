//! `rooms`, `users` and `channels`: in a room on either engine, and outside rooms on Node.

mod grid;

use std::time::Duration;

use dunlin::{App, LocalClient, LocalEnd, Received, SubscribeOptions, SubscriptionEvent, TestCluster};
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_scripts::Reload;
use serde_json::{Value, json};

use crate::lifecycle::cluster_with;
use crate::node::failures::wait_until;
use crate::rig::{Project, Store, ask, cases, game, gate, join, pass, pushed, user};

/// `Game.inside` evaluates code in its room, and `Game.outside` in the module's own context. Both return an
/// error's status and reason, or its text.
const ROOMS: &str = "import { ApiError, channels, Room, rooms, users } from 'dunlin';
    const all = { channels, rooms, users };
    const asModule = globalThis.process?.getBuiltinModule('async_hooks').AsyncLocalStorage.snapshot();
    const evaluate = (code, self) =>
        new Function('{ channels, rooms, users }', 'Game', 'Desk', 'self', `return (async () => ${code})()`)
            (all, Game, Desk, self).catch((error) => error.status ? [error.status, error.reason] : `${error}`);
    export class Game extends Room {
        state = { sent: 0 };
        messages = {
            inside: (_, code) => evaluate(code, this),
            outside: (_, code) => asModule(() => evaluate(code)),
        };
    }
    export class Desk extends Room {
        static options = { publicList: true };
        state = { topic: '', notes: [] };
        messages = { who: (client) => client.isServer, notes: () => this.state.notes };
        serverMessages = {
            note: async (note) => { await rooms.call('Clock.nap', 20); return this.state.notes.push(note) },
            topic: () => this.state.topic,
            fail: () => { throw new ApiError(409, 'closed', 'desk_closed') },
            hang: () => rooms.call('Clock.nap', 9000),
        };
        onCreate({ topic = '', isListed }) { this.state.topic = topic; if (isListed) this.setInfo({ topic }) }
    }";

fn places() -> Vec<&'static str> {
    cases(&["inside"], &[], &["outside"])
}

fn serve(source: &str) -> App {
    let nap = |dunlin::Msg(ms): dunlin::Msg<u64>| async move {
        tokio::time::sleep(Duration::from_millis(ms)).await;
        Ok::<_, dunlin::Error>(())
    };
    let custom = || async { Err::<(), _>(dunlin::Error::new(1002, "sold out")) };

    let app = Project::new(source).load(false).unwrap().mount(gate());
    let app = app.channels("news", ChannelRules::anyone().history(10, Duration::from_secs(3600)));
    app.route("Clock.nap", nap).route("Shop.buy", custom)
}

async fn connect(cluster: &TestCluster, name: &str) -> LocalClient {
    cluster.node("gate").connect_with(user(name)).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_room_is_created_called_and_listed_as_the_server() {
    for place in places() {
        let app = serve(ROOMS);
        let ann = join(&app, "ann", "a").await;
        let created = "{ const desk = await rooms.create(Desk, { topic: 'cats' });
            return [await desk.call('topic'), await rooms.get('Desk', desk.key).call('who')] }";
        assert_eq!(ask(&ann, place, created).await, json!(["cats", true]));

        let opened =
            "{ for (const key of 'cabc') await rooms.open(Desk, key, { topic: key, isListed: true });
            return (await rooms.open(Desk, 'a', { topic: 'ignored' })).call('topic') }";
        assert_eq!(ask(&ann, place, opened).await, "a");

        pass(1).await;
        let page = json!([{ "key": "b", "clients": 0, "maxClients": 1000, "info": { "topic": "b" } }]);
        assert_eq!(ask(&ann, place, "rooms.list(Desk, { after: 'a', limit: 1 })").await, page);
        assert_eq!(ask(&ann, place, "(await rooms.list(Desk)).length").await, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_has_its_status_and_a_mistake_is_a_type_error() {
    let app = serve(ROOMS);
    let ann = join(&app, "ann", "a").await;
    let failures = [
        ("rooms.get(Desk, 'none').call('topic')", json!([404, "no_room"])),
        ("(await rooms.create(Desk)).call('fail')", json!([409, "desk_closed"])),
        ("channels.publish('chat:pond', 'onLine', 1)", json!([404, "no_namespace"])),
        ("rooms.call('Shop.buy').catch(({ code, status }) => [code, status])", json!([1002, 400])),
    ];
    let mistakes = [
        ("rooms.create(class Hidden {})", "TypeError: the class `Hidden` is no service"),
        ("rooms.list(Desk, { mode: 1 })", "TypeError: `rooms.list` has no option `mode`"),
        ("rooms.saved(Desk, { limit: 0 })", "RangeError: the `limit` of `rooms.saved`"),
        ("users.push(undefined, 'onTurn')", "TypeError: a user's ID must be a string"),
        ("users.push('ann', '$room.lost')", "TypeError: an event's name can't be empty or start with `$`"),
        ("channels.pass('news:all', '$erased')", "TypeError: an event's name can't be empty"),
        ("users.push('ann', 'onTurn', { n: NaN })", "TypeError: cannot send `data.n`"),
        ("rooms.call('Desk.create', rooms.get(Desk, 'a'))", "send its `key` instead"),
    ];

    for place in places() {
        for (code, wanted) in &failures {
            assert_eq!(ask(&ann, place, code).await, *wanted, "{place}: {code}");
        }
        for (code, wanted) in mistakes {
            let error = ask(&ann, place, code).await.to_string();
            assert!(error.contains(wanted), "{place}: {code}: {error}");
        }
    }
    let own = "rooms.get(Game, 'a').call('inside', '1')";
    assert_eq!(ask(&ann, "inside", own).await, json!([500, "own_room"]));
}

#[tokio::test(start_paused = true)]
async fn a_client_cannot_call_a_server_message_on_any_node() {
    let (cluster, far) = cluster_with(serve(ROOMS)).await;
    let near = cluster.connect("old").await.unwrap();

    for client in [&far, &near] {
        client.request::<Value>("Desk.join", json!({ "room": "d" })).await.unwrap();
        let error = client.request::<Value>("Desk.note", "forged").await.unwrap_err();
        assert!(matches!(error, dunlin::CallError::Server { code: 404, .. }), "{error}");
        client.notify("Desk.note", "forged").await.unwrap();
    }
    pass(1).await;
    assert_eq!(ask(&far, "inside", "rooms.get(Desk, 'd').call('note', 'real')").await, 1);
}

#[test]
fn a_name_in_both_tables_fails_at_startup() {
    let source = game("messages = { pay() {} }; serverMessages = { pay() {} }");
    let error = Project::new(&source).load(false).unwrap_err().to_string();
    assert!(error.contains("the message `pay` is in both `messages` and `serverMessages`"), "{error}");
}

#[test]
fn a_use_while_the_project_loads_says_why_it_fails() {
    let source = format!("import {{ users }} from 'dunlin'; await users.online('ann'); {}", game(""));
    let error = Project::new(&source).load(false).unwrap_err().to_string();
    assert!(error.contains("rooms.ts:1") && error.contains("the project is still loading"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_saved_room_is_listed_and_called_after_it_has_idled_out() {
    let source = ROOMS.replace("publicList: true", "saveEvery: 100, idle: 100");
    let app = serve(&source).room_store(Store::default());
    let ann = join(&app, "ann", "own").await;
    let open = "{ for (const key of 'zxy') await rooms.open(Desk, key, { topic: key, isListed: true }) }";
    ask(&ann, "inside", open).await;
    pass(5).await;

    for place in places() {
        assert_eq!(ask(&ann, place, "rooms.list(Desk)").await, json!([]));
        assert_eq!(ask(&ann, place, "rooms.saved(Desk, { after: 'x', limit: 1 })").await, json!(["y"]));
    }
    assert_eq!(ask(&ann, "inside", "rooms.get(Desk, 'z').call('topic')").await, "z");
}

#[tokio::test(start_paused = true)]
async fn a_user_on_another_node_is_pushed_to_and_kicked_in_order() {
    for place in places() {
        let (cluster, ann) = cluster_with(serve(ROOMS)).await;
        let bob = connect(&cluster, "bob").await;
        let online = "Promise.all([users.online('bob'), users.online('cid'), users.push('cid', 'onTurn')])";
        assert_eq!(ask(&ann, place, online).await, json!([true, false, 0]));

        let farewell = "{ for (let n = 0; n < 20; n++) users.push('bob', 'onTurn', new Map([['n', n]]));
            return users.kick('bob', 'banned') }";
        assert_eq!(ask(&ann, place, farewell).await, 1);
        for n in 0..20 {
            assert_eq!(pushed(&bob, "onTurn").await, json!({ "n": n }));
        }
        assert_eq!(bob.closed().await, LocalEnd::Kicked { reason: "banned".into() });

        let _cid = connect(&cluster, "cid").await;
        assert_eq!(ask(&ann, place, "users.recheck('cid')").await, json!({ "count": 1, "isDurable": true }));
    }
}

#[tokio::test(start_paused = true)]
async fn a_users_rooms_are_found_on_all_nodes_and_after_a_move() {
    let (mut cluster, ann) = cluster_with(serve(ROOMS)).await;
    cluster.start("new", serve(ROOMS)).await.unwrap();
    ann.request::<Value>("Desk.join", json!({ "room": "d" })).await.unwrap();
    ann.request::<Value>("Desk:lobby.watch", json!({ "room": "[false,{}]" })).await.unwrap();
    let desk = json!({ "service": "Desk", "key": "d", "isConnected": true });
    let own = json!({ "service": "Game", "key": "a", "isConnected": true });

    for has_moved in [false, true] {
        if has_moved {
            cluster.stop("old").await;
        }
        for place in places() {
            assert_eq!(ask(&ann, place, "users.rooms('ann')").await, json!([desk, own]));
            assert_eq!(ask(&ann, place, "users.rooms('ann', Desk)").await, json!([desk]));
            assert_eq!(ask(&ann, place, "users.rooms('bob')").await, json!([]));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_channel_gets_its_items_in_order_and_once() {
    for place in places() {
        let (cluster, ann) = cluster_with(serve(ROOMS)).await;
        let bob = connect(&cluster, "bob").await;
        let mut news = bob.channel("news:all", SubscribeOptions::new());
        news.ready().await.unwrap();

        let publish = "{ const publish = (n) => channels.publish('news:all', 'onNews', n, { id: `${n}` });
            const positions = await Promise.all([0, 1, 0, 2].map(publish));
            await channels.pass('news:all', 'onTyping', 3);
            return positions[0] === positions[2] }";
        assert_eq!(ask(&ann, place, publish).await, true);
        for n in 0..3 {
            let Received::Item(item) = news.next().await.unwrap() else { panic!("the channel was reset") };
            assert_eq!((&*item.event, item.json::<u32>().unwrap()), ("onNews", n));
        }
        let event = news.next_event().await.unwrap();
        assert!(matches!(&event, SubscriptionEvent::Passing(item) if item.event == "onTyping"), "{event:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn reloaded_code_has_the_handles_too() {
    let project = Project::new(ROOMS);
    let scripts = project.load(true).unwrap();
    let app = scripts.mount(gate());
    let ann = join(&app, "ann", "a").await;

    project.write("rooms.ts", &ROOMS.replace("topic = ''", "topic = 'edited'"));
    assert_eq!(scripts.reload().unwrap(), Reload::Applied);
    for place in places() {
        assert_eq!(ask(&ann, place, "(await rooms.create(Desk)).call('topic')").await, "edited");
    }
}

#[tokio::test(start_paused = true)]
async fn on_auth_can_use_the_handles() {
    let source = format!(
        "import {{ users }} from 'dunlin'; {}",
        game("static onAuth() { return users.online('host') } onJoin() { return 'in' }")
    );
    let app = serve(&source);
    let ann = app.connect_with(user("ann")).await.unwrap();
    assert_eq!(ask(&ann, "join", "a").await, 403);

    let _host = app.connect_with(user("host")).await.unwrap();
    assert_eq!(ask(&ann, "join", "a").await, "in");
}

#[tokio::test(start_paused = true)]
async fn requests_that_a_moving_room_has_not_awaited_stay_in_order() {
    let (mut cluster, ann) = cluster_with(serve(ROOMS)).await;
    ask(&ann, "inside", "{ await rooms.open(Desk, 'd') }").await;
    cluster.start("new", serve(ROOMS)).await.unwrap();

    let tell = "{ for (let left = 25; left > 0; left--) { const n = self.state.sent++;
        rooms.get(Desk, 'd').call('note', n); users.push('ann', 'onNote', n) } }";
    ask(&ann, "inside", tell).await;
    cluster.stop("old").await;
    ask(&ann, "inside", tell).await;

    let notes = ask(&ann, "inside", "rooms.get(Desk, 'd').call('notes')").await;
    assert_eq!(notes, json!(Vec::from_iter(0..50)));
    for n in 0..50 {
        assert_eq!(pushed(&ann, "onNote").await, n);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_fails_a_request_with_503_until_it_has_left() {
    for place in places() {
        let (mut cluster, ann) = cluster_with(serve(ROOMS)).await;
        cluster.start("doomed", gate()).await.unwrap();
        let _bob = cluster.node("doomed").connect_with(user("bob")).await.unwrap();
        assert_eq!(ask(&ann, place, "users.push('bob', 'onTurn')").await, 1);

        cluster.kill("doomed");
        assert_eq!(ask(&ann, place, "users.push('bob', 'onTurn')").await[0], 503);
        pass(20).await;
        assert_eq!(ask(&ann, place, "users.push('bob', 'onTurn')").await, 0);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn requests_from_outside_follow_their_room_while_the_node_drains() {
    let (mut cluster, ann) = cluster_with(serve(ROOMS)).await;
    ask(&ann, "outside", "{ await rooms.open(Desk, 'd') }").await;
    cluster.start("new", serve(ROOMS)).await.unwrap();

    ask(&ann, "outside", "{ for (let n = 0; n < 25; n++) rooms.get(Desk, 'd').call('note', n) }").await;
    cluster.stop("old").await;

    let notes = ask(&ann, "outside", "rooms.get(Desk, 'd').call('notes')").await;
    assert_eq!(notes, json!(Vec::from_iter(0..25)));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_stuck_room_neither_holds_nor_crowds_out_the_requests_from_outside() {
    let app = serve(ROOMS);
    let ann = join(&app, "ann", "a").await;
    let flood = "{ const desk = await rooms.create(Desk);
        const outcomes = globalThis.outcomes = {};
        const count = (name) => { outcomes[name] = (outcomes[name] ?? 0) + 1 };
        for (let n = 0; n < 1030; n++) desk.call('hang').then(() => count('done'), (error) => count(error.reason));
        return (await rooms.create(Desk, { topic: 'free' })).call('topic') }";
    assert_eq!(ask(&ann, "outside", flood).await, "free");

    pass(20).await;
    let outcomes = ask(&ann, "outside", "globalThis.outcomes").await;
    assert_eq!(outcomes, json!({ "done": 2, "not_sent": 1022, "overloaded": 6 }));
}

#[tokio::test]
#[ignore = "needs Node: runs in CI"]
async fn a_timer_at_module_level_is_told_that_the_node_is_starting_and_works_afterward() {
    let timer = "import { users } from 'dunlin'; import { writeFileSync } from 'node:fs';
        setInterval(() => users.push('ann', 'onTick', 1).catch(({ status, reason }) =>
            reason === 'not_ready' && writeFileSync(`${import.meta.dirname}/${status}`, '')), 10);";
    let project = Project::new(&format!("{timer} {}", game("")));
    let scripts = project.load(false).unwrap();
    wait_until(|| project.0.path().join("game/503").exists());

    let app = scripts.mount(gate());
    let ann = app.connect_with(user("ann")).await.unwrap();
    assert_eq!(pushed(&ann, "onTick").await, 1);
}

#[tokio::test]
#[ignore = "needs Node: runs alone"]
async fn both_processes_of_a_replacement_reach_the_node_even_during_the_cleanup() {
    let module = "import { onShutdown, users } from 'dunlin';
        setTimeout(() => users.push('ann', 'onHello', process.pid), 200);
        onShutdown(async () => { await users.push('ann', 'onBye', await users.online('ann')) });";
    let members = "static leaked = []; messages = { leak: () => {
        Game.leaked.push(Array.from({ length: 1 << 16 }, Math.random)); return process.pid } }";
    let project = Project::new(&format!("{module} {}", game(members)));
    let scripts = project.load_with(|options| options.node.push("--max-old-space-size=96".to_owned()));
    let app = scripts.unwrap().mount(gate());
    let ann = join(&app, "ann", "a").await;

    let first = ask(&ann, "leak", ()).await;
    let mut second = first.clone();
    while second == first {
        tokio::time::sleep(Duration::from_millis(20)).await;
        second = ask(&ann, "leak", ()).await;
    }

    let mut expected = vec![("onBye".to_owned(), json!(true)), ("onHello".to_owned(), second)];
    while !expected.is_empty() {
        let push = tokio::time::timeout(Duration::from_secs(60), ann.next_push()).await.unwrap().unwrap();
        let body: Value = serde_json::from_slice(&push.body).unwrap();
        expected.retain(|(route, wanted)| push.route != *route || body != *wanted);
    }
}
