//! What scripts do with the defaults of each release.

use std::iter::once;

use dunlin::App;
use dunlin::Defaults::{self, V0_1_5};
use dunlin_scripts::{ScriptError, Scripts};
use serde_json::{Value, json};

use crate::entrances::FALSY;
use crate::rig::{Log, Project, ask, game, join, pushed, user, with_logins};

/// No defaults and those of each release, with whether they are older than 0.1.5.
fn releases() -> impl Iterator<Item = (Option<Defaults>, bool)> {
    let defaults = once(None).chain(Defaults::ALL.iter().copied().map(Some));
    defaults.inspect(|defaults| println!("{defaults:?}")).map(|defaults| (defaults, defaults < Some(V0_1_5)))
}

fn load(project: &Project, defaults: Option<Defaults>) -> Result<Scripts, ScriptError> {
    project.load_with(|options| options.defaults = defaults)
}

fn load_on_quickjs(project: &Project, defaults: Option<Defaults>) -> Result<Scripts, ScriptError> {
    project.load_unattended(|options| {
        options.node.clear();
        options.defaults = defaults;
    })
}

fn gate(defaults: Option<Defaults>) -> App {
    with_logins(defaults.map_or_else(App::new, App::with_defaults))
}

/// Running rooms have the release from their application, or from the options.
fn both_ways(defaults: Option<Defaults>, members: &str) -> [App; 2] {
    [(None, defaults), (defaults, None)].map(|(of_options, of_app)| {
        load(&Project::new(&game(members)), of_options).unwrap().mount(gate(of_app))
    })
}

#[tokio::test(start_paused = true)]
async fn on_auth_rejects_only_with_false_and_warns_once_before_0_1_5() {
    for (defaults, is_older) in releases() {
        for app in both_ways(defaults, FALSY) {
            let (log, _guard) = Log::capture();
            let ann = app.connect_with(user("ann")).await.unwrap();

            let expected = if is_older { Value::Null } else { json!(403) };
            for at in 0..5 {
                assert_eq!(ask(&ann, "join", json!({ "room": "a", "at": at })).await, expected);
                assert_eq!(log.count("`onAuth` admitted a client"), usize::from(is_older && at > 0));
            }
            assert_eq!(ask(&ann, "join", json!({ "room": "a", "at": 5 })).await, 403);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn all_options_of_find_are_its_filter_before_0_1_5() {
    for (defaults, is_older) in releases() {
        for app in both_ways(defaults, "") {
            let mut keys = Vec::new();
            for name in ["ann", "bob"] {
                let client = app.connect_with(user(name)).await.unwrap();
                keys.push(ask(&client, "find", json!({ "mode": name })).await);
            }

            assert!(keys.iter().all(Value::is_string), "{keys:?}");
            assert_eq!(keys[0] != keys[1], is_older);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_in_on_join_skips_the_joiner_before_0_1_5() {
    let members = "messages = { say: () => this.broadcast('onLine', 'last', { afterSync: true }) };
        onJoin() { this.broadcast('onLine', 'now'); this.broadcast('onLine', 'later', { afterSync: true }) }";
    for (defaults, is_older) in releases() {
        for app in both_ways(defaults, members) {
            let ann = join(&app, "ann", "a").await;
            ask(&ann, "say", ()).await;
            assert_eq!(pushed(&ann, "onLine").await, if is_older { "last" } else { "now" });
        }
    }
}

#[test]
fn an_abstract_class_is_a_service_before_0_1_5() {
    let project = Project::new(
        "import { Room } from 'dunlin';
        export abstract class Base extends Room {}
        export class Game extends Base {}",
    );
    for (defaults, is_older) in releases() {
        let scripts = load(&project, defaults).unwrap();
        if is_older {
            assert_eq!(scripts.services(), ["Base", "Game"]);
            assert!(scripts.warnings()[0].contains("clients can join the abstract class `Base`"));
        } else {
            assert_eq!(scripts.services(), ["Game"]);
        }
    }
}

#[test]
fn a_hook_of_partykit_and_a_namespace_with_values_are_only_warnings_before_0_1_5() {
    let hook = Project::new(&game("onMessage() {}"));
    let namespace = Project::new(&format!("namespace Rules {{ export const a = 1 }}\n{}", game("")));
    for (defaults, is_older) in releases() {
        for (loaded, wanted) in [
            (load(&hook, defaults), "rooms.ts:2: `onMessage` would never run"),
            (load_on_quickjs(&namespace, defaults), "rooms.ts:1: the values of a `namespace`"),
        ] {
            assert_eq!(loaded.is_ok(), is_older, "{wanted}");
            let message =
                loaded.map_or_else(|error| error.to_string(), |scripts| scripts.warnings().concat());
            assert!(message.starts_with(wanted), "{message}");
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_room_without_ticks_has_the_time_of_a_tick_before_0_1_5() {
    let project = Project::new(&game("messages = { loop: () => { for (;;); } }"));
    for (defaults, is_older) in releases() {
        let (log, _guard) = Log::capture();
        let app = load_on_quickjs(&project, defaults).unwrap().mount(gate(defaults));

        assert_eq!(ask(&join(&app, "ann", "a").await, "loop", ()).await, 500);
        log.assert_has(if is_older { "more than 100 ms" } else { "more than 2000 ms" });
    }
}
