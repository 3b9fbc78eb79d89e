//! The application side of a client script. Calls the client and translates the results into events.
//!
//! Each step is a task. One that has a handle receives the later steps that name it, and ends when it is
//! released.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use dunlin_client::{
    Client, ClientBuilder, CloseReason, ConnectError, Reconnect, RenewError, RequestError, ServerError,
    State, StayEnd, Synced,
};
use dunlin_wire::resume::ResumeOutcome;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::server::Server;
use super::{Log, millis, number, text};

pub(super) struct Application {
    log: Arc<Log>,
    /// Set when the first connection is open.
    client: Arc<OnceLock<Client>>,
    /// The tasks of steps with `as`.
    handles: HashMap<String, mpsc::UnboundedSender<Call>>,
    /// How far the wall clock is ahead of the monotonic clock.
    slept: Arc<Mutex<Duration>>,
}

/// A step of the application.
pub(super) struct Call {
    pub(super) step: Value,
    pub(super) reporter: Reporter,
    /// Later steps that name this one in `of`. It is closed by `release` and `cancel`.
    pub(super) later: mpsc::UnboundedReceiver<Self>,
}

/// Reports the events of one call or handle.
#[derive(Clone)]
pub(super) struct Reporter {
    log: Arc<Log>,
    name: Value,
}

impl Application {
    pub(super) fn connect(options: &Value, server: &Server, log: Arc<Log>) -> Self {
        let (began, slept) = (Instant::now(), Arc::new(Mutex::new(Duration::ZERO)));
        let time_of_day = {
            let slept = Arc::clone(&slept);
            move || SystemTime::UNIX_EPOCH + began.elapsed() + *slept.lock().unwrap()
        };
        let mut builder = server.attach(configure(options).time_of_day(time_of_day));
        for route in options["pushes"].as_array().unwrap() {
            let (mut pushes, log) = (builder.subscribe(text(route)), Arc::clone(&log));
            tokio::spawn(async move {
                while let Some(push) = pushes.recv().await {
                    log.add(json!({ "event": "push", "route": *push.route, "body": push.json::<Value>().unwrap() }));
                }
            });
        }
        let client = Arc::default();
        tokio::spawn(report_states(builder, Arc::clone(&client), Arc::clone(&log)));
        Self { log, client, handles: HashMap::new(), slept }
    }

    pub(super) fn sleep(&self, time: Duration) {
        *self.slept.lock().unwrap() += time;
    }

    pub(super) fn act(&mut self, step: &Value) {
        let (sender, later) = mpsc::unbounded_channel();
        if let Some(name) = step["as"].as_str() {
            self.handles.insert(name.to_owned(), sender);
        }
        let name = step.get("as").unwrap_or(&step["of"]).clone();
        let call =
            Call { step: step.clone(), reporter: Reporter { log: Arc::clone(&self.log), name }, later };
        match (text(&step["app"]), step["of"].as_str()) {
            ("cancel" | "release", Some(name)) => drop(self.handles.remove(name).unwrap()),
            (_, Some(name)) => assert!(self.handles[name].send(call).is_ok(), "{name} is no handle"),
            (_, None) => drop(tokio::spawn(call.run(self.client.get().unwrap().clone()))),
        }
    }
}

fn configure(options: &Value) -> ClientBuilder {
    let mut builder = Client::builder(text(&options["url"]))
        .connect_timeout(millis(&options["connect_timeout_ms"]))
        .request_timeout(millis(&options["request_timeout_ms"]))
        .gather(options["gather"] != false)
        .user(options["user"].clone());
    if let Some(users) = options["users"].as_array().cloned() {
        let calls = AtomicUsize::new(0);
        builder = builder.user_with(move || {
            std::future::ready(Ok(users[calls.fetch_add(1, Ordering::Relaxed).min(users.len() - 1)].clone()))
        });
    }
    if let reconnect @ Value::Object(_) = &options["reconnect"] {
        let attempts = reconnect["attempts"].as_u64().map_or(u32::MAX, |count| count.try_into().unwrap());
        let policy = Reconnect::full_jitter(millis(&reconnect["min_ms"]), millis(&reconnect["max_ms"]));
        builder = builder.reconnect(policy.attempts_max(attempts));
    } else {
        builder = builder.without_reconnect();
    }
    if let Some(version) = options["api"].as_str() {
        builder = builder.api(version);
    }
    if let Some(len) = options.get("receive_limit") {
        builder = builder.body_len_max(number(len).try_into().unwrap());
    }
    if options["resume"] == true { builder } else { builder.without_resume() }
}

async fn report_states(builder: ClientBuilder, slot: Arc<OnceLock<Client>>, log: Arc<Log>) {
    let client = match builder.connect().await {
        Ok(client) => slot.get_or_init(|| client),
        Err(error) => return log.add(first_failure(&error)),
    };
    let mut states = client.watch_state();
    let (mut next, mut was_connected) = (Some(states.current()), false);
    while let Some(state) = next {
        match &state {
            State::Connected { .. } => {
                log.add(connected(client));
                tokio::select! {
                    biased;
                    Some(current) = client.outdated() => log.add(json!({ "event": "outdated", "current": current })),
                    () = std::future::ready(()) => {}
                }
            }
            State::Reconnecting { reason, .. } if was_connected => {
                log.add(loss("reconnecting", reason, client));
            }
            State::Closed { reason } => log.add(loss("closed", reason, client)),
            _ => {}
        }
        was_connected = matches!(state, State::Connected { .. });
        next = states.changed().await;
    }
}

impl Call {
    async fn run(mut self, client: Client) {
        let (step, reporter) = (&self.step, &self.reporter);
        let (route, body) = (step["route"].as_str().unwrap_or_default(), &step["body"]);
        match text(&step["app"]) {
            "request" => {
                let request = async {
                    match step.get("timeout_ms") {
                        Some(timeout) => client.request_timeout(route, body, millis(timeout)).await,
                        None => client.request(route, body).await,
                    }
                };
                tokio::select! {
                    outcome = request => reporter.outcome("answer", outcome),
                    _ = self.later.recv() => {}
                }
            }
            "retry_while_full" => self.retry_while_full(&client).await,
            "notify" => {
                if client.notify(route, body).await.is_err() {
                    reporter.report(json!({ "event": "failure", "reason": "unsent" }));
                }
            }
            "leave" => {
                let left = client.leave_room(text(&step["service"]), step["room"].as_str()).await;
                reporter.outcome("answer", left.map(|()| Value::Null));
            }
            "close" => client.close().await,
            "check" => {
                let is_alive = client.check(millis(&step["timeout_ms"])).await;
                reporter.report(json!({ "event": "checked", "alive": is_alive }));
            }
            "renew" => {
                let outcome = match step.get("user") {
                    Some(user) => client.renew_login_with(user.clone()).await,
                    None => client.renew_login().await.map_err(|error| match error {
                        RenewError::Request(error) => error,
                        other => panic!("{other:?}"),
                    }),
                };
                reporter.outcome("answer", outcome);
            }
            "stay" => self.stay(&client).await,
            "sync" => {
                let synced = match step["room"].as_str() {
                    Some(room) => client.sync_room(route, body, room),
                    None => client.sync(route, body),
                };
                let synced = if step["tied"] == true { synced.tied() } else { synced };
                let synced = if step["starts_over"] == true { synced.starts_over() } else { synced };
                self.follow(synced, |value| value).await;
            }
            "subscribe" => self.subscribe(&client).await,
            _ => panic!("unknown action of the application: {step}"),
        }
    }

    async fn retry_while_full(mut self, client: &Client) {
        let retries = client.retry_while_full(
            millis(&self.step["timeout_ms"]),
            || client.request(text(&self.step["route"]), &self.step["body"]),
            |error, _| self.reporter.report(json!({ "event": "waiting", "code": error.code })),
        );
        tokio::select! {
            outcome = retries => self.reporter.outcome("answer", outcome),
            _ = self.later.recv() => {}
        }
    }

    async fn stay(mut self, client: &Client) {
        let (route, body, reporter) = (text(&self.step["route"]), &self.step["body"], self.reporter.clone());
        let entered = move |outcome| reporter.outcome("entered", outcome);
        let stay = client.stay(route, body, entered);
        tokio::select! {
            end = stay.ended() => self.reporter.end(end, None),
            _ = self.later.recv() => {}
        }
    }

    pub(super) async fn follow<T: DeserializeOwned>(
        mut self,
        mut synced: Synced<T>,
        to_json: fn(T) -> Value,
    ) {
        let mut is_open = true;
        loop {
            tokio::select! {
                change = synced.changed(), if is_open => match change {
                    Ok(value) => self.reporter.report(json!({ "event": "value", "value": to_json(value) })),
                    Err(error) => {
                        is_open = false;
                        let end = synced.end().unwrap();
                        let error = if end == StayEnd::Lost { synced.error().unwrap() } else { error };
                        self.reporter.end(end, error.server());
                    }
                },
                call = self.later.recv() => match call {
                    Some(call) => call.reporter.report(status_of(&synced)),
                    None => return,
                },
            }
        }
    }
}

impl Reporter {
    pub(super) fn report(&self, mut event: Value) {
        event["of"] = self.name.clone();
        self.log.add(event);
    }

    pub(super) fn outcome(&self, event: &str, outcome: Result<Value, RequestError>) {
        self.report(match outcome {
            Ok(body) => json!({ "event": event, "body": body }),
            Err(RequestError::Server(ServerError { code, code_word, message, details, .. })) => {
                let code = code_word.map_or(code.into(), Value::from);
                json!({ "event": "failure", "reason": "server", "code": code, "message": message, "details": details })
            }
            Err(RequestError::TimedOut { .. }) => json!({ "event": "failure", "reason": "timeout" }),
            Err(error) => {
                json!({ "event": "failure", "reason": if error.is_unsent() { "unsent" } else { "disconnected" } })
            }
        });
    }

    pub(super) fn end(&self, end: StayEnd, error: Option<&ServerError>) {
        if !matches!(end, StayEnd::ClientClosed | StayEnd::Unsubscribed | StayEnd::Left) {
            let reason = match end {
                StayEnd::LoggedOut => "logged_out".to_owned(),
                _ => format!("{end:?}").to_lowercase(),
            };
            let code = error.map(|error| error.code);
            self.report(json!({ "event": "ended", "reason": reason, "code": code }));
        }
    }
}

fn status_of<T: DeserializeOwned>(synced: &Synced<T>) -> Value {
    let [now, undone] = [synced.now(), synced.take_undone()].map(|time| time.map(|time| time.as_millis()));
    json!({
        "event": "status",
        "live": synced.is_live(),
        "has_value": synced.get().is_ok(),
        "now": now,
        "undone": undone,
        "undone_calls": synced.take_undone_calls(),
        "started_over": synced.take_started_over(),
    })
}

fn connected(client: &Client) -> Value {
    let session = match client.resumed().map(|returned| returned.outcome) {
        None => "new",
        Some(ResumeOutcome::Resumed) => "resumed",
        Some(_) => "gap",
    };
    let lost = client.resumed().map(|returned| returned.lost);
    let (user, is_outdated) = (client.handshake().user.clone(), client.is_outdated());
    json!({ "event": "connected", "session": session, "lost": lost, "user": user, "outdated": is_outdated })
}

fn loss(event: &str, reason: &CloseReason, client: &Client) -> Value {
    let reason = match reason {
        CloseReason::Kicked { reason } => {
            return json!({ "event": event, "reason": "kicked", "code": client.kick_code(), "message": reason });
        }
        CloseReason::Refused { code, message } => {
            return json!({ "event": event, "reason": "refused", "code": code, "message": message });
        }
        CloseReason::Silent { .. } => "silent",
        CloseReason::SentAway { .. } => "away",
        CloseReason::Protocol(_) => "protocol",
        CloseReason::ByUs => "application",
        _ => "lost",
    };
    json!({ "event": event, "reason": reason })
}

/// The event for a failure of the first connection.
fn first_failure(error: &ConnectError) -> Value {
    let reason = match error {
        ConnectError::Refused { code, message } => {
            return json!({ "event": "closed", "reason": "refused", "code": code, "message": message });
        }
        ConnectError::TimedOut { .. } => "timeout",
        ConnectError::Protocol(_) => "protocol",
        _ => "lost",
    };
    json!({ "event": "closed", "reason": reason })
}
