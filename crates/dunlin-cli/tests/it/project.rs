//! Tests the files and manifests that `dunlin new` creates. CI also builds the projects.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const FILES: [&str; 16] = [
    ".dockerignore",
    ".gitignore",
    "Cargo.lock",
    "Cargo.toml",
    "Dockerfile",
    "README.md",
    "cluster/haproxy.cfg",
    "cluster/nginx.conf",
    "cluster/node-3.toml",
    "cluster/postgres.sh",
    "compose.yaml",
    "compose/haproxy.cfg",
    "dunlin.toml",
    "rustfmt.toml",
    "src/main.rs",
    "src/tests.rs",
];

/// The settings of a single node, and of three.
const SETTINGS: [&str; 4] =
    ["dunlin.toml", "cluster/node-1.toml", "cluster/node-2.toml", "cluster/node-3.toml"];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn dunlin_new(folder: &Path, more: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_dunlin")).arg("new").arg(folder).args(more).output().unwrap()
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The target triple of this machine.
fn host() -> String {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let version = text(&Command::new(rustc).arg("-vV").output().unwrap().stdout);
    version.lines().find_map(|line| line.strip_prefix("host: ")).unwrap().to_owned()
}

/// Runs the command in a folder.
pub(crate) fn dunlin(folder: &Path, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_dunlin")).args(args).current_dir(folder).output().unwrap()
}

fn assert_settings_are_valid(project: &Path) {
    let readme = fs::read_to_string(project.join("README.md")).unwrap();
    for file in SETTINGS {
        let checked = dunlin(project, &["check-config", "--config", file]);
        assert!(checked.status.success(), "{file}: {}", text(&checked.stderr));
        assert!(readme.contains(&format!("serve --config {file}")), "{readme}");
    }
}

/// The manifests of dunlin's crates that cargo resolves for a project.
fn manifests_of_dunlin(project: &Path) -> Vec<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // The project's lock file lets cargo run offline. Other platforms' dependencies may not have been
    // downloaded.
    let args = ["metadata", "--offline", "--format-version", "1", "--filter-platform", &host()];
    let read = Command::new(cargo).args(args).arg("--manifest-path").arg(project.join("Cargo.toml")).output();
    let read = read.unwrap();
    assert!(read.status.success(), "{}", text(&read.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&read.stdout).unwrap();
    assert_eq!(metadata["workspace_members"].as_array().unwrap().len(), 1);
    let packages = metadata["packages"].as_array().unwrap().iter();
    let ours = packages.filter(|package| package["name"].as_str().unwrap().starts_with("dunlin"));
    let manifests: Vec<_> =
        ours.map(|package| fs::canonicalize(package["manifest_path"].as_str().unwrap()).unwrap()).collect();
    assert!(manifests.len() >= 3, "{manifests:?}");
    manifests
}

#[test]
fn a_new_project_contains_the_source_of_its_command() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().canonicalize().unwrap().join("pond-chat");
    let made = dunlin_new(&folder, &[]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    assert!(text(&made.stdout).contains("cargo run -- serve --config dunlin.toml"));
    for file in FILES {
        let content = fs::read_to_string(folder.join(file)).unwrap();
        assert!(!content.contains("{{"), "{file}");
    }
    assert!(fs::read_to_string(folder.join("Dockerfile")).unwrap().contains("/usr/local/bin/pond-chat"));
    assert_settings_are_valid(&folder);
    for manifest in manifests_of_dunlin(&folder) {
        let library = manifest.with_file_name("src/lib.rs");
        let original = root().join(library.strip_prefix(folder.join("third-party/dunlin")).unwrap());
        let [copy, original] = [&library, &original].map(|path| fs::read_to_string(path).unwrap());
        assert!(copy == original || original.contains("test"), "{}", library.display());
        let mut lines = original.lines();
        assert!(copy.lines().all(|line| lines.any(|other| other == line)), "{}", library.display());
    }
}

#[test]
fn a_project_with_a_checkout_has_no_copy_of_the_source() {
    let dir = tempfile::tempdir().unwrap();
    let (folder, root) = (dir.path().join("pond-chat"), root().canonicalize().unwrap());
    assert!(dunlin_new(&folder, &["--path", root.to_str().unwrap()]).status.success());
    assert!(manifests_of_dunlin(&folder).iter().all(|manifest| manifest.starts_with(&root)));
    assert!(!folder.join("third-party").exists());
}

#[test]
fn a_new_game_names_its_page_and_has_the_client() {
    let dir = tempfile::tempdir().unwrap();
    let game = dir.path().join("pond-game");
    let made = dunlin_new(&game, &["--game"]);
    assert!(text(&made.stdout).contains("open http://127.0.0.1:3250/"), "{}", text(&made.stdout));
    let server = fs::read_to_string(game.join("src/main.rs")).unwrap();
    let served = server.split("include_str!(\"../").skip(1).map(|rest| rest.split('"').next().unwrap());
    for file in FILES.into_iter().chain(served) {
        assert!(game.join(file).is_file(), "{file}");
    }
    for module in ["dunlin.js", "dunlin.d.ts", "sync.js", "sync.d.ts", "predict.js", "predict.d.ts"] {
        let original = fs::read_to_string(root().join("clients/web").join(module)).unwrap();
        for folder in ["page", "third-party/dunlin/clients/web"] {
            assert!(
                fs::read_to_string(game.join(folder).join(module)).unwrap() == original,
                "{folder}/{module}"
            );
        }
    }
    assert!(fs::read_to_string(game.join("Cargo.toml")).unwrap().contains("\nfastrand = \"2\"\nsha2 = "));
}

#[test]
fn every_node_that_can_have_rooms_has_a_store() {
    let dir = tempfile::tempdir().unwrap();
    for (flags, files) in [
        (&["--game"][..], &SETTINGS[..]),
        (&["--typescript"], &SETTINGS),
        (&["--node"], &SETTINGS),
        (&["--http", "flask"], &SETTINGS[..1]),
    ] {
        let folder = dir.path().join(format!("pond{}", flags[0]));
        assert!(dunlin_new(&folder, flags).status.success());
        let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap();

        for file in files {
            let store = if *file == "dunlin.toml" { "\ndirectory = " } else { "\npostgres_url = " };
            assert!(read(file).contains(store), "{flags:?}: {file}");
        }
        assert!(read("compose.yaml").contains("DUNLIN_STORE__DIRECTORY: \"\""), "{flags:?}");
        assert_eq!(read("README.md").contains("sh cluster/postgres.sh"), files.len() > 1, "{flags:?}");
    }
}

#[test]
fn a_folder_that_is_not_empty_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("precious.txt"), "mine").unwrap();
    let rejected = dunlin_new(dir.path(), &["--name", "pond-chat"]);
    assert_eq!(rejected.status.code(), Some(1));
    assert!(text(&rejected.stderr).contains("is not empty"), "{}", text(&rejected.stderr));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn an_invalid_name_or_checkout_creates_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("2pond");
    let rejected = dunlin_new(&folder, &[]);
    assert!(text(&rejected.stderr).contains("must begin with a letter"), "{}", text(&rejected.stderr));
    let rejected = dunlin_new(&folder, &["--name", "pond", "--path", dir.path().to_str().unwrap()]);
    assert!(text(&rejected.stderr).contains("is not a checkout of dunlin"), "{}", text(&rejected.stderr));
    assert!(!folder.exists());
}

#[test]
fn project_with_a_web_application_has_valid_settings_and_a_secret_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let secrets = ["django", "express"].map(|framework| {
        let folder = dir.path().join(framework);
        let made = dunlin_new(&folder, &["--http", framework, "--name", "pond-chat"]);
        assert!(made.status.success(), "{}", text(&made.stderr));
        assert!(text(&made.stdout).contains("dunlin serve --config dunlin.toml"), "{}", text(&made.stdout));
        assert_settings_are_valid(&folder);
        fs::read_to_string(folder.join("dunlin.secret")).unwrap()
    });
    assert_ne!(secrets[0], secrets[1]);
}

#[test]
fn the_document_of_a_web_project_gives_typed_clients() {
    let dir = tempfile::tempdir().unwrap();
    let web = dir.path().join("pond-web");
    assert!(dunlin_new(&web, &["--http", "flask"]).status.success());
    for (language, expected) in [("ts", "in: Whisper;"), ("csharp", "class PondWebClient")] {
        let generated = dunlin(&web, &["gen", language, "--strict", "--from", "api.json"]);
        assert!(text(&generated.stdout).contains(expected), "{}", text(&generated.stderr));
    }
    let without_routes = text(&dunlin(&web, &["gen", "ts"]).stderr);
    assert!(without_routes.contains("name an API document with --from"), "{without_routes}");
}

#[test]
fn the_page_and_the_nodes_of_a_web_project_have_the_version_of_its_document() {
    let dir = tempfile::tempdir().unwrap();
    let web = dir.path().join("pond-web");
    assert!(dunlin_new(&web, &["--http", "express"]).status.success());
    let id = text(&dunlin(&web, &["gen", "id", "--from", "api.json"]).stdout);
    let (in_page, in_settings) =
        (format!("API = {:?};", id.trim()), format!("api_versions = [{:?}]", id.trim()));
    for (file, line) in
        [("page/chat.js", &in_page), ("dunlin.toml", &in_settings), ("cluster/node-3.toml", &in_settings)]
    {
        assert!(fs::read_to_string(web.join(file)).unwrap().contains(line), "{file} lacks {line}");
    }
}

#[test]
fn a_node_does_not_run_without_the_logins_of_a_settings_file_that_it_has_not_read() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("dunlin.toml"), "[clients.jwt]\nkeys = 'login.pem'").unwrap();
    for command in ["check-config", "serve"] {
        let output = dunlin(dir.path(), &[command, "--set", "clients.listen=127.0.0.1:0"]);
        assert_eq!(output.status.code(), Some(2), "{command}");
        assert!(text(&output.stderr).contains("without the logins of [clients.jwt]"), "{command}");
    }
}

#[test]
fn check_config_warns_of_a_settings_file_that_it_has_not_read() {
    let dir = tempfile::tempdir().unwrap();
    let check = |flags: &[&str]| {
        let command = ["check-config", "--set", "clients.listen=127.0.0.1:3250"];
        let checked = dunlin(dir.path(), &[&command, flags].concat());
        assert!(checked.status.success(), "{}", text(&checked.stderr));
        text(&checked.stderr).contains("warning: ./dunlin.toml was not read")
    };
    assert!(!check(&[]));

    fs::write(dir.path().join("dunlin.toml"), "").unwrap();
    assert!(check(&[]));
    assert!(!check(&["--config", "dunlin.toml"]));
}

#[test]
fn check_config_compiles_the_typescript_game_and_keeps_its_rooms_private() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("pond-game");
    let made = dunlin_new(&folder, &["--typescript"]);
    assert!(text(&made.stdout).contains("dunlin dev rooms.ts"), "{}", text(&made.stderr));
    assert_settings_are_valid(&folder);

    let shown = dunlin(&folder, &["check-config", "--config", "dunlin.toml", "--show"]);
    assert!(text(&shown.stdout).contains("directory = \"data\""), "{}", text(&shown.stdout));

    fs::write(folder.join("broken.ts"), "\nconst = 1;").unwrap();
    fs::write(folder.join("page/token.txt"), "a".repeat(32)).unwrap();
    for (script, setting, error) in [
        ("broken.ts", "log.level=info", "broken.ts:2"),
        ("rooms.ts", "scripts.authority=page/token.txt", "expected a certificate in PEM"),
        ("rooms.ts", "scripts.public=.", "contains `scripts.main`"),
        ("rooms.ts", "admin.token_file=page/token.txt", "contains `admin.token_file`"),
    ] {
        let checked = dunlin(&folder, &["check-config", script, "--set", setting]);
        assert_eq!(checked.status.code(), Some(2));
        assert!(text(&checked.stderr).contains(error), "{}", text(&checked.stderr));
    }

    // A script also runs without settings.
    fs::remove_file(folder.join("dunlin.toml")).unwrap();
    let checked = dunlin(&folder, &["check-config", "rooms.ts", "--set", "node.services=Pond", "--show"]);
    assert!(text(&checked.stdout).contains("127.0.0.1:3250"), "{}", text(&checked.stderr));
    assert!(text(&checked.stderr).contains("note: each room runs"), "{}", text(&checked.stderr));
}
