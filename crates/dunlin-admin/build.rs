//! Finds the commit recorded in this copy of the source. Read next: `src/commit.rs`.
//!
//! Does not run git: the enclosing repository may be the user's, and in a dunlin clone every commit would
//! rebuild this crate and its dependents.

use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-env-changed=DUNLIN_COMMIT");
    println!("cargo::rerun-if-changed=commit.txt");
    // `dunlin source` and `git archive` fill in the file.
    let in_file = fs::read_to_string("commit.txt").ok();
    let candidates = [env::var("DUNLIN_COMMIT").ok(), in_file, of_package(), of_git_dependency()];
    let is_hash = |text: &&str| text.len() >= 7 && text.chars().all(|c| c.is_ascii_hexdigit());
    if let Some(commit) = candidates.iter().flatten().map(|text| text.trim()).find(is_hash) {
        println!("cargo::rustc-env=DUNLIN_RECORDED_COMMIT={commit}");
    }
}

/// Returns the commit recorded by `cargo package`.
fn of_package() -> Option<String> {
    let record = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(record.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_owned())
}

/// Cargo marks its checkout of a git URL with a file, and names the folder after the commit.
fn of_git_dependency() -> Option<String> {
    let mark = fs::canonicalize("../../.cargo-ok").ok()?;
    Some(mark.parent()?.file_name()?.to_str()?.to_owned())
}
