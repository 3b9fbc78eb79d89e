//! What a project can import, and how its errors are located.

use serde_json::json;

use crate::rig::{Log, Project, ask, game, gate, join, until};

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn packages_webassembly_and_files_outside_the_folder_can_be_imported() {
    // The module exports a function `f` that returns 42.
    let imports = "import common from 'common'; import { modern } from 'modern'; import { Suit } from '../suit.ts';
        import rules from './rules.json' with { type: 'json' };
        const wasm = Buffer.from('0061736d010000000105016000017f03020100070501016600000a06010400412a0b', 'hex');
        const { instance } = await WebAssembly.instantiate(wasm);";
    let members =
        "onJoin() { return [common, modern, Suit.Spades, rules, instance.exports.f(), process.env.COLOR] }";
    let project = Project::new(&format!("{imports} {}", game(members)));
    project.write("../suit.ts", "export enum Suit { Hearts, Spades }");
    project.write("rules.json", "7");
    let packages = [
        ("common", "commonjs", "module.exports = require('node:path').sep"),
        ("modern", "module", "export const modern = typeof module"),
        ("dunlin", "module", "throw new Error('the binary has its own')"),
    ];
    for (name, kind, code) in packages {
        std::fs::create_dir_all(project.0.path().join("node_modules").join(name)).unwrap();
        let manifest = json!({ "type": kind, "exports": "./index.js" });
        project.write(&format!("../node_modules/{name}/package.json"), &manifest.to_string());
        project.write(&format!("../node_modules/{name}/index.js"), code);
    }

    let scripts = project.load(false).unwrap();
    let app = scripts.mount(gate());
    assert_eq!(
        ask(&app.connect().await.unwrap(), "join", "a").await,
        json!(["/", "undefined", 1, 7, 42, "red"])
    );
    let watched: Vec<_> = scripts.files().iter().map(|path| path.file_name().unwrap().to_owned()).collect();
    assert_eq!(watched, ["rooms.ts", "rules.json", "suit.ts"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn an_exception_in_a_bundle_names_its_original_line() {
    let (log, _guard) = Log::capture();
    let project = Project::new("export * from './bundle.mjs'");
    project.write(
        "bundle.mjs",
        &format!("{}\n//# sourceMappingURL=bundle.map", game("messages = { fail: () => null.x }")),
    );
    // It maps the second line to the tenth.
    let map = json!({ "version": 3, "sources": ["src/match.ts"], "names": [], "mappings": "AAAA;AASA" });
    project.write("bundle.map", &map.to_string());

    let app = project.load(false).unwrap().mount(gate());
    assert_eq!(ask(&join(&app, "ann", "a").await, "fail", ()).await, 500);
    log.assert_has("src/match.ts:10: TypeError");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn parts_and_responses_show_instances_dates_and_typed_arrays_alike() {
    let app = crate::rig::app(
        "all() { return [new Date(0), 2n ** 70n, Uint8Array.of(1, 2), new (class { x = 1; toJSON() { return { ...this } } })(),
            new (class { secret = 1; toJSON() { return new Set([3]) } })(), { constructor: 4 }] }
        sync = { all: () => this.all(), room: () => ({ room: this }) }; onJoin() { return this.all() }",
    );
    let ann = app.connect().await.unwrap();
    let all = json!(["1970-01-01T00:00:00.000Z", "1180591620717411303424", [1, 2], { "x": 1 }, [3], { "constructor": 4 }]);
    let mut response = all.clone();
    response[2] = json!({ "$bytes": "AQI=" });
    assert_eq!(ask(&ann, "join", "a").await, response);

    let view = until(&mut ann.sync("Game.join", "a"), |_| true).await;
    assert_eq!(view, json!({ "all": all, "room": null, "$failed": ["room"] }));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn an_object_that_inherits_fields_needs_to_json_even_after_one_that_owns_them() {
    let app = crate::rig::app(
        "sync = { shown: () => [{ x: 1, y: 2 }, { __proto__: { toJSON: () => 5 }, x: 6 }],
            hidden: () => [{ x: 1, y: 2 }, { __proto__: { y: 3 }, x: 4 }] }",
    );
    let ann = app.connect().await.unwrap();

    let view = until(&mut ann.sync("Game.join", "a"), |_| true).await;
    assert_eq!(view, json!({ "shown": [{ "x": 1, "y": 2 }, 5], "hidden": null, "$failed": ["hidden"] }));
}
