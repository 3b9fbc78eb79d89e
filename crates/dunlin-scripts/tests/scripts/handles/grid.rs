//! Each request of the handles, through each fault of the node that has its target. Every request ends with
//! its result or with a temporary status, and succeeds once the cluster has recovered.

use std::time::Duration;

use dunlin::{LocalClient, TestCluster};
use serde_json::{Map, Value, json};
use tokio::time::sleep;

use super::{ROOMS, serve};
use crate::rig::{Project, Store, ask, gate, pass, user};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Deployment,
    Crash,
    LinkReset,
    Stall { ms: u64 },
}

const FAULTS: [Fault; 6] = [
    Fault::Deployment,
    Fault::Crash,
    Fault::LinkReset,
    Fault::Stall { ms: 100 },
    Fault::Stall { ms: 1_500 },
    Fault::Stall { ms: 8_000 },
];

/// Each request, as code that returns `true` for the right result.
const REQUESTS: [(&str, &str); 11] = [
    ("call", "await rooms.get('Desk', 'd').call('topic') === 'cats'"),
    ("create", "await (await rooms.create('Desk', { topic: 'dogs' })).call('topic') === 'dogs'"),
    ("list", "(await rooms.list('Desk')).every((desk) => desk.key === 'd')"),
    ("saved", "(await rooms.saved('Desk')).includes('d')"),
    ("push", "await users.push('ann', 'onTurn') === 1"),
    ("online", "!await users.online('cid')"),
    ("rooms", "(await users.rooms('ann')).length === 1"),
    ("recheck", "(await users.recheck('dan')).isDurable"),
    ("kick", "await users.kick('eve', 'banned') === 0"),
    ("publish", "typeof await channels.publish('news:all', 'onNews', 1, { id: 'one' }) === 'string'"),
    ("pass", "await channels.pass('news:all', 'onTyping') === undefined"),
];

/// Ann's room runs on `own`. The desk and the channel run on `other`, and `spare` can take them over.
async fn start() -> (TestCluster, LocalClient) {
    let store = Store::default();
    let games = Project::new(&ROOMS.replace("export class Desk", "class Desk")).load(false).unwrap();
    let saved = ROOMS.replace("publicList: true", "publicList: true, saveEvery: 1000");
    let desks = || serve(&saved.replace("export class Game", "class Game")).room_store(store.clone());
    let mut cluster = TestCluster::new();
    cluster.start("own", games.mount(gate()).room_store(store.clone())).await.unwrap();
    cluster.start("other", desks()).await.unwrap();
    cluster.settle().await;

    let ann = cluster.node("own").connect_with(user("ann")).await.unwrap();
    ann.request::<Value>("Game.join", "a").await.unwrap();
    let open = "{ await rooms.open('Desk', 'd', { topic: 'cats', isListed: true });
        await channels.publish('news:all', 'onNews', 0) }";
    assert_eq!(ask(&ann, "inside", open).await, Value::Null);

    cluster.start("spare", desks()).await.unwrap();
    pass(16).await;
    (cluster, ann)
}

/// Sends all requests at once, and returns each one's result or status. No handler waits for them.
async fn outcomes(ann: &LocalClient) -> Map<String, Value> {
    let requests = REQUESTS.map(|(name, code)| format!("{name}: async () => {code}")).join(", ");
    let send = format!(
        "{{ self.state.outcomes = {{}};
        for (const [name, request] of Object.entries({{ {requests} }}))
            request().catch((error) => error.status).then((end) => {{ self.state.outcomes[name] = end }}) }}"
    );
    assert_eq!(ask(ann, "inside", send).await, Value::Null);

    // A channel's two requests run in turn, and each can time out.
    pass(30).await;
    serde_json::from_value(ask(ann, "inside", "self.state.outcomes").await).unwrap()
}

async fn inject(cluster: &mut TestCluster, fault: Fault) {
    match fault {
        Fault::Deployment => cluster.stop("other").await,
        Fault::Crash => cluster.kill("other"),
        Fault::LinkReset => cluster.reset("own", "other"),
        Fault::Stall { ms } => {
            cluster.cut("own", "other");
            sleep(Duration::from_millis(ms)).await;
            cluster.heal();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_request_ends_during_each_fault_and_succeeds_after_it() {
    let mut problems = Vec::new();
    for fault in FAULTS {
        let (mut cluster, ann) = start().await;
        let ((), during) = tokio::join!(biased; inject(&mut cluster, fault), outcomes(&ann));
        let after = outcomes(&ann).await;

        let may_fail = !matches!(fault, Fault::Deployment | Fault::Stall { ms: 100 });
        for (name, _) in REQUESTS {
            let [during, after] = [&during, &after].map(|all| all.get(name).cloned().unwrap_or_default());
            let is_temporary = [json!(503), json!(504)].contains(&during);
            let is_right = during == true || (may_fail && is_temporary);
            if !is_right || after != true {
                problems.push(format!("{name} in {fault:?}: {during}, and then {after}"));
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}
