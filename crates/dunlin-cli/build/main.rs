//! Embeds the source of dunlin's libraries and clients in the CLI, so that a `dunlin new` project builds
//! against the same source as the CLI that created it. Read next: `src/source.rs`.

#![expect(clippy::print_stdout, reason = "cargo reads its instructions there")]

mod commit;
mod libraries;

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use flate2::Compression;
use flate2::write::DeflateEncoder;

use crate::libraries::{without_omitted_tables, without_tests};

/// Workspace files that the libraries need. Adding a crate changes the first two.
const SHARED: [&str; 5] = ["Cargo.lock", "Cargo.toml", "LICENSE-APACHE", "LICENSE-MIT", "rustfmt.toml"];

/// Crates that servers do not depend on.
const TOOLS: [&str; 2] = ["dunlin-cli", "dunlin-demo"];

/// The parts of a crate that its library is built from.
const PARTS: [&str; 7] = ["Cargo.toml", "README.md", "build.rs", "js", "page", "src", "vendor"];

/// Client directories that contain tests, build output or the sources of generated files.
const OMITTED_OF_CLIENTS: [&str; 8] =
    ["Tests~", "bin", "checks", "node_modules", "obj", "src", "test", "testing"];

/// Endings of the names of source files. Other files, such as the backups of an editor, stay out.
const ENDINGS: &str = "-APACHE -MIT LICENSES .asmdef .cjs .cs .csproj .css .html .js .jslib .json .lock .md .meta .props .rs .rsp .sql .toml .ts";

/// File contents, keyed by path relative to the workspace root.
type Files = BTreeMap<String, String>;

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../..");
    commit::record(&root);

    let mut parts = SHARED.map(str::to_owned).to_vec();
    for name in names(&root.join("crates"))?.iter().filter(|name| !TOOLS.contains(&name.as_str())) {
        parts.extend(PARTS.iter().map(|part| format!("crates/{name}/{part}")));
    }
    let mut files = Files::new();
    for part in parts.into_iter().filter(|part| root.join(part).exists()) {
        collect(&root, part, &[], &mut files)?;
    }
    collect(&root, "clients".to_owned(), &OMITTED_OF_CLIENTS, &mut files)?;
    // Watch only files: adding one also changes a file that refers to it, while directories change whenever a
    // client is built.
    for path in files.keys() {
        println!("cargo::rerun-if-changed=../../{path}");
    }
    remove_tests(&mut files);
    Ok(fs::write(PathBuf::from(env::var("OUT_DIR")?).join("files.deflate"), pack(&files)?)?)
}

/// Packs alternating NUL-terminated paths and contents, which compress to under a quarter of their size.
fn pack(files: &Files) -> io::Result<Vec<u8>> {
    let mut packed = DeflateEncoder::new(Vec::new(), Compression::new(4));
    for (path, text) in files {
        if text.contains('\0') {
            return Err(io::Error::other(format!("{path} contains NUL")));
        }
        write!(packed, "{path}\0{text}\0")?;
    }
    packed.finish()
}

/// Adds the source files at or below `path`, which is relative to `root`.
fn collect(root: &Path, path: String, omitted: &[&str], files: &mut Files) -> io::Result<()> {
    let whole = root.join(&path);
    if whole.is_dir() {
        for name in names(&whole)?.iter().filter(|name| !omitted.contains(&name.as_str())) {
            collect(root, format!("{path}/{name}"), omitted, files)?;
        }
    } else if ENDINGS.split(' ').any(|ending| path.ends_with(ending)) {
        files.insert(path, fs::read_to_string(whole)?);
    }
    Ok(())
}

fn remove_tests(files: &mut Files) {
    let mut omitted = Vec::new();
    for (path, text) in files.iter_mut() {
        if path.ends_with("Cargo.toml") {
            *text = without_omitted_tables(text);
        } else if let Some(module) = path.strip_suffix(".rs") {
            let folder = module.trim_end_matches("/mod").trim_end_matches("/lib");
            let (kept, modules) = without_tests(text);
            for name in modules {
                omitted.extend([format!("{folder}/{name}.rs"), format!("{folder}/{name}/")]);
            }
            *text = kept;
        }
    }
    files.retain(|path, _| !omitted.iter().any(|start| path.starts_with(start)));
}

/// Lists a directory's entries, except hidden ones.
fn names(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.extend(entry?.file_name().into_string().ok().filter(|name| !name.starts_with('.')));
    }
    Ok(names)
}
