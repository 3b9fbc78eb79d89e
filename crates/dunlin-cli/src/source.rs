//! `dunlin source`: writes the source of the libraries and clients that this command was built from.
//!
//! The copy is a separate workspace without tests or examples, or only its npm packages. `build/main.rs`
//! selects its files, and `source/origin.rs` decides whether an existing copy may be replaced.
//! `source/copies.rs` updates the files that a project has outside the copy.

mod copies;
mod origin;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use dunlin_node::cli::{OutputClosed, dunlin_version};
use flate2::bufread::DeflateDecoder;

pub(crate) use self::copies::{Copies, PACKAGE_FOLDER};
use self::origin::{Checksums, Origin, RECORD, checksum, is_ignored, objection};
use crate::new::{is_free, write};

/// File contents, keyed by path relative to the workspace root.
static FILES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let packed: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/files.deflate"));
    let text = io::read_to_string(DeflateDecoder::new(packed)).expect("the build script packs text");
    let mut parts = text.split_terminator('\0').map(str::to_owned);
    std::iter::from_fn(|| parts.next().zip(parts.next())).collect()
});

/// The modules that a page with synchronized rooms needs, and their types, by file name.
pub(crate) static WEB_MODULES: [(&str, &str); 4] = [
    ("dunlin.js", include_str!("../../../clients/web/dunlin.js")),
    ("dunlin.d.ts", include_str!("../../../clients/web/dunlin.d.ts")),
    ("sync.js", include_str!("../../../clients/web/sync.js")),
    ("sync.d.ts", include_str!("../../../clients/web/sync.d.ts")),
];

/// Additional modules for a page that uses channels.
pub(crate) static CHANNEL_MODULES: [(&str, &str); 6] = [
    ("channels.js", include_str!("../../../clients/web/channels.js")),
    ("channels.d.ts", include_str!("../../../clients/web/channels.d.ts")),
    ("changes.js", include_str!("../../../clients/web/changes.js")),
    ("changes.d.ts", include_str!("../../../clients/web/changes.d.ts")),
    ("rows.js", include_str!("../../../clients/web/rows.js")),
    ("rows.d.ts", include_str!("../../../clients/web/rows.d.ts")),
];

/// Additional modules for a page that uses prediction and matchmaking.
pub(crate) static GAME_MODULES: [(&str, &str); 4] = [
    ("matchmaking.js", include_str!("../../../clients/web/matchmaking.js")),
    ("matchmaking.d.ts", include_str!("../../../clients/web/matchmaking.d.ts")),
    ("predict.js", include_str!("../../../clients/web/predict.js")),
    ("predict.d.ts", include_str!("../../../clients/web/predict.d.ts")),
];

/// The copy's directory within a project. `cargo vendor` would wipe a directory named `vendor`.
pub(crate) const FOLDER: &str = "third-party/dunlin";

/// The marker that starts the copy's manifest or README. Only a directory with this marker is replaced.
const MARK: &str = "# A copy of dunlin's libraries.";

/// The text after the marker.
const WORKSPACE: &str = r#" `dunlin source` updates it; origin.json has its version.
[workspace]
resolver = "3"
members = ["crates/*"]
"#;

const GITIGNORE: &str = "/target
/Cargo.lock
/clients/csharp/**/bin
/clients/csharp/**/obj
# Parts of the C# client, which the usual rules for editors and Unity would ignore.
!*~/
!*.csproj
!*.meta
!*.rsp
# Part of dunlin-scripts, which the usual rule for `cargo vendor` would ignore.
!vendor/
";

/// The directories of the npm packages `@dunlin/client` and `dunlin`, and the prefix of their licenses.
const NPM_PATHS: [&str; 3] = ["clients/web/", "crates/dunlin-scripts/js/", "LICENSE-"];

/// The text after the marker in a copy of these packages.
const NPM_README: &str = "

These are the npm packages `@dunlin/client` and `dunlin`. `dunlin source` updates them; origin.json has their version.
";

/// What a copy contains. An update keeps that choice.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Contents {
    /// All libraries and clients.
    Workspace,
    /// What a game on Node needs. The paths are the same, so such a game also works with a whole workspace.
    NpmPackages,
}

impl Contents {
    /// Returns `None` if the directory contains no copy.
    fn of(folder: &Path) -> Option<Self> {
        let is_marked = |name| {
            let text = fs::read_to_string(folder.join(name));
            text.is_ok_and(|text| text.lines().any(|line| line.starts_with(MARK)))
        };
        if is_marked("Cargo.toml") {
            return Some(Self::Workspace);
        }
        if is_marked("README.md") { Some(Self::NpmPackages) } else { None }
    }

    /// An npm project gets no Rust source, unless it also has a crate or names the directory.
    fn for_new_copy(args: &SourceArgs, project: &Path) -> Self {
        let is_npm_project = project.join("package.json").is_file() && !project.join("Cargo.toml").exists();
        if is_npm_project && args.folder.is_none() { Self::NpmPackages } else { Self::Workspace }
    }

    fn files(self) -> BTreeMap<String, String> {
        let mut files = FILES.clone();
        match self {
            Self::Workspace => {
                let manifest = format!("{MARK}{WORKSPACE}\n{}", embedded("Cargo.toml"));
                let commit = format!("{}\n", dunlin_admin::commit().unwrap_or("unknown"));
                files.remove("Cargo.lock");
                files.insert("Cargo.toml".to_owned(), manifest);
                files.insert(".gitignore".to_owned(), GITIGNORE.to_owned());
                files.insert("crates/dunlin-admin/commit.txt".to_owned(), commit);
            }
            Self::NpmPackages => {
                files.retain(|path, _| NPM_PATHS.iter().any(|start| path.starts_with(start)));
                files.insert("README.md".to_owned(), format!("{MARK}{NPM_README}"));
            }
        }
        files
    }
}

/// Flags of `source`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin source              update your project's copy and web modules to this CLI's version
                             (an npm project gets only the two npm packages)
  dunlin source ../dunlin    write the source to another directory")]
pub(crate) struct SourceArgs {
    /// Output directory, third-party/dunlin by default; must be empty, new, or contain a previous copy
    #[arg(value_name = "DIR")]
    pub(crate) folder: Option<PathBuf>,
    /// Overwrite files even if they were edited or are newer than this CLI
    #[arg(long)]
    pub(crate) force: bool,
}

/// Writes the copy, replacing any previous one. A copy inside the working directory belongs to that project,
/// whose other copies are updated with it. A project that has only those gets no source unless it asks.
pub(crate) fn run(args: &SourceArgs, out: &mut impl Write) -> Result<()> {
    let folder = args.folder.as_deref().unwrap_or_else(|| Path::new(FOLDER));
    let shown = folder.display();
    let project = std::env::current_dir().context("cannot find the working directory")?;
    let previous = Contents::of(folder);
    let is_replacing = !is_free(folder)?;
    if is_replacing {
        ensure!(
            previous.is_some(),
            "{shown} is not empty, and not a copy of dunlin's source; choose another directory"
        );
        ensure!(!project.starts_with(canonical(folder)?), "cannot replace {shown} from inside it");
    }

    // Check everything before the first write, so that an error leaves the project on one version.
    let copies = if is_inside(folder, &project) { Some(Copies::find(&project)) } else { None };
    if !args.force {
        check_replaceable(if is_replacing { Some(folder) } else { None }, copies.as_ref())?;
    }

    let has_only_modules = !is_replacing && copies.as_ref().is_some_and(|copies| !copies.is_empty());
    let replaced = copies.map(Copies::update).transpose()?.unwrap_or_default();
    let version = dunlin_version();
    let summary = if has_only_modules && args.folder.is_none() {
        format!("the modules are those of dunlin {version}; `dunlin source {FOLDER}` adds its whole source")
    } else {
        if is_replacing {
            clear(folder)?;
        }
        let contents = previous.unwrap_or_else(|| Contents::for_new_copy(args, &project));
        write_to(folder, contents)?;
        match contents {
            Contents::Workspace => format!("wrote the source of dunlin {version} to {shown}"),
            Contents::NpmPackages => format!(
                "wrote the npm packages of dunlin {version} to {shown}; install them with\n  \
                 npm install ./{shown}/crates/dunlin-scripts/js ./{shown}/clients/web"
            ),
        }
    };

    writeln!(out, "{summary}").context(OutputClosed)?;
    for path in replaced {
        writeln!(out, "updated {path}").context(OutputClosed)?;
    }
    Ok(())
}

/// Empties a directory, which may be a symbolic link.
fn clear(folder: &Path) -> Result<()> {
    let shown = folder.display();
    let target = canonical(folder)?;
    fs::remove_dir_all(&target).with_context(|| format!("cannot remove the copy in {shown}"))?;
    fs::create_dir(&target).with_context(|| format!("cannot create {shown}"))
}

fn canonical(folder: &Path) -> Result<PathBuf> {
    folder.canonicalize().with_context(|| format!("cannot find {}", folder.display()))
}

fn is_inside(folder: &Path, project: &Path) -> bool {
    project.join(folder).starts_with(project) && !folder.components().any(|part| part == Component::ParentDir)
}

/// Writes the copy into a directory that contains none of its files yet.
pub(crate) fn write_to(folder: &Path, contents: Contents) -> Result<()> {
    let mut checksums = Checksums::new();
    for (path, text) in contents.files() {
        write(&folder.join(&path), &text)?;
        checksums.insert(path, checksum(text.as_bytes()));
    }
    write(&folder.join(RECORD), &Origin::new(checksums).to_json()?)
}

/// Returns the workspace's lock file. Cargo keeps the versions that a project needs and prunes the rest.
pub(crate) fn lock_file() -> &'static str {
    embedded("Cargo.lock")
}

/// Returns the files of the `@dunlin/client` package, by relative path.
pub(crate) fn web_client() -> impl Iterator<Item = (&'static str, &'static str)> {
    FILES.iter().filter_map(|(path, text)| Some((path.strip_prefix("clients/web/")?, text.as_str())))
}

fn embedded(name: &str) -> &'static str {
    FILES.get(name).expect("the build script lists the file")
}

/// Fails if replacing the copy in `folder`, or the project's other copies, would lose anything.
fn check_replaceable(folder: Option<&Path>, copies: Option<&Copies<'_>>) -> Result<()> {
    let origin = folder.and_then(|folder| Origin::read(&folder.join(RECORD)));
    let mut objections = Vec::new();
    if let Some(folder) = folder {
        let mut found = Checksums::new();
        let shown = folder.display();
        read_checksums(folder, "", &mut found).with_context(|| format!("cannot read the copy in {shown}"))?;
        if let Some(objection) = objection(origin.as_ref(), &found) {
            objections.push(format!("the copy in {shown} {objection}"));
        }
    }
    if let Some(objection) = copies.and_then(|copies| copies.objection(origin.as_ref())) {
        objections.push(format!("the project's copies of dunlin's modules {objection}"));
    }

    ensure!(
        objections.is_empty(),
        "{}\nTo replace these files anyway, and lose any edits, add --force.",
        objections.join("\n")
    );
    Ok(())
}

/// Recursively adds a directory's files, whose paths in the copy start with `prefix`.
fn read_checksums(folder: &Path, prefix: &str, found: &mut Checksums) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = format!("{prefix}{}", entry.file_name().display());
        let kind = entry.file_type()?;
        if is_ignored(&path, kind.is_dir()) {
            continue;
        }
        if kind.is_dir() {
            read_checksums(&entry.path(), &format!("{path}/"), found)?;
        } else {
            // A copy contains no symbolic links, so any link counts as an edit, whatever its target.
            let content = if kind.is_file() { fs::read(entry.path())? } else { Vec::new() };
            found.insert(path, checksum(&content));
        }
    }
    Ok(())
}
