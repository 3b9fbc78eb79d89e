//! Simulated clients: Rust clients that connect through the proxy, resume their sessions, and keep their
//! rooms and channels as a real client does.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_client::{Client, ClientBuilder, Reconnect, RequestError, Stay, SubscribeOptions, Synced};
use dunlin_files::chain;
use dunlin_wire::ClientConfig;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::playground::event::{Event, cut, shown};
use crate::playground::world::{ClientId, SIMULATED_FIELD, SharedWorld};

/// The placeholder for the client's name in handshake data and bodies.
const PLACEHOLDER: &str = "{client}";

const RETRY_PAUSE: Duration = Duration::from_millis(250);
const RECONNECT: Reconnect = Reconnect::full_jitter(RETRY_PAUSE, Duration::from_secs(1));

/// Timeout for the first response to a call that the client retries automatically.
const ENTER_TIMEOUT: Duration = Duration::from_secs(12);

/// Maximum number of standing calls per client, and the maximum rate of each.
const KEPT_MAX: usize = 32;
const PER_SECOND_MAX: u32 = 100;

/// Number of history items that a subscription starts with.
const LAST_ITEMS: usize = 20;

/// A call as the page describes it.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Call {
    mode: Mode,
    /// The route, or the name of a channel.
    route: String,
    /// JSON text, so that large integers keep their digits.
    #[serde(default)]
    body: String,
    /// Key of the room, in a service with `many`.
    room: Option<String>,
    /// Rate at which a request or a notification is repeated; 0 for once.
    #[serde(default)]
    per_second: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    Request,
    Notify,
    Stay,
    Sync,
    Subscribe,
}

/// The response as text, or the error.
pub(crate) type Outcome = Result<String, String>;

#[derive(Debug)]
pub(crate) struct Simulated {
    pub(crate) id: ClientId,
    pub(crate) name: String,
    /// Its handshake data.
    pub(crate) user: Value,
    world: SharedWorld,
    /// Set once the client has connected.
    client: OnceLock<Client>,
    /// The calls that it repeats, oldest first.
    kept: Mutex<Vec<(Call, Kept)>>,
}

/// A standing call. Dropping it stops the call.
#[derive(Debug)]
enum Kept {
    Stay(Stay),
    Sync(Synced<IgnoredAny>),
    Task(AbortOnDropHandle<()>),
}

impl Simulated {
    /// Adds a client to the world and starts connecting. `user` is its handshake data.
    pub(crate) fn start(world: &SharedWorld, url: &str, name: String, user: &Value) -> Arc<Self> {
        let id = world.lock().add_client(name.clone());
        let user = serde_json::from_str(&user.to_string().replace(PLACEHOLDER, &name)).unwrap_or_default();
        let client = OnceLock::new();
        let kept = Mutex::default();
        let simulated = Arc::new(Self { id, name, user, world: world.clone(), client, kept });
        tokio::spawn(Arc::clone(&simulated).run(url.to_owned()));
        simulated
    }

    fn builder(&self, url: &str) -> ClientBuilder {
        let mut sys = ClientConfig::default().sys;
        sys.other.insert(SIMULATED_FIELD.to_owned(), self.id.into());
        Client::builder(url).sys(sys).user(self.user.clone()).reconnect(RECONNECT)
    }

    async fn run(self: Arc<Self>, url: String) {
        let is_listed = || self.world.lock().clients.contains_key(&self.id);
        let cause = loop {
            match self.builder(&url).connect().await {
                Ok(client) if is_listed() => break chain(&self.client.get_or_init(|| client).closed().await),
                Err(error) if !error.is_retryable() => break chain(&error),
                _ if is_listed() => sleep(RETRY_PAUSE).await,
                _ => return,
            }
        };
        self.kept.lock().clear();
        self.world
            .lock()
            .observe(self.id, |observed, now_ms| observed.close(now_ms, format!("closed ({cause})")));
    }

    pub(crate) fn client(&self) -> Option<&Client> {
        self.client.get()
    }

    /// Makes a call and returns its first outcome. A call that enters a room or has a rate stays active until
    /// [`forget`](Self::forget).
    pub(crate) async fn call(self: &Arc<Self>, mut call: Call) -> Outcome {
        let client = self.client().ok_or("not connected")?;
        call.body = call.body.replace(PLACEHOLDER, &self.name);
        call.route = call.route.replace(PLACEHOLDER, &self.name);
        call.room = call.room.map(|room| room.replace(PLACEHOLDER, &self.name));
        match call.mode {
            Mode::Request | Mode::Notify => {
                let outcome = self.send(client, &call).await;
                if call.per_second > 0 && outcome.is_ok() {
                    let repeating = Arc::clone(self).repeat(client.clone(), call.clone());
                    self.keep(call, Kept::Task(AbortOnDropHandle::new(tokio::spawn(repeating))));
                }
                outcome
            }
            Mode::Stay | Mode::Sync => self.enter(client, call).await,
            Mode::Subscribe => self.subscribe(client, call).await,
        }
    }

    async fn send(&self, client: &Client, Call { mode, route, body, .. }: &Call) -> Outcome {
        if *mode == Mode::Notify {
            return client
                .notify_raw(route, body.clone())
                .await
                .map(|()| String::new())
                .map_err(|error| chain(&error));
        }
        client.request_raw(route, body.clone()).await.map(|response| shown(&response)).map_err(|error| {
            let cause = match &error {
                RequestError::Server(error) => format!("code {}", error.shown_code()),
                RequestError::Disconnected => "connection lost".to_owned(),
                error => error.to_string(),
            };
            let has_response = error.server().is_some();
            self.world.lock().record(self.id, Event::Failed { route: route.clone(), cause, has_response });
            describe(&error)
        })
    }

    async fn repeat(self: Arc<Self>, client: Client, call: Call) {
        let mut ticks = interval(Duration::from_secs(1) / call.per_second.min(PER_SECOND_MAX));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks.reset();
        // The request timeout bounds each of these.
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                _ = ticks.tick() => running.push(self.send(&client, &call)),
                Some(_) = running.next() => {}
            }
        }
    }

    async fn enter(&self, client: &Client, call: Call) -> Outcome {
        let body =
            RawValue::from_string(call.body.clone()).map_err(|error| format!("invalid JSON: {error}"))?;

        let (sender, first) = oneshot::channel();
        let mut sender = Some(sender);
        let mut entered = move |response: Result<&RawValue, &RequestError>| {
            let outcome = response.map(|response| cut(response.get())).map_err(describe);
            // The caller may have timed out.
            if let Some(sender) = sender.take() {
                sender.send(outcome).ok();
            }
        };

        let kept = if call.mode == Mode::Sync {
            let entered = move |response: Result<Box<RawValue>, &RequestError>| {
                entered(response.as_deref().map_err(|error| *error));
            };
            // A restart of the server must not end the simulated clients.
            Kept::Sync(client.sync_with(&call.route, &body, call.room.as_deref(), entered).starts_over())
        } else {
            Kept::Stay(client.stay(&call.route, &body, move |response: Result<Box<RawValue>, _>| {
                entered(response.as_deref());
            }))
        };

        let response = timeout(ENTER_TIMEOUT, first).await.map_err(|_| "request timed out")?;
        let outcome = response.map_err(|_| "client is closed")?;
        if outcome.is_ok() {
            self.keep(call, kept);
        }
        outcome
    }

    async fn subscribe(&self, client: &Client, call: Call) -> Outcome {
        let mut subscription = client.channel(&call.route, SubscribeOptions::new().last(LAST_ITEMS));
        let ready = timeout(ENTER_TIMEOUT, subscription.ready()).await.map_err(|_| "request timed out")?;
        ready.map_err(|error| error.server().map_or_else(|| chain(&error), |error| shown(&error.body)))?;
        // The proxy observes items and presence; the client only has to read them.
        let reading = tokio::spawn(async move {
            let _presence = subscription.presence::<IgnoredAny>();
            while subscription.next().await.is_ok() {}
        });
        self.keep(call, Kept::Task(AbortOnDropHandle::new(reading)));
        Ok(String::new())
    }

    fn keep(&self, call: Call, kept: Kept) {
        let mut all = self.kept.lock();
        all.retain(|(other, _)| other.purpose() != call.purpose());
        if all.len() == KEPT_MAX {
            all.remove(0);
        }
        all.push((call, kept));
    }

    /// Stops the standing call with this label.
    pub(crate) fn forget(&self, label: &str) {
        let ended: Vec<_> = self.kept.lock().extract_if(.., |(call, _)| call.label() == label).collect();
        // No packet shows that a client has stopped following a room.
        for (call, _) in ended.iter().filter(|(call, _)| call.mode == Mode::Sync) {
            if let Some(client) = self.world.lock().clients.get_mut(&self.id) {
                client.observed.replicas.forget(call.service(), call.room.clone());
            }
        }
    }

    /// Returns the labels of the standing calls.
    pub(crate) fn labels(&self) -> Vec<String> {
        let mut all = self.kept.lock();
        all.retain(|(_, kept)| match kept {
            Kept::Stay(stay) => stay.end().is_none(),
            Kept::Sync(synced) => synced.end().is_none(),
            Kept::Task(task) => !task.is_finished(),
        });
        all.iter().map(|(call, _)| call.label()).collect()
    }

    /// Replays the calls that another client used to enter its rooms, which may log this client in.
    pub(crate) async fn imitate(self: &Arc<Self>, other: &Self) {
        let calls: Vec<_> = other.kept.lock().iter().map(|(call, _)| call.clone()).collect();
        let connected = async {
            while self.client().is_none() {
                sleep(RETRY_PAUSE / 10).await;
            }
        };
        timeout(ENTER_TIMEOUT, connected).await.ok();
        for call in calls.into_iter().filter(|call| matches!(call.mode, Mode::Stay | Mode::Sync)) {
            // Any error appears in the timeline.
            self.call(call).await.ok();
        }
    }
}

impl Call {
    /// A call replaces a previous one with the same purpose. A client follows one room per service, unless
    /// the service uses `many`.
    fn purpose(&self) -> (Mode, &str, Option<&str>) {
        let subject = if self.mode == Mode::Sync { self.service() } else { &self.route };
        (self.mode, subject, self.room.as_deref())
    }

    fn service(&self) -> &str {
        self.route.rsplit_once('.').unwrap_or_default().0
    }

    fn label(&self) -> String {
        let room = self.room.as_ref().map(|room| format!(" {room}")).unwrap_or_default();
        match self.mode {
            Mode::Request | Mode::Notify => {
                format!("{} {}/s", self.route, self.per_second.min(PER_SECOND_MAX))
            }
            Mode::Stay => format!("stay {}{room}", self.route),
            Mode::Sync => format!("sync {}{room}", self.route),
            Mode::Subscribe => self.route.clone(),
        }
    }
}

/// The server's error as it was sent, or else the description.
fn describe(error: &RequestError) -> String {
    error.server().map_or_else(|| chain(error), |error| shown(&error.body))
}
