//! `dunlin client`: sends requests to a server, one-shot or interactively.
//!
//! `once.rs` runs a single action, with `live.rs` for `sync` and `channel.rs` for `subscribe`; `session.rs`
//! runs an interactive session with lines from `terminal.rs`. Pure: `line.rs` parses lines, `routes.rs`
//! completes them, `body.rs` checks and formats bodies, `outline.rs` lays out a room's state, `failure.rs`
//! formats failures.

mod args;
pub(crate) mod body;
mod channel;
mod failure;
mod line;
mod live;
mod once;
mod outline;
mod routes;
mod session;
mod terminal;
#[cfg(test)]
mod tests;

use std::io::{IsTerminal, Write, stderr, stdout};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin_client::{Client, Pushes, Reconnect};
use dunlin_net::masked_url;
use dunlin_node::cli::OutputClosed;
use parking_lot::Mutex;

pub(crate) use self::args::ClientArgs;
pub(crate) use self::failure::Failure;
use self::routes::Routes;
use self::session::{End, Output, Session};
use self::terminal::Prompt;

/// Reconnect backoff for interactive use. It is short because a user is waiting, and jittered so that clients
/// do not all reconnect at once after a restart.
const RECONNECT: Reconnect = Reconnect::full_jitter(Duration::from_millis(250), Duration::from_secs(5));

/// Runs a single action, or an interactive session.
pub(crate) async fn run(args: &ClientArgs) -> Result<ExitCode> {
    let is_json = args.target.json;
    if let Some(command) = &args.command {
        let size: fn() -> _ = terminal::size;
        let size = if stdout().is_terminal() && !is_json { Some(size) } else { None };
        let done = once::run(args, command, &mut stdout(), size).await?;
        return once::finish(done, is_json, &mut stderr());
    }

    let mut routes = args.routes.as_deref().map(Routes::read).transpose()?.unwrap_or_default();
    let is_prompting = terminal::is_prompting();
    let connected = match connect(args, is_prompting).await {
        Ok(connected) => connected,
        Err(failure) => return failure.report(is_json, &mut stderr()),
    };
    routes.add_of_server(&connected.0);
    let routes = Arc::new(Mutex::new(routes));

    let output = Output { is_json, is_raw: args.raw };
    let failure = if is_prompting {
        let End { failure, is_lost } = prompt(args, connected, routes, output).await?;
        // The user has seen the other failures at the prompt.
        if is_lost { failure } else { None }
    } else {
        let session = Session::new(connected, routes, output, stdout(), stderr());
        session.run(terminal::read_lines()?).await?.failure
    };
    Ok(failure.map_or(ExitCode::SUCCESS, |failure| ExitCode::from(failure.exit_code())))
}

/// Connects, and subscribes to all pushes.
async fn connect(args: &ClientArgs, reconnects: bool) -> Result<(Client, Pushes), Failure> {
    let builder = args.target.prepared()?.builder().without_resume();
    let mut builder = if reconnects { builder.reconnect(RECONNECT) } else { builder.without_reconnect() };
    let pushes = builder.subscribe_all();
    let client = builder.connect().await.map_err(|error| Failure::connect(&error))?;
    Ok((client, pushes))
}

/// Runs a session at a terminal.
async fn prompt(
    args: &ClientArgs,
    connected: (Client, Pushes),
    routes: Arc<Mutex<Routes>>,
    output: Output,
) -> Result<End> {
    let known = routes.lock().len();
    let url = masked_url(&args.target.url);
    let known = match known {
        0 => "no known routes".to_owned(),
        1 => "1 known route".to_owned(),
        known => format!("{known} known routes"),
    };
    writeln!(stdout(), "connected to {url}; {known}; `help` lists the commands").context(OutputClosed)?;

    let Prompt { lines, screen, before } = Prompt::start(Arc::clone(&routes), args.history.clone())?;
    let session = Session::new(connected, routes, output, screen.clone(), screen);
    let end = session.run(lines).await;
    terminal::restore(before);
    end
}
