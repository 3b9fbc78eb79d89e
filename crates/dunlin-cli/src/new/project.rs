//! Renders a project's templates. Pure.

use std::path::PathBuf;

use super::compose::Compose;
use super::settings::Settings;
use super::{File, fill};
use crate::source::{FOLDER, GAME_MODULES, WEB_MODULES};

/// The source of dunlin's crates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Source {
    /// A copy of this command's source, inside the project.
    Copy,
    /// A checkout's crates directory.
    Checkout(PathBuf),
}

const SETTINGS: Settings = Settings {
    template: include_str!("../../templates/common/dunlin.toml"),
    serve: "cargo run -- serve",
    compose: Compose::PROGRAM,
    has_rooms: true,
};

/// The kind of a project.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A chat server.
    Chat,
    /// A game with rooms and a page.
    Game,
}

impl Kind {
    /// A description for the output of `new`.
    pub(super) const fn description(self) -> &'static str {
        match self {
            Self::Chat => "a chat server",
            Self::Game => "a multiplayer browser game",
        }
    }

    /// The last line that `new` prints: how to try the running server.
    pub(super) const fn last_step(self) -> &'static str {
        match self {
            Self::Chat => "  dunlin client ws://127.0.0.1:3250/        send requests from another terminal",
            Self::Game => "\nThen open http://127.0.0.1:3250/ and play.",
        }
    }

    /// Manifest lines for the dependencies specific to this kind.
    const fn dependencies(self) -> &'static str {
        match self {
            Self::Chat => "",
            Self::Game => "fastrand = \"2\"\nsha2 = \"0.11\"\n",
        }
    }

    /// The files specific to this kind.
    const fn templates(self) -> &'static [Template] {
        match self {
            Self::Chat => &CHAT,
            Self::Game => &GAME,
        }
    }
}

/// The path of a file in the project, and its template.
type Template = (&'static str, &'static str);

/// The files common to all kinds. Some templates are stored under different names, so that git, cargo and
/// docker ignore them.
const COMMON: [Template; 5] = [
    ("Cargo.toml", include_str!("../../templates/common/Cargo.toml.in")),
    ("Dockerfile", include_str!("../../templates/common/Dockerfile")),
    (".dockerignore", include_str!("../../templates/common/dockerignore")),
    (".gitignore", include_str!("../../templates/common/gitignore")),
    ("rustfmt.toml", include_str!("../../templates/common/rustfmt.toml")),
];

const CHAT: [Template; 4] = [
    ("api.json", include_str!("../../templates/chat/api.json")),
    ("src/main.rs", include_str!("../../../../examples/chat/src/main.rs")),
    ("src/tests.rs", include_str!("../../templates/chat/src/tests.rs")),
    ("README.md", include_str!("../../templates/chat/README.md")),
];

const GAME: [Template; 12] = [
    ("api.json", include_str!("../../templates/game/api.json")),
    ("package.json", include_str!("../../templates/game/package.json")),
    ("tsconfig.json", include_str!("../../templates/game/tsconfig.json")),
    ("page/api.d.ts", include_str!("../../templates/game/page/api.d.ts")),
    ("src/main.rs", include_str!("../../templates/game/src/main.rs")),
    ("src/tests.rs", include_str!("../../templates/game/src/tests.rs")),
    ("page/index.html", include_str!("../../templates/game/page/index.html")),
    ("page/game.js", include_str!("../../templates/game/page/game.js")),
    ("page/reload.js", include_str!("../../templates/game/page/reload.js")),
    ("page/scene.js", include_str!("../../templates/game/page/scene.js")),
    ("page/game.css", include_str!("../../templates/game/page/game.css")),
    ("README.md", include_str!("../../templates/game/README.md")),
];

/// The files of a project, without dunlin's source.
pub(super) fn files(name: &str, kind: Kind, source: &Source) -> Vec<File> {
    let values = [
        ("name", name),
        ("rust_version", env!("CARGO_PKG_RUST_VERSION")),
        ("dependencies", kind.dependencies()),
        ("three_nodes", &SETTINGS.readme()),
        ("containers", &SETTINGS.compose.readme()),
        ("dunlin", &crate_path("dunlin", source)),
        ("dunlin-node", &crate_path("dunlin-node", source)),
        ("dunlin-channels", &crate_path("dunlin-channels", source)),
        ("dunlin-matchmaking", &crate_path("dunlin-matchmaking", source)),
        ("dunlin-client", &crate_path("dunlin-client", source)),
    ];

    let templates = COMMON.iter().chain(kind.templates());
    let mut files: Vec<_> = templates.map(|(path, text)| ((*path).to_owned(), fill(text, &values))).collect();
    files.extend(SETTINGS.files());
    if kind == Kind::Game {
        let modules = WEB_MODULES.iter().chain(&GAME_MODULES);
        files.extend(modules.map(|(name, text)| (format!("page/{name}"), (*text).to_owned())));
    }
    files
}

/// Formats a crate's path as a TOML string for the manifest.
fn crate_path(name: &str, source: &Source) -> String {
    let path = match source {
        Source::Copy => format!("{FOLDER}/crates/{name}"),
        Source::Checkout(crates) => crates.join(name).to_string_lossy().into_owned(),
    };
    // TOML strings accept JSON escapes.
    serde_json::Value::from(path).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(source: &Source) -> String {
        let manifest =
            files("pond-chat", Kind::Chat, source).into_iter().find(|(path, _)| path == "Cargo.toml");
        manifest.unwrap().1
    }

    #[test]
    fn no_placeholder_remains() {
        for kind in [Kind::Chat, Kind::Game] {
            for (path, text) in files("pond-chat", kind, &Source::Copy) {
                let is_module = WEB_MODULES.iter().chain(&GAME_MODULES).any(|(_, module)| *module == text);
                // JSDoc types also use double braces, but followed by a space.
                assert!(!text.replace("{{ ", "").contains("{{") || is_module, "{path}:\n{text}");
            }
        }
    }

    #[test]
    fn the_server_of_the_game_has_at_most_270_lines() {
        let files = files("pond-game", Kind::Game, &Source::Copy);
        let server = files.iter().filter(|(path, _)| path.starts_with("src/") && path != "src/tests.rs");
        let lines: usize = server.map(|(_, text)| text.lines().count()).sum();
        assert!((1..=270).contains(&lines), "{lines}");
    }

    #[test]
    fn crates_come_from_the_copy_or_from_a_checkout() {
        let copy = manifest(&Source::Copy);
        assert!(copy.contains(r#"dunlin = { path = "third-party/dunlin/crates/dunlin","#), "{copy}");
        let checkout = manifest(&Source::Checkout(PathBuf::from("/src/a \"b\"/crates")));
        assert!(checkout.contains(r#"dunlin = { path = "/src/a \"b\"/crates/dunlin","#), "{checkout}");
    }
}
