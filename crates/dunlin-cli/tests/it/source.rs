//! Tests the copy that `dunlin source` writes: its contents, its origin, and when it is replaced. CI also
//! builds it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::project::{dunlin, root, text};

const LIBRARY: &str = "crates/dunlin/src/lib.rs";

/// A folder with a copy.
struct Project(TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        project.source(&[]).unwrap();
        project
    }

    fn source(&self, args: &[&str]) -> Result<(), String> {
        let output = dunlin(self.0.path(), &[&["source"], args].concat());
        if output.status.success() { Ok(()) } else { Err(text(&output.stderr)) }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join("third-party/dunlin").join(path)
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap()
    }

    fn write(&self, path: &str, content: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), content).unwrap();
    }

    fn origin(&self) -> Value {
        serde_json::from_str(&self.read("origin.json")).unwrap()
    }

    fn files(&self) -> Vec<String> {
        self.origin()["files"].as_object().unwrap().keys().cloned().collect()
    }
}

#[test]
fn the_command_and_its_copy_name_the_same_version_and_commit() {
    let (project, version) = (Project::new(), env!("CARGO_PKG_VERSION"));
    let (origin, commit) = (project.origin(), option_env!("DUNLIN_CLONE_COMMIT").or(dunlin_admin::commit()));
    assert_eq!((origin["version"].as_str(), origin["commit"].as_str()), (Some(version), commit));
    assert_eq!(project.read("crates/dunlin-admin/commit.txt").trim(), commit.unwrap_or("unknown"));
    let short = commit.map(|commit| format!(" ({commit:.7})")).unwrap_or_default();
    assert_eq!(text(&dunlin(&root(), &["--version"]).stdout), format!("dunlin {version}{short}\n"));
}

#[test]
fn clients_and_files_for_deployment_have_the_version_of_the_command() {
    for (path, line) in [
        ("clients/csharp/Dotnet~/Dunlin.Client.csproj", "<Version>#<"),
        ("clients/csharp/Runtime/Core/DunlinClient.cs", "Version = \"#\""),
        ("clients/csharp/package.json", "\"version\": \"#\""),
        ("clients/web/dunlin.js", "VERSION = \"#\""),
        ("clients/web/package.json", "\"version\": \"#\""),
        ("packaging/helm/Chart.yaml", "version: #\nappVersion: #\n"),
        ("packaging/kubernetes/kustomization.yaml", "newTag: #\n"),
    ] {
        let line = line.replace('#', env!("CARGO_PKG_VERSION"));
        assert!(fs::read_to_string(root().join(path)).unwrap().contains(&line), "{path} lacks {line}");
    }
}

#[test]
fn the_copy_has_both_clients_and_no_tests() {
    let project = Project::new();
    let package: Value = serde_json::from_str(&project.read("clients/web/package.json")).unwrap();
    for file in package["files"].as_array().unwrap() {
        assert!(project.path("clients/web").join(file.as_str().unwrap()).exists(), "{file}");
    }
    assert_is_copied(&root().join("clients/csharp/Runtime"), &project.path("clients/csharp/Runtime"));
    for file in ["package.json", "Dotnet~/Build.props", "Dotnet~/Dunlin.Client.csproj", "Samples~/Chat"] {
        assert!(project.path("clients/csharp").join(file).exists(), "{file}");
    }
    let is_of_test = |line: &str| {
        let starts = ["#[test]", "#[tokio::test", "mod tests", "[dev-dependencies]"];
        starts.iter().any(|start| line.trim_start().starts_with(start))
    };
    for path in project.files() {
        assert!(!path.to_lowercase().contains("/tests") && !path.contains(".test."), "{path}");
        assert!(!project.read(&path).lines().any(is_of_test), "{path}");
    }
}

fn assert_is_copied(original: &Path, copy: &Path) {
    assert!(copy.exists(), "{}", copy.display());
    let names = fs::read_dir(original).into_iter().flatten().map(|entry| entry.unwrap().file_name());
    for name in names.filter(|name| !name.to_string_lossy().starts_with('.')) {
        assert_is_copied(&original.join(&name), &copy.join(&name));
    }
}

#[test]
fn an_edited_copy_is_only_replaced_by_force() {
    let project = Project::new();
    let original = project.read(LIBRARY);
    project.write(LIBRARY, "mine");
    project.write("clients/csharp/Dotnet~/Mine.cs", "");
    fs::remove_file(project.path("rustfmt.toml")).unwrap();
    let expected = "error: the copy in third-party/dunlin was edited:
  added    clients/csharp/Dotnet~/Mine.cs
  changed  crates/dunlin/src/lib.rs
  removed  rustfmt.toml
To replace these files anyway, and lose any edits, add --force.
";
    assert_eq!(project.source(&[]).unwrap_err(), expected);
    fs::remove_file(project.path("origin.json")).unwrap();
    assert!(project.source(&[]).unwrap_err().contains("may have been edited"));
    assert_eq!(project.read(LIBRARY), "mine");

    project.source(&["--force"]).unwrap();
    assert_eq!(project.read(LIBRARY), original);
    assert!(!project.path("clients/csharp/Dotnet~/Mine.cs").exists());
}

#[test]
fn line_endings_and_the_files_of_tools_are_no_edit() {
    let project = Project::new();
    for path in ["Cargo.toml", "origin.json", LIBRARY] {
        project.write(path, &project.read(path).replace('\n', "\r\n"));
    }
    for path in ["crates/.DS_Store", "Cargo.toml~", "Cargo.lock", "target/a", "clients/csharp/Dotnet~/obj/a"]
    {
        project.write(path, "");
    }
    project.source(&[]).unwrap();
    assert!(!project.read(LIBRARY).contains('\r'));
}

#[test]
fn an_older_copy_is_replaced_and_a_newer_one_is_not() {
    let project = Project::new();
    let own = project.origin();
    for (field, value, is_newer) in [
        ("version", json!("0.1.0"), false),
        ("version", json!("10.0.0"), true),
        // Only a CLI built from a clone knows its commit time.
        ("commit_time", json!(u64::MAX), own["commit_time"].is_u64()),
    ] {
        let mut origin = own.clone();
        origin[field] = value;
        project.write("origin.json", &origin.to_string());
        let rejection = project.source(&[]).err().unwrap_or_default();
        assert_eq!(rejection.contains("newer than this command"), is_newer, "{field}: {rejection}");
        assert_eq!(project.origin() != own, is_newer, "{field}");
    }
}

#[test]
fn an_update_removes_the_folders_of_crates_that_no_longer_exist() {
    let project = Project::new();
    let manifest = "crates/dunlin-bridge/Cargo.toml";
    project.write(manifest, &project.read(LIBRARY));
    let mut origin = project.origin();
    origin["files"][manifest] = origin["files"][LIBRARY].clone();
    origin["checksum"] = checksum_of_all(&origin["files"]).into();
    project.write("origin.json", &origin.to_string());

    project.source(&[]).unwrap();

    // Cargo takes every folder in `crates` for a member, so even an empty one would break the build.
    assert!(!project.path("crates/dunlin-bridge").exists());
    assert!(project.path("crates/dunlin-api/Cargo.toml").is_file());
}

/// The checksum of a copy whose files have these checksums.
fn checksum_of_all(files: &Value) -> String {
    let files: BTreeMap<String, String> = serde_json::from_value(files.clone()).unwrap();
    let lines: String = files.iter().map(|(path, checksum)| format!("{checksum} {path}\n")).collect();
    base16ct::lower::encode_string(&Sha256::digest(lines)[..8])
}

#[test]
fn a_stored_origin_tells_an_edited_copy_from_an_unchanged_one() {
    let project = Project(tempfile::tempdir().unwrap());
    let manifest = "# A copy of dunlin's libraries. `dunlin source` updates it; origin.json has its version.\n\
        [workspace]\nresolver = \"3\"\nmembers = [\"crates/*\"]\n";
    project.write("origin.json", include_str!("../data/origin-2d1f146.json"));
    project.write("Cargo.toml", manifest);
    project.write("LICENSE-MIT", "mine");
    let rejection = project.source(&[]).unwrap_err();
    assert!(rejection.contains("was edited:\n  changed  LICENSE-MIT\nTo replace"), "{rejection}");
    project.write("LICENSE-MIT", &fs::read_to_string(root().join("LICENSE-MIT")).unwrap());
    project.source(&[]).unwrap();
}

#[test]
fn force_replaces_no_other_folder() {
    let project = Project::new();
    fs::write(project.0.path().join("Cargo.toml"), "[workspace]\n").unwrap();
    assert!(project.source(&[".", "--force"]).unwrap_err().contains("not a copy of dunlin's source"));
    assert!(!dunlin(&project.path(""), &["source", ".", "--force"]).status.success());
    assert!(project.path(LIBRARY).is_file());
}

#[test]
fn a_game_on_node_depends_on_local_packages_that_the_command_updates() {
    let project = Project(tempfile::tempdir().unwrap());
    let folder = project.0.path();
    let made = dunlin(folder, &["new", ".", "--name", "pond", "--node"]);
    assert!(text(&made.stdout).contains("npm run dev"), "{}", text(&made.stderr));

    let manifest = |folder: &Path| -> Value {
        serde_json::from_slice(&fs::read(folder.join("package.json")).unwrap()).unwrap()
    };
    let game = manifest(folder);
    for (list, name) in [("dependencies", "dunlin"), ("devDependencies", "@dunlin/client")] {
        let path = game[list][name].as_str().unwrap().strip_prefix("file:").unwrap();
        assert_eq!(manifest(&folder.join(path))["name"], name);
    }

    let files = project.files();
    project.source(&[]).unwrap();
    project.write("clients/web/sync.js", "edited");
    assert!(project.source(&[]).unwrap_err().contains("changed  clients/web/sync.js"));
    project.source(&["--force"]).unwrap();
    assert_ne!(project.read("clients/web/sync.js"), "edited");
    assert_eq!(project.files(), files);
    assert!(!project.path(LIBRARY).exists());
}

#[test]
fn an_npm_project_gets_no_rust_source_unless_it_has_a_crate() {
    for (manifests, has_rust) in [(&["package.json"][..], false), (&["package.json", "Cargo.toml"][..], true)]
    {
        let project = Project(tempfile::tempdir().unwrap());
        for manifest in manifests {
            fs::write(project.0.path().join(manifest), "{}").unwrap();
        }
        project.source(&[]).unwrap();

        let is_rust = |path: &String| Path::new(path).extension().is_some_and(|extension| extension == "rs");
        assert_eq!(project.files().iter().any(is_rust), has_rust, "{manifests:?}");
        assert!(project.path("clients/web/package.json").is_file());
        assert!(project.path("crates/dunlin-scripts/js/package.json").is_file());
    }
}

/// Creates a project from a template.
fn project_of(flags: &[&str]) -> Project {
    let project = Project(tempfile::tempdir().unwrap());
    let made = dunlin(project.0.path(), &[&["new", ".", "--name", "pond"], flags].concat());
    assert!(made.status.success(), "{flags:?}: {}", text(&made.stderr));
    project
}

/// The content of a module in some other release.
const OTHER_MODULE: &str = "// Another release of dunlin.";
const OTHER_CHECKSUM: &str = "19d33be6e7f9cc69";

/// Changes a copied module and the record, as if another release had written both.
fn write_as_release(project: &Path, path: &str, version: &str) {
    let record_path = project.join(".dunlin-copies.json");
    let mut record: Value = serde_json::from_slice(&fs::read(&record_path).unwrap()).unwrap();
    assert!(record["files"][path].is_string(), "{path}");
    record["files"][path] = json!(OTHER_CHECKSUM);
    record["version"] = json!(version);
    fs::write(record_path, record.to_string()).unwrap();
    fs::write(project.join(path), OTHER_MODULE).unwrap();
}

#[test]
fn an_update_replaces_the_copied_modules_of_each_template() {
    let templates: [(&[&str], &str); 7] = [
        (&["--typescript"], "page/sync.js"),
        (&["--typescript"], "dunlin.d.ts"),
        (&["--game"], "page/dunlin.js"),
        (&["--board"], "third-party/dunlin-client/package.json"),
        (&["--http", "express"], "page/channels.js"),
        (&["--http", "rails"], "public/dunlin.js"),
        (&["--http", "spring"], "src/main/resources/static/dunlin.js"),
    ];
    for (flags, path) in templates {
        let project = project_of(flags);
        let folder = project.0.path();
        let current = fs::read_to_string(folder.join(path)).unwrap();
        write_as_release(folder, path, "0.1.0");

        let updated = dunlin(folder, &["source"]);
        assert!(updated.status.success(), "{flags:?}: {}", text(&updated.stderr));
        assert_eq!(Vec::from_iter(text(&updated.stdout).lines().skip(1)), [format!("updated {path}")]);
        assert_eq!(fs::read_to_string(folder.join(path)).unwrap(), current);
    }
}

#[test]
fn one_edited_module_keeps_all_files_until_the_update_is_forced() {
    let project = project_of(&["--typescript"]);
    let folder = project.0.path();
    let read = |path| fs::read_to_string(folder.join(path)).unwrap();
    let current = ["page/dunlin.js", "page/sync.js"].map(read);
    write_as_release(folder, "page/dunlin.js", "0.1.0");
    fs::write(folder.join("page/sync.js"), "mine").unwrap();
    // Git changes line endings on Windows.
    fs::write(folder.join("page/predict.js"), read("page/predict.js").replace('\n', "\r\n")).unwrap();

    let rejection = project.source(&[]).unwrap_err();
    assert!(rejection.contains("unknown version:\n  page/sync.js\nTo replace"), "{rejection}");
    assert_eq!(["page/dunlin.js", "page/sync.js"].map(read), [OTHER_MODULE, "mine"]);
    assert!(!project.path("").exists());

    project.source(&["--force"]).unwrap();
    assert_eq!(["page/dunlin.js", "page/sync.js"].map(read), current);
}

#[test]
fn a_project_with_only_modules_gets_the_source_only_on_request() {
    let project = project_of(&["--typescript"]);
    project.source(&[]).unwrap();
    assert!(!project.path("").exists());

    project.source(&["third-party/dunlin"]).unwrap();
    assert!(project.path(LIBRARY).exists());
}

#[test]
fn modules_of_a_newer_release_are_not_replaced() {
    let project = project_of(&["--typescript"]);
    write_as_release(project.0.path(), "page/dunlin.js", "10.0.0");
    let rejection = project.source(&[]).unwrap_err();
    assert!(rejection.contains("modules are 10.0.0") && rejection.contains("newer than"), "{rejection}");
}

#[test]
fn an_update_leaves_other_libraries_links_and_other_projects_alone() {
    let project = project_of(&["--typescript"]);
    let folder = project.0.path();
    let read = |path| fs::read_to_string(folder.join(path)).unwrap();
    fs::write(folder.join("page/react.js"), "React").unwrap();
    fs::write(folder.join("mine.js"), "mine").unwrap();
    std::os::unix::fs::symlink("../mine.js", folder.join("page/rows.js")).unwrap();
    write_as_release(folder, "page/sync.js", "0.1.0");

    let elsewhere = tempfile::tempdir().unwrap();
    project.source(&[elsewhere.path().to_str().unwrap(), "--force"]).unwrap();
    assert_eq!(read("page/sync.js"), OTHER_MODULE);

    project.source(&["--force"]).unwrap();
    assert_ne!(read("page/sync.js"), OTHER_MODULE);
    assert_eq!(["page/react.js", "mine.js"].map(read), ["React", "mine"]);
}

#[test]
fn an_update_replaces_the_room_module_but_not_a_page_script_with_its_name() {
    let project = project_of(&["--typescript"]);
    let script = project.0.path().join("page/room.js");
    let module = fs::read_to_string(&script).unwrap();
    fs::write(&script, format!("{module}// An edit.")).unwrap();
    project.source(&["--force"]).unwrap();
    assert_eq!(fs::read_to_string(&script).unwrap(), module);

    let own = r#"import { connect } from "./dunlin.js";"#;
    fs::write(&script, own).unwrap();
    project.source(&["--force"]).unwrap();
    assert_eq!(fs::read_to_string(&script).unwrap(), own);
}

#[test]
fn a_stored_record_tells_an_edited_module_from_an_unchanged_one() {
    let project = Project(tempfile::tempdir().unwrap());
    let folder = project.0.path();
    fs::write(folder.join(".dunlin-copies.json"), include_str!("../data/copies-0.2.0.json")).unwrap();
    fs::write(folder.join("dunlin.js"), "mine").unwrap();
    assert!(project.source(&[]).unwrap_err().contains("were edited"));
    fs::write(folder.join("dunlin.js"), OTHER_MODULE).unwrap();
    project.source(&[]).unwrap();
}
