//! `cargo xtask interop clients`: third-party clients of a gate. Each checks the same claims with its own
//! driver.
//!
//! The drivers in `interop/js` and `interop/go` and the script in `interop/golden` decide what a claim means;
//! here they are built, run within a timeout, and counted. A driver takes `--host`, `--port` and `--dict`,
//! and prints a JSON line for each claim.
//!
//! - `clients/server.rs`: the gate. `clients/golden.rs`: the script.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::lab::{build_go, install_npm, root, run as run_command};
use crate::table::{Cell, Outcome, Row, Table};

mod golden;
mod server;

use golden::{Script, player};
use server::{NAMES, Server};

/// Timeout for a driver, which gives up a little earlier by itself.
const DRIVER_TIME: Duration = Duration::from_secs(30);

/// Name of the client whose packets are in a script.
const GOLDEN: &str = "pitaya-like (golden bytes)";

/// Claims of the drivers.
const CLAIMS: &[&str] = &[
    "handshake",
    "request",
    "notify",
    "push",
    "text",
    "error",
    "dictionary",
    "heartbeat",
    "kick",
    "reconnect",
    DISCONNECT,
];

/// The claim that a client closes its connection, which nano's connector cannot do.
const DISCONNECT: &str = "disconnect";

/// Arguments of `interop clients`.
#[derive(Debug, clap::Args)]
pub(crate) struct ClientsArgs {
    /// Succeed without the clients that cannot be installed here (no Node, no Go, no package registry).
    #[arg(long)]
    allow_missing: bool,
    /// Run only clients whose name contains this.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Use running servers instead of the example, as NAME=ADDR pairs such as `plain=127.0.0.1:3250`.
    #[arg(long, value_name = "NAME=ADDR", value_delimiter = ',')]
    server: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Language {
    Js,
    Go,
}

/// A client with a driver.
struct Client {
    name: &'static str,
    language: Language,
}

const CLIENTS: &[Client] = &[
    Client { name: "pomelo-jsclient-websocket", language: Language::Js },
    Client { name: "pomelo-nodejsclient-websocket", language: Language::Js },
    Client { name: "pinus-robot-plugin", language: Language::Js },
    Client { name: "nano-go-connector", language: Language::Go },
];

/// A line of a driver's output.
#[derive(Debug, Deserialize)]
struct Report {
    claim: String,
    ok: bool,
    detail: String,
}

impl Language {
    fn claims(self) -> Vec<&'static str> {
        CLAIMS.iter().copied().filter(|claim| self == Self::Js || *claim != DISCONNECT).collect()
    }

    /// Installs and builds the drivers.
    fn prepare(self, root: &Path) -> Result<()> {
        match self {
            Self::Js => install_npm(&root.join("interop/js")),
            Self::Go => build_go(&root.join("interop/go"), "nano-connector", ".").map(drop),
        }
    }
}

impl Client {
    fn driver(&self, root: &Path) -> Command {
        match self.language {
            Language::Js => {
                let mut command = Command::new("node");
                command.arg(format!("clients/{}.mjs", self.name)).current_dir(root.join("interop/js"));
                command
            }
            Language::Go => Command::new(root.join("interop/go/bin/nano-connector")),
        }
    }
}

/// Runs the clients.
///
/// # Errors
///
/// When a claim fails, a client is missing, or the server does not start.
pub(crate) fn run(args: &ClientsArgs) -> Result<()> {
    let root = root()?;
    let server = if args.server.is_empty() { Server::start()? } else { Server::given(&args.server)? };
    let is_selected = |name: &str| args.only.as_ref().is_none_or(|only| name.contains(only.as_str()));

    // The script runs alone: it expects no messages of other clients. Its row is the last one, since its
    // claims differ.
    let golden = if is_selected(GOLDEN) { play_golden(&root, &server)? } else { Vec::new() };
    let mut rows = run_drivers(&root, &server, &is_selected);
    rows.extend(golden);
    let table = Table { heads: ["client", "server"], rows };
    table.print();
    drop(server);
    table.check(args.allow_missing)
}

fn play_golden(root: &Path, server: &Server) -> Result<Vec<Row>> {
    let path = root.join("interop/golden/pitaya.txt");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let script = Script::parse(&text).with_context(|| path.display().to_string())?;
    let rows = NAMES.iter().map(|name| {
        let Some(addr) = server.addr(name) else { return Row::missing(GOLDEN, name, "no such server") };
        let claims = script.claims.iter().filter(|claim| claim.server == *name);
        let cells = claims.map(|claim| {
            let outcome = match player::play(claim, addr) {
                Ok(()) => Outcome::Passed,
                Err(error) => Outcome::Failed(format!("{error:#}")),
            };
            Cell::new(&claim.name, outcome)
        });
        Row::new(GOLDEN, name, cells.collect())
    });
    Ok(rows.collect())
}

/// Runs every selected driver with every server, all at the same time.
fn run_drivers(root: &Path, server: &Server, is_selected: &dyn Fn(&str) -> bool) -> Vec<Row> {
    let clients: Vec<&Client> = CLIENTS.iter().filter(|client| is_selected(client.name)).collect();
    let prepared = [Language::Js, Language::Go].map(|language| {
        let is_used = clients.iter().any(|client| client.language == language);
        let result = if is_used { language.prepare(root) } else { Ok(()) };
        (language, result.map_err(|error| format!("{error:#}")))
    });

    let prepared = |client: &Client| {
        let found = prepared.iter().find(|(language, _)| *language == client.language);
        found.map_or_else(|| Ok(()), |(_, result)| result.clone())
    };

    thread::scope(|scope| {
        let mut runs = Vec::new();
        for client in clients {
            for name in NAMES {
                let prepared = prepared(client);
                runs.push(scope.spawn(move || match (prepared, server.addr(name)) {
                    (Err(reason), _) => Row::missing(client.name, name, &reason),
                    (Ok(()), None) => Row::missing(client.name, name, "no such server"),
                    (Ok(()), Some(addr)) => run_driver(client, root, name, addr),
                }));
            }
        }

        runs.into_iter().filter_map(|run| run.join().ok()).collect()
    })
}

fn run_driver(client: &Client, root: &Path, server: &str, addr: SocketAddr) -> Row {
    let mut command = client.driver(root);
    command.args(["--host", &addr.ip().to_string(), "--port", &addr.port().to_string()]);
    if server == "dict" {
        command.arg("--dict");
    }
    let finished = match run_command(command, DRIVER_TIME) {
        Ok(finished) => finished,
        Err(error) => return Row::missing(client.name, server, &format!("{error:#}")),
    };
    let problem = if finished.is_timed_out { "the driver took too long" } else { "the driver ended early" };
    let problem = format!("{problem}: {}", finished.stderr.lines().last().unwrap_or("no error output"));
    let cells = read_report(&finished.stdout, &client.language.claims(), finished.is_success, &problem);
    Row::new(client.name, server, cells)
}

/// Reads the output of a driver. A claim without a line has failed, and so has a driver that fails although
/// all of its claims hold.
fn read_report(stdout: &str, claims: &[&str], is_success: bool, problem: &str) -> Vec<Cell> {
    let reports: Vec<Report> =
        stdout.lines().filter_map(|line| serde_json::from_str::<Report>(line).ok()).collect();
    let outcomes: Vec<(&str, Outcome)> = claims
        .iter()
        .map(|claim| match reports.iter().find(|report| report.claim == *claim) {
            Some(Report { ok: true, .. }) => (*claim, Outcome::Passed),
            Some(Report { detail, .. }) => (*claim, Outcome::Failed(detail.clone())),
            None => (*claim, Outcome::Failed(problem.to_owned())),
        })
        .collect();
    let has_passed = outcomes.iter().all(|(_, outcome)| *outcome == Outcome::Passed);

    let mut cells: Vec<Cell> =
        outcomes.into_iter().map(|(claim, outcome)| Cell::new(claim, outcome)).collect();
    if has_passed && !is_success {
        cells.push(Cell::new("end", Outcome::Failed(problem.to_owned())));
    }
    cells
}

#[cfg(test)]
mod tests {
    use super::{Row, Table, read_report};

    fn rendered(stdout: &str, is_success: bool) -> String {
        let row = Row::new("c", "s", read_report(stdout, &["one", "two"], is_success, "gone"));
        let table = Table { heads: ["", ""], rows: vec![row] }.render();
        table.lines().nth(1).unwrap().split_whitespace().skip(2).collect::<Vec<_>>().join(" ")
    }

    const ONE: &str = r#"{"client":"c","claim":"one","ok":true,"detail":"d"}"#;
    const TWO: &str = r#"{"client":"c","claim":"two","ok":true,"detail":"d"}"#;

    #[test]
    fn a_claim_without_a_report_has_failed() {
        assert_eq!(rendered(&format!("{ONE}\n{TWO}\n"), true), "ok ok");
        assert_eq!(rendered(&format!("noise\n{ONE}\n"), true), "ok FAIL");
        assert_eq!(rendered("", false), "FAIL FAIL");
        assert_eq!(rendered(&format!("{ONE}\n{}\n", TWO.replace("true", "false")), false), "ok FAIL");
    }

    #[test]
    fn a_driver_that_fails_has_failed_even_if_every_claim_holds() {
        assert_eq!(rendered(&format!("{ONE}\n{TWO}\n"), false), "ok ok FAIL");
    }
}
