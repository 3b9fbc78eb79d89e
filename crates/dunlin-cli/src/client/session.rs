//! An interactive session: runs each input line's command, and prints responses and pushes as they arrive.
//!
//! It is independent of the terminal: lines come from a channel and output goes to writers, so a prompt, a
//! file and a test work the same.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context, Result};
use dunlin_client::{Client, Push, Pushes, State, StateWatch, StayEnd, SyncError, Synced};
use dunlin_node::cli::OutputClosed;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::body::{self, as_text, as_value};
use super::failure::{Failure, Kind};
use super::line::{self, COMMANDS, Filter, Line};
use super::once::format_push;
use super::routes::Routes;
use crate::target::TIMEOUT_DEFAULT;

/// A line, with a channel that is notified when its command is done.
#[derive(Debug)]
pub(super) struct InputLine {
    pub(super) text: String,
    pub(super) done: oneshot::Sender<()>,
}

/// The output format of a session.
#[derive(Debug, Clone, Copy)]
pub(super) struct Output {
    pub(super) is_json: bool,
    pub(super) is_raw: bool,
}

/// The outcome of a session.
#[derive(Debug)]
pub(super) struct End {
    /// The first failure, or the lost connection. It has been printed.
    pub(super) failure: Option<Failure>,
    /// Whether the session ended because its connection was lost.
    pub(super) is_lost: bool,
}

/// A session over one connection.
pub(super) struct Session<Out, Err> {
    client: Client,
    pushes: Pushes,
    routes: Arc<Mutex<Routes>>,
    output: Output,
    out: Out,
    err: Err,
    filter: Filter,
    /// The room of the last `sync`, until it ends.
    room: Option<Synced<Value>>,
    failure: Option<Failure>,
}

impl<Out: Write, Err: Write> Session<Out, Err> {
    /// Creates a session that prints to `out` and `err`, and adds the routes that it uses to `routes`.
    pub(super) fn new(
        connected: (Client, Pushes),
        routes: Arc<Mutex<Routes>>,
        output: Output,
        out: Out,
        err: Err,
    ) -> Self {
        let (client, pushes) = connected;
        Self {
            client,
            pushes,
            routes,
            output,
            out,
            err,
            filter: Filter::default(),
            room: None,
            failure: None,
        }
    }

    /// Runs until `quit`, the end of the input, or the end of the connection.
    pub(super) async fn run(mut self, mut lines: mpsc::Receiver<InputLine>) -> Result<End> {
        let mut states = self.client.watch_state();
        loop {
            tokio::select! {
                // Lines arrive one at a time, so they cannot starve the other branches.
                biased;
                typed = lines.recv() => {
                    let Some(InputLine { text, done }) = typed else { break };
                    let is_over = self.handle_line(&text).await?;
                    // The input reader may have exited.
                    done.send(()).ok();
                    if is_over {
                        break;
                    }
                }
                Some(push) = self.pushes.recv() => self.show_push(&push)?,
                Some(changed) = async { Some(self.room.as_mut()?.changed().await) } => self.show_change(changed)?,
                state = states.changed() => {
                    if self.handle_state(state, &mut states)? {
                        return Ok(End { failure: self.failure, is_lost: true });
                    }
                }
            }
        }

        self.client.close().await;
        Ok(End { failure: self.failure, is_lost: false })
    }

    /// Runs a line's command. Returns `true` if the session is over.
    async fn handle_line(&mut self, text: &str) -> Result<bool> {
        let line = match line::parse(text) {
            Ok(line) => line,
            Err(message) => {
                self.fail(Failure::input(message))?;
                return Ok(false);
            }
        };

        match line {
            Line::Nothing => {}
            Line::Quit => return Ok(true),
            Line::Help => self.show_help()?,
            Line::Routes => self.show_routes()?,
            Line::Watch(filter) => self.filter = filter,
            Line::Sync { route, body, room } => self.sync(&route, body, room.as_deref()).await?,
            Line::SyncOff => self.room = None,
            Line::Request { route, body } => self.request(&route, body).await?,
            Line::Notify { route, body } => self.notify(&route, body).await?,
        }
        Ok(false)
    }

    async fn request(&mut self, route: &str, body: String) -> Result<()> {
        let Some(body) = self.checked(body)? else { return Ok(()) };
        self.remember(route);

        let client = self.client.clone();
        let response = client.request_raw(route, body);
        tokio::pin!(response);
        let response = loop {
            tokio::select! {
                // Print pushes that arrived before the response first.
                biased;
                Some(push) = self.pushes.recv() => self.show_push(&push)?,
                response = &mut response => break response,
            }
        };

        match response {
            Ok(response) if self.output.is_json => {
                let line = json!({ "answer": route, "body": as_value(&response) }).to_string();
                self.show(&line)
            }
            Ok(response) => self.show(&as_text(&response)),
            Err(error) => self.fail(Failure::request(&error)),
        }
    }

    async fn notify(&mut self, route: &str, body: String) -> Result<()> {
        let Some(body) = self.checked(body)? else { return Ok(()) };
        self.remember(route);
        match self.client.notify_raw(route, body).await {
            Ok(()) => Ok(()),
            Err(error) => self.fail(Failure::notify(&error)),
        }
    }

    /// Waits for the first value, so that the next line runs as a member of the room.
    async fn sync(&mut self, route: &str, body: String, key: Option<&str>) -> Result<()> {
        let Some(body) = self.checked(body)? else { return Ok(()) };
        self.remember(route);
        self.room = None;
        let mut room = self.client.sync_raw(route, body, key);
        let Ok(first) = timeout(TIMEOUT_DEFAULT, room.changed()).await else {
            return self.fail(Failure::no_state(&room));
        };
        self.room = Some(room);
        self.show_change(first)
    }

    fn show_change(&mut self, changed: Result<Value, SyncError>) -> Result<()> {
        if changed.is_err() {
            self.room = None;
        }
        match changed {
            Ok(value) if self.output.is_json => self.show(&json!({ "state": value }).to_string()),
            Ok(value) => self.show(&format!("state {value}")),
            // The `$room.ended` push and the client's state already report these.
            Err(SyncError::Ended(StayEnd::Closed | StayEnd::ClientClosed)) => Ok(()),
            Err(error) => self.fail(Failure::sync(&error, &self.client)),
        }
    }

    fn checked(&mut self, body: String) -> Result<Option<bytes::Bytes>> {
        match body::checked(body.into_bytes(), self.output.is_raw) {
            Ok(body) => Ok(Some(body)),
            Err(error) => {
                self.fail(Failure::body(&error))?;
                Ok(None)
            }
        }
    }

    fn remember(&self, route: &str) {
        self.routes.lock().add([route]);
    }

    /// Reports lost and restored connections. Returns true if the connection has ended permanently.
    fn handle_state(&mut self, state: Option<State>, states: &mut StateWatch) -> Result<bool> {
        match state {
            Some(State::Reconnecting { reason, attempt: 1, .. }) => {
                let line = Failure::closed(&reason).line(false);
                writeln!(self.err, "{line}; reconnecting").context("cannot write to standard error")?;
            }
            Some(State::Connected { .. }) => {
                writeln!(self.err, "reconnected with a new session: log in and join again")
                    .context("cannot write to standard error")?;
            }
            Some(State::Closed { .. }) | None => {
                // Print pushes that arrived before the disconnect first.
                while let Some(push) = self.pushes.try_recv() {
                    self.show_push(&push)?;
                }
                if let State::Closed { reason } = states.current() {
                    self.fail(Failure::closed(&reason))?;
                }
                return Ok(true);
            }
            Some(_) => {}
        }
        Ok(false)
    }

    fn show_push(&mut self, push: &Push) -> Result<()> {
        // These are the bookkeeping of `sync`, like its patches.
        let is_internal = matches!(&*push.route, "$room.opened" | "$room.called");
        if is_internal || !self.filter.matches(&push.route) {
            return Ok(());
        }
        let line = format_push(push, self.output.is_json);
        if self.output.is_json { self.show(&line) } else { self.show(&format!("push {line}")) }
    }

    fn show_help(&mut self) -> Result<()> {
        for (word, takes, does) in COMMANDS {
            self.show(&format!("{word:<8} {takes:<13} {does}"))?;
        }
        Ok(())
    }

    fn show_routes(&mut self) -> Result<()> {
        let routes = self.routes.lock().clone();
        if routes.len() == 0 {
            writeln!(
                self.err,
                "no known routes: the server has no route dictionary; use --routes to load them from a file"
            )
            .context("cannot write to standard error")?;
        }
        for route in routes.iter() {
            self.show(route)?;
        }
        Ok(())
    }

    fn show(&mut self, line: &str) -> Result<()> {
        writeln!(self.out, "{}", body::printable(line)).and_then(|()| self.out.flush()).context(OutputClosed)
    }

    /// Prints a failure and continues. A lost connection replaces an earlier failure as the result.
    fn fail(&mut self, failure: Failure) -> Result<()> {
        writeln!(self.err, "{}", failure.line(self.output.is_json))
            .context("cannot write to standard error")?;
        let is_over = failure.kind == Kind::Connection;
        if self.failure.is_none() || is_over {
            self.failure = Some(failure);
        }
        Ok(())
    }
}
