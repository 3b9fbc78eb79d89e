//! `dunlin new`: creates a project: a chat server, a game or an issue board.
//!
//! Pure: `name.rs` checks the name; `project.rs` fills in the templates of a server in Rust, `web.rs` those of a web application from
//! `frameworks.rs`, and `settings.rs` and `compose.rs` those of their nodes. This file writes them.
//! `board.rs` has the files of the issue board, and `typescript.rs` those of the game in TypeScript.

mod board;
mod compose;
mod frameworks;
mod name;
mod project;
mod settings;
mod typescript;
mod web;

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use dunlin_node::cli::OutputClosed;

use self::project::{Kind, Source, files};
use self::typescript::Engine;
use self::web::Framework;
use crate::certs::write_secret;
use crate::source::{self, Contents, Copies};

/// The path of a file in a project, and its content.
type File = (String, String);

/// Flags of `new`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin new pond-chat                    create a chat server in pond-chat/
  dunlin new pond-game --game             create a multiplayer browser game
  dunlin new pond-game --typescript       create that game in TypeScript, without Rust
  dunlin new pond-game --node             create it as an npm project, with rooms on Node
  dunlin new issue-board --board          create a live issue board, without Rust
  dunlin new . --name pond-chat           use the current directory, which must be empty
  dunlin new pond-chat --path ../dunlin   build against a checkout of dunlin
  dunlin new pond-chat --http flask       handle client calls in Python")]
pub(crate) struct NewArgs {
    /// Project directory; must be empty or not exist yet
    pub(crate) path: PathBuf,

    /// Handle client calls in a web app built with this framework, instead of in a Rust server
    #[arg(long, value_name = "FRAMEWORK", conflicts_with_all = ["checkout", "game"])]
    pub(crate) http: Option<Framework>,

    /// Name of the crate and its binary [default: the directory's name]
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,

    /// Create a multiplayer browser game instead of a chat server
    #[arg(long)]
    pub(crate) game: bool,

    /// Create a multiplayer browser game with rooms in TypeScript, without Rust
    #[arg(long, conflicts_with_all = ["board", "checkout", "http"])]
    pub(crate) typescript: bool,

    /// Create the TypeScript game as an npm project, with rooms on Node, Vite and vitest
    #[arg(long, conflicts_with_all = ["board", "checkout", "http"])]
    pub(crate) node: bool,

    /// Create a multi-tenant issue board with PostgreSQL, Express and React, without Rust
    #[arg(long, conflicts_with_all = ["checkout", "game", "http"])]
    pub(crate) board: bool,

    /// Build against this checkout of dunlin instead of copying dunlin's source into the project
    #[arg(long = "path", value_name = "DIR")]
    pub(crate) checkout: Option<PathBuf>,
}

/// Creates the project, and prints the next commands.
pub(crate) fn run(args: &NewArgs, out: &mut impl Write) -> Result<()> {
    let folder = std::path::absolute(&args.path).context("invalid directory")?;
    let name = match &args.name {
        Some(name) => name.clone(),
        None => named_after(&folder)?,
    };
    if let Err(fault) = name::check(&name) {
        bail!("`{name}` is not a valid project name: {fault}; choose another with --name");
    }
    let source = match &args.checkout {
        Some(checkout) => Source::Checkout(crates(checkout)?),
        None => Source::Copy,
    };
    let kind = if args.game { Kind::Game } else { Kind::Chat };
    ensure!(is_free(&folder)?, "{} is not empty; choose another directory", folder.display());
    if args.typescript || args.node {
        return create_typescript(args, &folder, &name, out);
    }
    if args.board {
        return create_board(args, &folder, &name, out);
    }
    if let Some(framework) = args.http {
        return create_web(args, &folder, &name, framework, out);
    }
    write_files(&folder, files(&name, kind, &source))?;
    write(&folder.join("Cargo.lock"), source::lock_file())?;
    if source == Source::Copy {
        source::write_to(&folder.join(source::FOLDER), Contents::Workspace)?;
    }
    let shown = args.path.display();
    let what = kind.description();
    let last_step = kind.last_step();
    write!(
        out,
        "created {name}, {what}, in {shown}. Your code is in src/main.rs. Next steps:

  cd {shown}
  cargo test                                run the tests
  cargo run -- serve --config dunlin.toml   start the server on port 3250
  cargo run -- dev --config dunlin.toml     or try it in the playground
{last_step}
"
    )
    .context(OutputClosed)
}

/// Writes a project's files, and records its copies of dunlin's modules for `dunlin source`.
fn write_files(folder: &Path, files: Vec<File>) -> Result<()> {
    for (path, text) in files {
        write(&folder.join(path), &text)?;
    }
    Copies::find(folder).update()?;
    Ok(())
}

/// Creates a project with a web application, the secret that it shares with the node, and its key for the
/// server API.
fn create_web(
    args: &NewArgs,
    folder: &Path,
    name: &str,
    framework: Framework,
    out: &mut impl Write,
) -> Result<()> {
    write_files(folder, framework.files(name))?;

    let secret = dunlin_api::new_secret().context("cannot create a secret")?;
    write_secret(&folder.join("dunlin.secret"), &format!("{secret}\n"))?;
    let may = ["push", "publish", "pass", "position", "leave", "erase", "recheck"].map(str::to_owned);
    let key = dunlin_api::add_key(&folder.join("api-keys.toml"), "chat", &may, None);
    write_secret(&folder.join("dunlin.key"), &format!("{}\n", key.context("cannot create a key")?))?;

    let shown = args.path.display();
    writeln!(out, "created {name} in {shown}. Next steps:\n\n  cd {shown}").context(OutputClosed)?;
    for (command, purpose) in framework.commands() {
        let start = if command.len() < 36 { command } else { &format!("{command}\n{:38}", "") };
        writeln!(out, "  {start:<36}{purpose}").context(OutputClosed)?;
    }
    Ok(())
}

/// Creates the issue board, with the secret that signs its tokens and the URL of a local database.
fn create_board(args: &NewArgs, folder: &Path, name: &str, out: &mut impl Write) -> Result<()> {
    write_files(folder, board::files(name))?;
    let secret = dunlin_api::new_secret().context("cannot create a secret")?;
    write_secret(&folder.join("jwt.secret"), &format!("{secret}\n"))?;
    write_secret(&folder.join("database.url"), board::DATABASE_URL)?;
    let shown = args.path.display();
    let steps = board::NEXT_STEPS;
    writeln!(out, "created {name}, an issue board, in {shown}. Next steps:\n\n  cd {shown}\n{steps}")
        .context(OutputClosed)
}

fn create_typescript(args: &NewArgs, folder: &Path, name: &str, out: &mut impl Write) -> Result<()> {
    let engine = if args.node { Engine::Node } else { Engine::QuickJs };
    write_files(folder, typescript::files(name, engine))?;
    if engine == Engine::Node {
        source::write_to(&folder.join(source::FOLDER), Contents::NpmPackages)?;
    }

    let shown = args.path.display();
    let steps = engine.next_steps();
    writeln!(out, "created {name}, a game in TypeScript, in {shown}. Next steps:\n\n  cd {shown}\n{steps}")
        .context(OutputClosed)
}

/// Replaces each `{{placeholder}}` of a template with its value.
fn fill(template: &str, values: &[(&str, &str)]) -> String {
    let replace =
        |text: String, (name, value): &(&str, &str)| text.replace(&format!("{{{{{name}}}}}"), value);
    values.iter().fold(template.to_owned(), replace)
}

fn named_after(folder: &Path) -> Result<String> {
    let name = folder
        .file_name()
        .context("cannot derive a project name from the directory; choose one with --name")?;
    Ok(name.to_string_lossy().into_owned())
}

/// Returns a checkout's crates directory.
fn crates(checkout: &Path) -> Result<PathBuf> {
    let crates = checkout.join("crates");
    let is_checkout = crates.join("dunlin-cli/Cargo.toml").is_file();
    ensure!(is_checkout, "{} is not a checkout of dunlin: crates/dunlin-cli is missing", checkout.display());
    crates.canonicalize().with_context(|| format!("cannot find {}", crates.display()))
}

/// Whether the folder is empty or does not exist.
pub(crate) fn is_free(folder: &Path) -> Result<bool> {
    match fs::read_dir(folder) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", folder.display())),
    }
}

/// Writes a new file.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| {
        OpenOptions::new().write(true).create_new(true).open(path)?.write_all(text.as_bytes())
    });
    written.with_context(|| format!("cannot write {}", path.display()))
}
