//! The game with rooms in TypeScript. Both engines' projects have the same rooms, and share their page with
//! the game in Rust. Pure.

use super::compose::Compose;
use super::settings::Settings;
use super::{File, fill};
use crate::source::{GAME_MODULES, WEB_MODULES};

/// What runs a project's rooms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Engine {
    /// The project needs only the command.
    QuickJs,
    /// An npm project, whose page Vite builds.
    Node,
}

impl Engine {
    /// The end of the output of `new`.
    pub(super) const fn next_steps(self) -> &'static str {
        match self {
            Self::QuickJs => {
                "  dunlin dev rooms.ts

Then open http://127.0.0.1:3250/, and edit rooms.ts while you play."
            }
            Self::Node => {
                "  npm install   install the tools; needs Node.js 26 or newer
  npm test      run the tests
  npm run dev   start the rooms, the page and the playground

Then open http://127.0.0.1:5173/, and edit rooms.ts while you play."
            }
        }
    }

    /// The settings that follow `scripts.main`.
    const fn settings(self) -> &'static str {
        match self {
            Self::QuickJs => include_str!("../../templates/typescript/scripts.toml"),
            Self::Node => include_str!("../../templates/node/scripts.toml"),
        }
    }
}

const SETTINGS: Settings = Settings {
    template: include_str!("../../templates/typescript/dunlin.toml"),
    serve: "dunlin serve",
    compose: Compose::PROGRAM,
    has_rooms: true,
};

const SHARED_FILES: [(&str, &str); 6] = [
    ("page/game.css", include_str!("../../templates/game/page/game.css")),
    ("page/index.html", include_str!("../../templates/game/page/index.html")),
    ("page/reload.js", include_str!("../../templates/game/page/reload.js")),
    ("page/scene.js", include_str!("../../templates/game/page/scene.js")),
    ("page/shared/step.ts", include_str!("../../templates/typescript/page/shared/step.ts")),
    ("rooms.ts", include_str!("../../templates/typescript/rooms.ts")),
];

const QUICKJS_FILES: [(&str, &str); 9] = [
    (".dockerignore", include_str!("../../templates/common/dockerignore")),
    (".gitignore", include_str!("../../templates/common/gitignore")),
    ("Dockerfile", include_str!("../../templates/typescript/Dockerfile")),
    ("README.md", include_str!("../../templates/typescript/README.md")),
    ("package.json", include_str!("../../templates/typescript/package.json")),
    ("test/rooms.test.js", include_str!("../../templates/typescript/test/rooms.test.js")),
    ("test/server.js", include_str!("../../templates/typescript/test/server.js")),
    ("tsconfig.json", include_str!("../../templates/typescript/tsconfig.json")),
    ("tsconfig.rooms.json", include_str!("../../templates/typescript/tsconfig.rooms.json")),
];

const NODE_FILES: [(&str, &str); 12] = [
    (".dockerignore", concat!(include_str!("../../templates/common/dockerignore"), "dist\n")),
    (".gitignore", concat!(include_str!("../../templates/common/gitignore"), "/dist\n/.yarn\n")),
    (".vscode/launch.json", include_str!("../../templates/node/launch.json")),
    (".yarnrc.yml", include_str!("../../templates/node/yarnrc.yml")),
    ("Dockerfile", include_str!("../../templates/node/Dockerfile")),
    ("README.md", include_str!("../../templates/node/README.md")),
    ("package.json", include_str!("../../templates/node/package.json")),
    ("pnpm-workspace.yaml", include_str!("../../templates/node/pnpm-workspace.yaml")),
    ("test/rooms.test.ts", include_str!("../../templates/node/test/rooms.test.ts")),
    ("tsconfig.json", include_str!("../../templates/node/tsconfig.json")),
    ("tsconfig.rooms.json", include_str!("../../templates/node/tsconfig.rooms.json")),
    ("vite.config.ts", include_str!("../../templates/node/vite.config.ts")),
];

/// The modules that only a page for rooms in TypeScript can use.
const ROOM_MODULES: [(&str, &str); 3] = [
    ("infer.d.ts", include_str!("../../../../clients/web/infer.d.ts")),
    ("room.d.ts", include_str!("../../../../clients/web/room.d.ts")),
    ("room.js", include_str!("../../../../clients/web/room.js")),
];

const GAME_SCRIPT: &str = include_str!("../../templates/game/page/game.js");

/// What differs in this game's `game.js`.
const REPLACEMENTS: [(&str, &str); 11] = [
    (
        "`sync` keeps their state up to date, even across\n//",
        "`joinRoom` keeps their state up to date, even\n// across",
    ),
    ("import { connect } from \"./dunlin.js\";\n", ""),
    ("import { SIZE,", "import { joinRoom } from \"./room.js\";\nimport { SIZE,"),
    ("import { sync } from \"./sync.js\"", "import { step } from \"./shared/step.ts\""),
    (
        "`npm run types` writes api.d.ts from the types in src/main.rs",
        "The rooms' classes give the page its types. Browsers never receive rooms.ts",
    ),
    ("{ Api, Duck } from \"./api.js\"", "{ Duck, Lobby, Pond } from \"../rooms.ts\""),
    ("{ Client } from \"./dunlin.js\"", "{ JoinedRoom } from \"./room.js\""),
    ("The API version that this file uses. src/main.rs", "A hash of this directory's files. The server"),
    ("API_ID", "DUNLIN_PAGE_VERSION"),
    ("client.notify(\"Pond.steer\"", "room.notify(\"inputs\""),
    (
        "const lobby = sync(client, \"Lobby.enter\", \"all\", { tied: true, startsOver: true });",
        "/** @type {JoinedRoom<Lobby>} */\n\
         const lobby = joinRoom(\"Lobby\", { ...OPTIONS, key: \"all\", create: true, startsOver: true });",
    ),
];

const CONNECTING: &str = r#"// The rooms share one connection. It logs this tab in as a guest, so the player keeps their duck after a reload.
// The page shows why it is waiting, so it needs no timeout.
const OPTIONS = { url: "./", connection: { api: API, reconnect: { maxDelay: 2000 } }, timeout: Infinity };

// The pond

let { pond, others, own } = enter();
const { client } = pond;
client.on("error", (error) => error.code === "listener" && console.error(error.cause));

"#;

const JOINING: &str = r#"  /** @type {JoinedRoom<typeof Pond>} */
  const room = joinRoom("Pond", { ...OPTIONS, key, create: true, startsOver: true, data: { name }, entered: (id) => (you = id) });
"#;

/// The passages that it replaces: the text that starts each, the text that follows it, and the new passage.
const PASSAGES: [(&str, &str, &str); 5] = [
    ("/** The distance that a duck swims", "/** What guests and", ""),
    ("// The secret logs this tab in", "/** Enters the pond", CONNECTING),
    ("  const room = sync(", "  room.each(", JOINING),
    ("/** One step towards a goal", "function enterAgain", ""),
    ("// Reload when a single server", "// Reload when the server has", ""),
];

/// What differs in the shared files when Vite builds the page.
const VITE_REPLACEMENTS: [(&str, &str); 7] = [
    ("./dunlin.js", "@dunlin/client"),
    ("./predict.js", "@dunlin/client/predict"),
    ("./room.js", "@dunlin/client/room"),
    ("./sync.js", "@dunlin/client/sync"),
    ("this directory's files", "the built page"),
    // Vite has its own WebSocket at the root.
    ("url: \"./\"", "url: \"/ws\""),
    (
        "\nreloadWhenOutdated(",
        " In development, Vite reloads.\nif (import.meta.env.PROD) reloadWhenOutdated(",
    ),
];

/// The files of a project, without the npm packages that one on Node also needs.
pub(super) fn files(name: &str, engine: Engine) -> Vec<File> {
    let mut files = Vec::from(SHARED_FILES.map(to_file));
    files.push(("page/game.js".to_owned(), game_script()));

    match engine {
        Engine::QuickJs => {
            let modules = WEB_MODULES.iter().chain(&GAME_MODULES).chain(&ROOM_MODULES);
            files.extend(modules.map(|(name, text)| (format!("page/{name}"), (*text).to_owned())));
            files.push(to_file(("dunlin.d.ts", dunlin_scripts::DECLARATIONS)));
            files.extend(QUICKJS_FILES.map(to_file));
        }
        Engine::Node => {
            adapt_to_vite(&mut files);
            files.extend(NODE_FILES.map(to_file));
        }
    }
    files.extend(SETTINGS.files());

    let values = [
        ("name", name),
        ("scripts", engine.settings().trim_end()),
        ("three_nodes", &SETTINGS.readme()),
        ("containers", &SETTINGS.compose.readme()),
    ];
    files.into_iter().map(|(path, text)| (path, fill(&text, &values))).collect()
}

fn to_file((path, text): (&str, &str)) -> File {
    (path.to_owned(), text.to_owned())
}

fn adapt_to_vite(files: &mut [File]) {
    for (old, new) in VITE_REPLACEMENTS {
        assert!(files.iter().any(|(_, text)| text.contains(old)), "the game's templates lack `{old}`");
        for (_, text) in &mut *files {
            *text = text.replace(old, new);
        }
    }
}

fn game_script() -> String {
    let mut script = GAME_SCRIPT.to_owned();
    for (old, new) in REPLACEMENTS {
        assert!(script.contains(old), "the game's template lacks `{old}`");
        script = script.replace(old, new);
    }
    for (first, next, passage) in PASSAGES {
        let [start, end] = [first, next].map(|text| script.find(text).expect("the template has the passage"));
        script.replace_range(start..end, passage);
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_project_has_one_step_function_and_needs_no_rust() {
        for (path, text) in [Engine::QuickJs, Engine::Node].map(|engine| files("pond-game", engine)).concat()
        {
            for word in ["cargo", "main.rs", "{{name}}", "{{number}}", "{{scripts}}"] {
                assert!(!text.contains(word), "{path} contains {word}");
            }
        }
        assert!(!game_script().contains("function step("));
    }
}
