//! `gen` writes typed clients from the types of this program or of a file, and checks them for breaking
//! changes.

use std::io::{Write as _, stderr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use dunlin::App;
use dunlin_gen::{Document, TypeScriptFile};

use super::output::print_text;
use super::{path, program_name};

/// The exit code of `gen check` for changes that break clients.
const EXIT_BREAKING: u8 = 6;

/// The arguments of `gen`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  cargo run -- gen ts --out web/api.ts             generate from your project's Rust types
  cargo run -- gen check api.json                  check for breaking changes
  dunlin gen csharp --from api.json --out Api.cs   generate from an API document")]
pub struct GenArgs {
    #[command(subcommand)]
    output: Output,
    /// Read the types from this API document instead of from this binary
    #[arg(long, global = true, value_name = "FILE", value_parser = path())]
    from: Option<PathBuf>,
    /// Fail if a route, an event or a part of a room's state has no schema
    #[arg(long, global = true)]
    strict: bool,
    /// The version of the program, for the document.
    #[arg(skip)]
    version: Option<String>,
}

impl GenArgs {
    pub(crate) fn with_version(self, version: &str) -> Self {
        Self { version: Some(version.to_owned()), ..self }
    }
}

#[derive(Debug, Subcommand)]
enum Output {
    /// Generate TypeScript types for dunlin.js; a .d.ts file gets declarations only
    Ts(Destination),
    /// Generate a C# client for Unity and .NET
    Csharp {
        #[command(flatten)]
        destination: Destination,
        /// Namespace for the generated types
        #[arg(long, default_value = "Api", value_name = "NAME", value_parser = namespace)]
        namespace: String,
    },
    /// Generate the API document, which describes all routes and types in JSON
    Json(Destination),
    /// Print the API document's ID, which clients send as their API version
    Id,
    /// Compare the current types with an older API document
    ///
    /// Exits with 0 if nothing changed, 1 if the changes are compatible, and 6 if they break clients.
    Check {
        /// The API document that your clients were generated from
        #[arg(value_parser = path())]
        file: PathBuf,
        /// Exit with 1 instead of 6 for breaking changes
        #[arg(long)]
        allow_breaking: bool,
    },
}

#[derive(Debug, Args)]
struct Destination {
    /// Write to this file instead of standard output
    #[arg(long, short, value_name = "FILE", value_parser = path())]
    out: Option<PathBuf>,
}

pub(super) fn run(args: &GenArgs, app: &App) -> Result<ExitCode> {
    let (document, untyped) = match &args.from {
        Some(file) => {
            let document = read(file)?;
            let untyped = document.untyped();
            (document, untyped)
        }
        None => of_program(app, args.version.as_deref())?,
    };
    if args.strict && !untyped.is_empty() {
        bail!("--strict needs a schema for:\n  {}", untyped.join("\n  "));
    }

    match &args.output {
        Output::Ts(destination) => {
            let is_declarations =
                destination.out.as_ref().is_some_and(|out| out.to_string_lossy().ends_with(".d.ts"));
            let file = if is_declarations { TypeScriptFile::Declarations } else { TypeScriptFile::Module };
            let (text, warnings) = dunlin_gen::typescript(&document, file);
            warn(&[dunlin_gen::warnings(&document), warnings].concat());
            destination.write(&text)?;
        }
        Output::Csharp { destination, namespace } => {
            warn(&dunlin_gen::warnings(&document));
            destination.write(&dunlin_gen::csharp(&document, namespace))?;
        }
        Output::Json(destination) => destination.write(&document.text())?,
        Output::Id => print_text(&format!("{}\n", document.id()))?,
        Output::Check { file, allow_breaking } => return check(file, &document, *allow_breaking),
    }
    Ok(ExitCode::SUCCESS)
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        writeln!(stderr(), "warning: {warning}").ok();
    }
}

/// The current version of an application's API: the ID of its API document, as `gen id` prints it. A program
/// that serves a page can put it into the page's script.
///
/// Returns `None` if there are no routes or they are invalid. Invalid routes are reported at startup.
#[must_use]
pub fn api_id(app: &App) -> Option<String> {
    of_program(app, None).ok().map(|(document, _)| document.id())
}

/// Sets the application's API version.
pub(super) fn with_api_id(app: App) -> App {
    match api_id(&app) {
        Some(id) => app.api_id(id),
        None => app,
    }
}

/// Returns the program's API document and the locations that lack a schema.
fn of_program(app: &App, version: Option<&str>) -> Result<(Document, Vec<String>)> {
    let own = app.api_document().context("cannot describe this program's routes")?;
    let mut json = own.json;
    if ["routes", "events", "channels"]
        .iter()
        .all(|key| json[key].as_object().is_some_and(|all| all.is_empty()))
    {
        bail!(
            "this program has no routes: run `cargo run -- gen` in your project, or name an API document with --from"
        );
    }

    json["name"] = program_name().unwrap_or_default().into();
    if let Some(version) = version {
        json["version"] = version.into();
    }

    let untyped = own
        .untyped
        .iter()
        .map(|(place, name)| format!("{place}: derive `schemars::JsonSchema` for `{name}`; in a closure route, use `RouteOptions::schema`"));
    Ok((Document::from_json(json).context("cannot read this program's schemas")?, untyped.collect()))
}

fn read(file: &Path) -> Result<Document> {
    let text = dunlin_files::read_text(file)?;
    Document::parse(&text).with_context(|| format!("cannot read {}", file.display()))
}

fn check(file: &Path, new: &Document, allow_breaking: bool) -> Result<ExitCode> {
    let old = read(file)?;
    let name = file.display();
    if old.is_same(new) {
        print_text(&format!("{name} is up to date\n"))?;
        return Ok(ExitCode::SUCCESS);
    }

    let changes = dunlin_gen::changes(&old, new);
    let (breaking, compatible): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.is_breaking);
    let mut report = String::new();
    for (label, changes) in [("breaking:  ", &breaking), ("compatible:", &compatible)] {
        report.extend(changes.iter().map(|change| format!("{label} {change}\n")));
    }

    let verdict = match breaking.len() {
        0 => "no change breaks clients".to_owned(),
        1 => "1 change breaks clients that were generated from it".to_owned(),
        count => format!("{count} changes break clients that were generated from it"),
    };

    // The verdict stands even if stdout is closed.
    print_text(&format!("{report}{name} is out of date: {verdict}. `gen json --out {name}` updates it.\n"))
        .ok();
    Ok(if breaking.is_empty() || allow_breaking { ExitCode::FAILURE } else { ExitCode::from(EXIT_BREAKING) })
}

impl Destination {
    fn write(&self, text: &str) -> Result<()> {
        let Some(file) = &self.out else { return print_text(text) };
        // Keep an unchanged file's modification time, so editors and build tools aren't triggered.
        if std::fs::read(file).is_ok_and(|old| old == text.as_bytes()) {
            return Ok(());
        }
        let folder = file.parent().map_or(Ok(()), std::fs::create_dir_all);
        folder
            .and_then(|()| std::fs::write(file, text))
            .with_context(|| format!("cannot write {}", file.display()))
    }
}

fn namespace(text: &str) -> Result<String, &'static str> {
    let is_name = |name: &str| {
        name.starts_with(|first: char| !first.is_numeric())
            && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_')
    };
    if text.split('.').all(is_name) {
        Ok(text.to_owned())
    } else {
        Err("expected a dot-separated namespace, such as Pond.Api")
    }
}
