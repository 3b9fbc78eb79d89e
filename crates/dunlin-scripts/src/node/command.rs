//! What a Node process is started with: its command line, its environment and its first code. Read next:
//! `js/node/boot.cjs`.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::ScriptOptions;

const FLAGS: [&str; 6] = [
    "--enable-source-maps",
    // It would react to the watchdog's idle heap with collections of 30 ms.
    "--no-memory-reducer",
    // Those checks would end the process when the watchdog interrupts a timer's callback.
    "--no-force-async-hooks-checks",
    // `js/node/debugger.js` opens the port instead.
    "--no-inspect",
    "--no-inspect-brk",
    "--no-inspect-wait",
];

macro_rules! embed {
    ($($path:literal,)*) => { &[$(($path, include_str!(concat!("../../", $path))),)*] };
}

const BOOT: &str = include_str!("../../js/node/boot.cjs");
const MODULES: &[(&str, &str)] = embed![
    "js/api.js",
    "js/bytes.js",
    "js/checks.js",
    "js/compile/compiler.js",
    "js/compile/enums.js",
    "js/compile/error.js",
    "js/compile/lines.js",
    "js/compile/settings.js",
    "js/errors.js",
    "js/fields.js",
    "js/foreign.js",
    "js/embedder.js",
    "js/handles.js",
    "js/hidden.js",
    "js/hooks.js",
    "js/joins.js",
    "js/nested.js",
    "js/payloads.js",
    "js/queues.js",
    "js/runner.js",
    "js/synced.js",
    "js/unused.js",
    "js/web.js",
    "js/node/changes.js",
    "js/node/clocks.js",
    "js/node/context.js",
    "js/node/debugger.js",
    "js/node/formats.js",
    "js/node/garbage.js",
    "js/node/interruptions.js",
    "js/node/intrinsics.js",
    "js/node/ending.js",
    "js/node/embedder.js",
    "js/node/main.js",
    "js/node/output.js",
    "js/node/outside.js",
    "js/node/package.js",
    "js/node/project.js",
    "js/node/pulse.js",
    "js/node/quiet.js",
    "js/node/random.js",
    "js/node/room.js",
    "js/node/schedule.js",
    "js/node/sliced.js",
    "js/node/startup.js",
    "js/node/state/built-ins.js",
    "js/node/state/classes.js",
    "js/node/state/codec.js",
    "js/node/state/json.js",
    "js/node/state/known.js",
    "js/node/state/pack.js",
    "js/node/state/plain.js",
    "js/node/state/shown.js",
    "js/node/state/slices.js",
    "js/node/state/space.js",
    "js/node/state/unpack.js",
    "js/node/state/warnings.js",
    "js/node/state/witness.js",
    "js/node/sync/cells.js",
    "js/node/sync/numbers.js",
    "js/node/sync/origins.js",
    "js/node/sync/parts.js",
    "js/node/sync/runs.js",
    "js/node/sync/shadow.js",
    "js/node/sync/shapes.js",
    "js/node/sync/walkers.js",
    "js/node/timers.js",
    "js/node/jobs.js",
    "js/node/usage.js",
    "js/node/values.js",
    "js/node/web/app.js",
    "js/node/web/listener.js",
    "js/node/web/login.js",
    "js/node/wire.js",
    "js/node/watchdog.cjs",
    "js/testing/view.js",
    "vendor/typescript.min.js",
];

pub(super) fn command(options: &ScriptOptions) -> Command {
    let (program, arguments) = options.node.split_first().expect("an empty command selects QuickJS");
    let mut command = Command::new(program);
    // The code comes from the standard input.
    command.args(arguments).args(FLAGS).arg("-");
    // Its own group keeps a terminal's Ctrl-C away, and includes what a version manager's shim starts.
    command.process_group(0);

    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("DUNLIN_") || options.hidden_env.contains(&*text) {
            command.env_remove(&name);
        }
    }
    command.envs(&options.env);
    if let Some(authority) = &options.authority {
        command.env("NODE_EXTRA_CA_CERTS", authority);
    }
    command
}

/// Returns the code that the process reads from its standard input. `sockets` names the descriptors that it
/// has inherited.
pub(super) fn program(entry: &Path, options: &ScriptOptions, sockets: &Value, group: u32) -> String {
    let setup = json!({
        "entry": entry.to_string_lossy(),
        "isDev": options.is_dev,
        "env": options.env,
        "memory": options.memory,
        "flags": FLAGS,
        "modules": MODULES.iter().copied().collect::<BTreeMap<_, _>>(),
        "sockets": sockets,
        "group": group,
    });
    format!("{BOOT}\nexports.boot({setup});")
}
