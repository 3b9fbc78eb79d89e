//! `cargo xtask tidy`: the rules of the tree that the compiler does not check.
//!
//! Reads the tracked and untracked files, except ignored ones, and cargo's metadata, and prints one line for each
//! finding. Each rule is a pure function over text; only this file does IO. Read next: `tidy/sources.rs`, the rules
//! for source files.

use std::fmt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cargo_metadata::MetadataCommand;

mod addresses;
mod allowances;
mod checkout;
mod crates;
mod documents;
mod identifiers;
mod json;
mod layers;
mod lines;
mod markdown;
mod prose;
mod sources;
mod steps;
mod syntax;
mod versions;
mod wording;

use crate::lab::{output, root};
use allowances::Allowances;

/// Files that may be longer than the limit, each with its reason.
const ALLOWANCES: &str = "xtask/tidy-allow.txt";

/// The release whose files may keep their long lines of comments.
const LONG_COMMENTS_UNTIL: &str = "84bf08cb";

/// A broken rule: its place, and how to fix it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    place: String,
    fault: String,
}

impl Finding {
    fn new(place: impl Into<String>, fault: impl Into<String>) -> Self {
        Self { place: place.into(), fault: fault.into() }
    }

    fn at_line(path: &str, line: usize, fault: impl Into<String>) -> Self {
        Self::new(format!("{path}:{line}"), fault)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.fault)
    }
}

/// A file of the tree, with its path from the root. `text` is empty for a binary file.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    path: String,
    text: String,
}

impl Source {
    fn extension(&self) -> &str {
        self.name().rsplit_once('.').map_or("", |(_, extension)| extension)
    }

    /// Whether the file is a page for users, in English.
    fn is_manual(&self) -> bool {
        let is_in_book = self.path.starts_with("docs/") && !self.path.starts_with("docs/zh-CN/");
        (is_in_book && self.extension() == "md")
            || ["README.md", "CHANGELOG.md"].contains(&self.path.as_str())
    }

    fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

/// Arguments of `tidy`.
#[derive(Debug, clap::Args)]
pub(crate) struct TidyArguments {
    /// List only the findings of wording, under this folder; `.` is the whole tree.
    #[arg(long, value_name = "FOLDER")]
    wording: Option<String>,
}

/// Checks the tree and prints the findings.
///
/// # Errors
///
/// When a rule is broken, or git or cargo fails.
pub(crate) fn run(arguments: &TidyArguments) -> Result<()> {
    let root = root()?;
    let paths = tracked(&root)?;
    let mut files = Vec::new();
    for path in &paths {
        files.extend(read(&root, path)?);
    }
    let wording = wording::check(&files);
    if let Some(folder) = &arguments.wording {
        let is_within = |finding: &Finding| folder == "." || finding.place.starts_with(folder.as_str());
        return report(&wording.into_iter().filter(is_within).collect::<Vec<_>>(), files.len());
    }
    let allowances = read(&root, ALLOWANCES)?.map(|source| source.text).unwrap_or_default();
    let metadata = MetadataCommand::new()
        .current_dir(&root)
        .exec()
        .context("cannot read the metadata of the workspace")?;

    let mut findings = Vec::new();
    let (allowances, faults) = Allowances::parse(ALLOWANCES, &allowances);
    findings.extend(faults);
    findings.extend(sources::check(&files, &allowances));
    findings.extend(documents::check(&files));
    findings.extend(lines::check(&files));
    findings.extend(long_comments(&root, &files));
    findings.extend(layers::check(&files));
    findings.extend(files.iter().flat_map(addresses::check));
    findings.extend(files.iter().flat_map(json::check));
    findings.extend(syntax::check(&files));
    findings.extend(crates::check(&metadata));
    findings.extend(crates::check_one_node(&one_node_tree(&root)?));
    findings.extend(versions::check(&metadata));
    findings.extend(wording);
    findings.extend(paths.iter().filter_map(|path| stale_lock(&root, path)));
    findings
        .extend(paths.iter().filter(|path| root.join(path).is_symlink()).map(|path| checkout::link(path)));
    findings.extend(checkout::line_ends(&list_files(&root, &["--eol"])?));
    findings.extend(checkout::names(&paths));
    findings.sort();
    findings.dedup();
    report(&findings, files.len())
}

#[expect(clippy::print_stdout, reason = "the findings are the output of this task")]
fn report(findings: &[Finding], files: usize) -> Result<()> {
    for finding in findings {
        println!("{finding}");
    }
    if !findings.is_empty() {
        bail!("{} findings in {files} files", findings.len());
    }
    println!("tidy: {files} files, no findings");
    Ok(())
}

/// Checks the comments of new files. A shallow clone lacks the history that shows which files are new.
#[expect(clippy::print_stdout, reason = "CI reads from the output which checks did not run")]
fn long_comments(root: &Path, files: &[Source]) -> Vec<Finding> {
    let mut git = Command::new("git");
    git.current_dir(root).args(["ls-tree", "-r", "--name-only", LONG_COMMENTS_UNTIL]);
    let Ok(older) = output(git, Duration::from_secs(60)) else {
        println!("NOT RUN: the length of comments: git cannot list the files of {LONG_COMMENTS_UNTIL}");
        return Vec::new();
    };
    lines::check_comments(files, &older.lines().collect())
}

/// The crates that a program with one node compiles, one a line.
fn one_node_tree(root: &Path) -> Result<String> {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root).args(["tree", "--package", "dunlin", "--no-default-features"]);
    cargo.args(["--edges", "normal", "--prefix", "none"]);
    // The environment may unify the features of all packages.
    cargo.env("CARGO_RESOLVER_FEATURE_UNIFICATION", "selected");
    output(cargo, Duration::from_secs(60))
}

/// Finds an outdated lock file of a nested workspace, which builds of this workspace do not update.
fn stale_lock(root: &Path, path: &str) -> Option<Finding> {
    let folder = path.strip_suffix("/Cargo.lock")?;
    let mut cargo = MetadataCommand::new();
    cargo.manifest_path(root.join(folder).join("Cargo.toml")).other_options(["--locked".to_owned()]);
    let error = cargo.exec().err()?.to_string();
    let why = error.lines().next().unwrap_or_default();
    Some(Finding::new(path, format!("`cargo metadata --locked` in {folder} fails: {why}")))
}

/// Resolves `target`, relative to the file at `path`, to a path from the root; `None` outside of the tree.
fn resolve(path: &str, target: &str) -> Option<String> {
    let mut parts: Vec<&str> = path.split('/').collect();
    parts.pop();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// Paths of all files that git tracks or would track.
fn tracked(root: &Path) -> Result<Vec<String>> {
    Ok(list_files(root, &[])?.split('\0').filter(|path| !path.is_empty()).map(str::to_owned).collect())
}

/// What `git ls-files` prints with these flags for those files, with a NUL after each.
fn list_files(root: &Path, flags: &[&str]) -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(root).args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"]).args(flags);
    let listed = git.output().context("cannot run git")?;
    if !listed.status.success() {
        bail!("git ls-files failed: {}", String::from_utf8_lossy(&listed.stderr).trim());
    }
    String::from_utf8(listed.stdout).context("a path of the tree is not UTF-8")
}

/// Reads a file; `None` when it was deleted or is a folder.
fn read(root: &Path, path: &str) -> Result<Option<Source>> {
    let whole = root.join(path);
    if !whole.is_file() {
        return Ok(None);
    }
    let bytes = std::fs::read(&whole).with_context(|| format!("cannot read {path}"))?;
    Ok(Some(Source { path: path.to_owned(), text: String::from_utf8(bytes).unwrap_or_default() }))
}
