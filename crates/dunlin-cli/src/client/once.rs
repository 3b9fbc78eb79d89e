//! A single request or notification, or a subscription: `dunlin client URL request …`.

use std::io::Write;
use std::process::ExitCode;

use anyhow::{Context, Result};
use dunlin_client::{Client, Push, Pushes};
use dunlin_node::cli::OutputClosed;
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use super::args::{ClientArgs, ClientCommand};
use super::body::{self, as_text, as_value, printable};
use super::failure::Failure;
use super::live::{Limits, View};
use super::outline::Size;
use super::{RECONNECT, channel};
use crate::target::TIMEOUT_DEFAULT;

/// Runs the action. The outer error is a local failure, such as closed output; the inner result is the
/// action's. `size` is set if `out` is a terminal that may be redrawn.
pub(super) async fn run(
    args: &ClientArgs,
    command: &ClientCommand,
    out: &mut impl Write,
    size: Option<fn() -> Size>,
) -> Result<Result<(), Failure>> {
    // Validate the body before connecting, so that an invalid one has no side effects.
    let body = match command {
        ClientCommand::Request(message)
        | ClientCommand::Notify(message)
        | ClientCommand::Sync { message, .. } => {
            match body::given(&message.body, args.raw, std::io::stdin().lock()) {
                Ok(body) => body,
                Err(error) => return Ok(Err(Failure::body(&error))),
            }
        }
        ClientCommand::Watch { .. } | ClientCommand::Subscribe(_) => bytes::Bytes::new(),
    };

    let mut builder = match args.target.prepared() {
        Ok(target) => target.builder(),
        Err(failure) => return Ok(Err(failure)),
    };
    if !matches!(command, ClientCommand::Request(_) | ClientCommand::Notify(_)) {
        // `--timeout` limits the subscription, not the connection.
        builder = builder.connect_timeout(TIMEOUT_DEFAULT);
    }
    if matches!((command, size), (ClientCommand::Sync { .. }, Some(_)) | (ClientCommand::Subscribe(_), _)) {
        builder = builder.reconnect(RECONNECT);
    } else {
        builder = builder.without_reconnect().without_resume();
    }
    let pushes = match command {
        ClientCommand::Watch { route: Some(route), .. } => Some(builder.subscribe(route)),
        ClientCommand::Watch { route: None, .. } => Some(builder.subscribe_all()),
        _ => None,
    };

    let client = match builder.connect().await {
        Ok(client) => client,
        Err(error) => return Ok(Err(Failure::connect(&error))),
    };

    let done = match (command, pushes) {
        (ClientCommand::Watch { count, .. }, Some(pushes)) => {
            watch(args, &client, pushes, *count, out).await?
        }
        (ClientCommand::Sync { message, room, count }, _) => {
            let room = client.sync_raw(&message.route, body, room.as_deref());
            let limits = Limits { count: *count, time: args.target.timeout };
            View::new(out, size).run(&client, room, limits).await?
        }
        (ClientCommand::Subscribe(flags), _) => channel::run(&client, flags, &args.target, out).await?,
        (ClientCommand::Notify(message), _) => {
            client.notify_raw(&message.route, body).await.map_err(|error| Failure::notify(&error))
        }
        (ClientCommand::Request(message), _) => match client.request_raw(&message.route, body).await {
            Ok(response) => {
                show(args, &response, out)?;
                Ok(())
            }
            Err(error) => Err(Failure::request(&error)),
        },
        (ClientCommand::Watch { .. }, None) => Ok(()),
    };

    // Closing flushes queued messages.
    client.close().await;
    Ok(done)
}

fn show(args: &ClientArgs, response: &[u8], out: &mut impl Write) -> Result<()> {
    let written = match (args.raw, args.target.json) {
        (true, _) => out.write_all(response),
        (false, true) => writeln!(out, "{}", printable(&as_value(response).to_string())),
        (false, false) => writeln!(out, "{}", as_text(response)),
    };
    written.and_then(|()| out.flush()).context(OutputClosed)
}

/// Prints pushes until enough have arrived, the timeout expires or the connection closes.
async fn watch(
    args: &ClientArgs,
    client: &Client,
    mut pushes: Pushes,
    wanted: Option<u64>,
    out: &mut impl Write,
) -> Result<Result<(), Failure>> {
    let deadline = args.target.timeout.map(|time| Instant::now() + time);
    let mut count = 0;

    while wanted.is_none_or(|wanted| count < wanted) {
        let next = match deadline {
            None => pushes.recv().await,
            Some(deadline) => match timeout_at(deadline, pushes.recv()).await {
                Ok(next) => next,
                Err(_) => {
                    return Ok(wanted.map_or(Ok(()), |wanted| Err(Failure::too_few(count, wanted, "pushes"))));
                }
            },
        };
        let Some(push) = next else { return Ok(Err(Failure::closed(&client.closed().await))) };

        count += 1;
        writeln!(out, "{}", format_push(&push, args.target.json))
            .and_then(|()| out.flush())
            .context(OutputClosed)?;
    }

    if pushes.dropped() > 0 {
        tracing::warn!(
            dropped = pushes.dropped(),
            "dropped pushes that arrived faster than they could be printed"
        );
    }
    Ok(Ok(()))
}

/// Formats a push as a line.
pub(super) fn format_push(push: &Push, is_json: bool) -> String {
    let Push { route, payload } = push;
    match is_json {
        true => printable(&json!({ "push": route.as_ref(), "body": as_value(payload) }).to_string()),
        false => format!("{} {}", printable(route), as_text(payload)),
    }
}

/// Prints a failure to standard error, and returns the exit code.
pub(super) fn finish(done: Result<(), Failure>, is_json: bool, err: &mut impl Write) -> Result<ExitCode> {
    match done {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(failure) => failure.report(is_json, err),
    }
}
