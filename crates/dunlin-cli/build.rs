//! Lists the source files of dunlin's libraries, which the command contains: a project of `dunlin new` then builds against the source of its command,
//! wherever that was built. Read next: `src/source.rs`.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Files of the workspace that the libraries need.
const SHARED: [&str; 5] = ["Cargo.lock", "Cargo.toml", "LICENSE-APACHE", "LICENSE-MIT", "rustfmt.toml"];

/// Crates that servers do not depend on.
const TOOLS: [&str; 3] = ["dunlin-cli", "dunlin-demo", "dunlin-ui-tests"];

/// The parts of a crate that its library is built from.
const PARTS: [&str; 5] = ["Cargo.toml", "README.md", "build.rs", "page", "src"];

/// Extensions of source files. Other files, such as the backups of an editor, stay out of the command.
const EXTENSIONS: [&str; 7] = ["css", "html", "js", "md", "rs", "sql", "toml"];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../..");
    let mut files = SHARED.map(str::to_owned).to_vec();
    for name in names(&root.join("crates"))?.iter().filter(|name| !TOOLS.contains(&name.as_str())) {
        let parts = PARTS.iter().map(|part| format!("crates/{name}/{part}"));
        for part in parts.filter(|part| root.join(part).exists()) {
            println!("cargo::rerun-if-changed=../../{part}");
            collect(&root, part, &mut files)?;
        }
    }
    // A new crate is listed in the manifest of the workspace.
    println!("cargo::rerun-if-changed=../../Cargo.toml");

    let mut list = String::from("&[\n");
    for path in files {
        let content = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/../../\", {path:?}))");
        writeln!(list, "    ({path:?}, {content}),")?;
    }
    fs::write(PathBuf::from(env::var("OUT_DIR")?).join("files.rs"), list + "]\n")?;
    Ok(())
}

/// Adds the source files at or below `path`, which is relative to `root`.
fn collect(root: &Path, path: String, files: &mut Vec<String>) -> io::Result<()> {
    if root.join(&path).is_dir() {
        for name in names(&root.join(&path))? {
            collect(root, format!("{path}/{name}"), files)?;
        }
    } else if path.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension)) {
        files.push(path);
    }
    Ok(())
}

/// The names in a folder without hidden ones, sorted, so that the same source gives the same binary.
fn names(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.extend(entry?.file_name().into_string().ok().filter(|name| !name.starts_with('.')));
    }
    names.sort();
    Ok(names)
}
