//! The npm packages: the command's launcher with the rooms' API, one platform's binary, and the web client.
//!
//! The launcher has no dependencies here, so these files install without a registry. `packaging/publish` adds
//! an optional dependency on each platform that was built, and npm then installs the one that matches.
//!
//! Invariant: the launcher and the client are identical for all targets, so any build can supply them.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::archive::{Archive, compress};
use super::{Release, licenses, read, write};

const LAUNCHER: &str = "@dunlin/cli";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Target triple prefixes, with Node's `process.platform` and `process.arch`.
const PLATFORMS: [(&str, &str, &str); 4] = [
    ("aarch64-apple-darwin", "darwin", "arm64"),
    ("x86_64-apple-darwin", "darwin", "x64"),
    ("aarch64-unknown-linux-", "linux", "arm64"),
    ("x86_64-unknown-linux-", "linux", "x64"),
];

/// The files that both the launcher's package and the binary's package contain.
const DOCUMENTS: [&str; 3] = ["LICENSE-APACHE", "LICENSE-MIT", "packaging/npm/README.md"];

/// `js` has the runner, on which `dunlin/testing` builds, and the types of rooms.
const LAUNCHER_FILES: [&str; 3] =
    ["packaging/npm/dunlin", "packaging/npm/launch.cjs", "crates/dunlin-scripts/js"];

/// Writes the packages, and returns their paths. `folder` contains the archive's files.
pub(super) fn write_all(release: &Release, folder: &Path) -> Result<Vec<PathBuf>> {
    let mut packages = vec![client(release)?];
    if let Some(manifest) = binary_manifest(&release.target) {
        let documents = DOCUMENTS.map(|file| release.root.join(file));
        let binary =
            ["dunlin", "dunlin.cdx.json", "LICENSE-TYPESCRIPT", licenses::FILE].map(|file| folder.join(file));
        let launcher = LAUNCHER_FILES.map(|file| release.root.join(file));
        packages.push(pack(release, &manifest, &[&documents[..], &binary].concat())?);
        packages.push(pack(release, &launcher_manifest(), &[&documents[..], &launcher].concat())?);
    }
    Ok(packages)
}

/// A `package.json`. It stays text, because the order of the conditions in `exports` matters.
struct Manifest {
    name: String,
    text: String,
}

impl Manifest {
    fn new(name: String, mut fields: Value) -> Self {
        fields["name"] = json!(name);
        fields["version"] = json!(VERSION);
        fields["license"] = json!(env!("CARGO_PKG_LICENSE"));
        Self { name, text: format!("{fields:#}\n") }
    }
}

fn client(release: &Release) -> Result<PathBuf> {
    #[derive(serde::Deserialize)]
    struct Fields {
        name: String,
        version: String,
        files: Vec<String>,
    }

    let folder = release.root.join("clients/web");
    let text = read(&folder.join("package.json"))?;
    let Fields { name, version, files } =
        serde_json::from_str(&text).context("cannot parse the web client's package.json")?;
    ensure!(version == VERSION, "the web client is version {version}, but the workspace is {VERSION}");
    let files: Vec<_> = files.iter().map(|file| folder.join(file)).collect();
    pack(release, &Manifest { name, text }, &files)
}

fn launcher_manifest() -> Manifest {
    let fields = json!({
        "description": "The dunlin command: a realtime server for multiplayer games, chat and live web pages",
        "keywords": ["realtime", "websocket", "multiplayer", "game-server"],
        "bin": { "dunlin": "dunlin" },
        "exports": {
            ".": "./js/testing/dunlin.js",
            "./testing": "./js/testing/index.js",
            "./dunlin": "./dunlin",
            "./package.json": "./package.json",
        },
        "engines": { "node": ">=26" },
    });
    Manifest::new(LAUNCHER.to_owned(), fields)
}

/// Returns `None` if the launcher doesn't support the target.
fn binary_manifest(target: &str) -> Option<Manifest> {
    let (_, os, cpu) = PLATFORMS.iter().find(|(prefix, ..)| target.starts_with(prefix))?;
    let mut fields = json!({
        "description": format!("The {target} binary for {LAUNCHER}"),
        "os": [os],
        "cpu": [cpu],
        // Yarn would otherwise keep the binary in a ZIP file, where it can't run.
        "preferUnplugged": true,
    });
    // A musl binary is static, so it runs with any C library.
    if target.ends_with("-gnu") {
        fields["libc"] = json!(["glibc"]);
    }
    Some(Manifest::new(format!("{LAUNCHER}-{os}-{cpu}"), fields))
}

/// Writes a package with `sources` at its top level, under the file name that `npm pack` would choose.
fn pack(release: &Release, manifest: &Manifest, sources: &[PathBuf]) -> Result<PathBuf> {
    let mut archive = Archive::without_dirs(release.time);
    archive.add_file("package/package.json", 0o644, manifest.text.as_bytes())?;
    for source in sources {
        let name = source.file_name().context("a file has a name")?.to_string_lossy();
        archive.add_path(source, &format!("package/{name}"))?;
    }
    let name = manifest.name.trim_start_matches('@').replace('/', "-");
    let path = release.out.join(format!("{name}-{VERSION}.tgz"));
    write(&path, &compress(&archive.finish()?)?)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_of_the_workflow_has_its_own_package() {
        let workflow = include_str!("../../../.github/workflows/release.yml");
        let targets = workflow.lines().filter_map(|line| line.split_once(", target: ")?.1.strip_suffix(" }"));
        let names: Vec<_> = targets.map(|target| binary_manifest(target).unwrap().name).collect();
        let platforms = ["linux-x64", "linux-arm64", "darwin-arm64", "darwin-x64"];
        assert_eq!(names, platforms.map(|platform| format!("@dunlin/cli-{platform}")));
    }

    #[test]
    fn only_a_dynamically_linked_binary_requires_glibc() {
        assert!(binary_manifest("x86_64-unknown-linux-gnu").unwrap().text.contains("glibc"));
        assert!(!binary_manifest("x86_64-unknown-linux-musl").unwrap().text.contains("libc"));
    }
}
