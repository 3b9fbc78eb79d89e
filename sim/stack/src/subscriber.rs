//! A user in the channel: subscribes, publishes, and continues from the last position on each new device. Reports all that the client shows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dunlin_client::{
    ChannelPosition, Client, Members, Received, RequestError, StayEnd, SubscribeOptions, Subscription,
    SubscriptionError, Synced,
};
use fastrand::Rng;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::application::chat::{CHANNEL, Line};
use crate::observation::{InChannel, Observation, Seen};
use crate::plan::{Plan, Scenario, ms};
use crate::player::Phase;
use crate::{tokens, trace};

/// Calls that a user makes without waiting for a response.
const CALLS_MAX: usize = 2;

/// Attempts to publish one item.
const ATTEMPTS: usize = 3;

pub(crate) struct Subscriber {
    user: usize,
    plan: Arc<Plan>,
    rng: Rng,
    phase: watch::Receiver<Phase>,
    /// Whether the user wants to be subscribed.
    is_interested: bool,
    position: Option<ChannelPosition>,
    lines: u64,
    /// The user to ban, and after how many actions during the faults.
    ban: Option<(usize, u32)>,
}

/// One subscription.
struct Handles {
    items: Subscription,
    presence: Synced<Members>,
    is_ready: bool,
}

/// What the handles have shown.
enum Shown {
    Ready,
    Received(Received),
    Presence(Members),
}

fn report(user: usize, seen: InChannel) {
    trace::observe(Observation::Client(user, Seen::InChannel(seen)));
}

impl Subscriber {
    pub(crate) fn new(user: usize, plan: &Arc<Plan>, rng: Rng, phase: watch::Receiver<Phase>) -> Self {
        let ban = if user == 0 { plan.chat.ban } else { None };
        Self { user, plan: plan.clone(), rng, phase, is_interested: true, position: None, lines: 0, ban }
    }

    /// Uses a device until the future is dropped.
    pub(crate) async fn run(&mut self, client: Client) {
        let mut handles = None;
        let mut act_at = Instant::now();
        // A call returns whether it was the ban, and has succeeded.
        let mut calls = JoinSet::new();
        let mut phase = self.phase.clone();

        loop {
            tokio::select! {
                biased;
                // The user closes the client, which cancels its calls.
                true = async { phase.wait_for(|phase| *phase == Phase::Away).await.is_ok() }, if !calls.is_empty() => {
                    calls.shutdown().await;
                }
                Some(shown) = async { Some(Handles::next(handles.as_mut()?).await) } => self.handle(shown, &mut handles),
                Some(is_banned) = calls.join_next() => {
                    if matches!(is_banned, Ok(true)) {
                        self.ban = None;
                    }
                }
                () = sleep_until(act_at) => {
                    self.keep_subscription(&client, &mut handles);
                    if let Some(handles) = &handles && self.is_after_faults() {
                        report(self.user, handles.status());
                    }
                    if calls.len() < CALLS_MAX {
                        self.call(&client, &mut calls);
                    }
                    act_at = Instant::now() + ms(&mut self.rng, 100..1_200);
                }
            }
        }
    }

    fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    fn is_after_faults(&self) -> bool {
        matches!(self.phase(), Phase::Recovery | Phase::Silence | Phase::Comparison)
    }

    fn handle(&mut self, shown: Result<Shown, SubscriptionError>, handles: &mut Option<Handles>) {
        self.position = handles.as_ref().and_then(|handles| handles.items.position());
        let seen = match shown {
            Ok(Shown::Ready) => InChannel::Subscribed(self.position),
            Ok(Shown::Received(Received::Reset)) => InChannel::Reset,
            Ok(Shown::Received(Received::Item(item))) => {
                let from = item.from.as_deref().map(tokens::user_of);
                InChannel::Item {
                    position: item.position,
                    from,
                    line: item.json().expect("the body of a line"),
                }
            }
            Ok(Shown::Presence(members)) => InChannel::Presence(users(&members)),
            Err(error) => {
                *handles = None;
                let may_lack_backends = self.plan.scenario != Scenario::Deployment;
                match (&error, error.server().map(|error| error.code)) {
                    (SubscriptionError::Ended(StayEnd::ClientClosed), _) => return,
                    (_, Some(404)) if may_lack_backends => return,
                    (SubscriptionError::Ended(StayEnd::Removed), _) | (_, Some(403)) => InChannel::Excluded,
                    _ => InChannel::Failed(format!("{error:?}")),
                }
            }
        };

        // Only a visitor tries again.
        self.is_interested &= !matches!(seen, InChannel::Excluded);
        report(self.user, seen);
    }

    /// Subscribes or unsubscribes, or both at once.
    fn keep_subscription(&mut self, client: &Client, handles: &mut Option<Handles>) {
        if self.phase() == Phase::Faults
            && self.plan.chat.visitors.contains(&self.user)
            && self.rng.u8(..4) == 0
        {
            // Without handles, it gives up the subscription of the previous device.
            *handles = None;
            report(self.user, InChannel::Unsubscribed);
            self.is_interested = self.rng.bool();
        }
        if self.is_interested && handles.is_none() {
            let options =
                self.position.into_iter().fold(SubscribeOptions::new().last(2), SubscribeOptions::since);
            let items = client.channel(CHANNEL, options);
            *handles = Some(Handles { presence: items.presence(), items, is_ready: false });
            report(self.user, InChannel::Subscribing);
        }
    }

    fn call(&mut self, client: &Client, calls: &mut JoinSet<bool>) {
        let user = self.user;
        let client = client.clone();
        let phase = self.phase();
        if matches!(phase, Phase::Arrival | Phase::Away | Phase::Return) {
            return;
        }
        if let Some((_, actions)) = &mut self.ban {
            *actions = if phase == Phase::Faults { actions.saturating_sub(1) } else { 0 };
        }

        if let Some((banned, 0)) = self.ban {
            calls.spawn(async move {
                let response = client.request::<_, usize>("Chat.ban", &tokens::uid(banned)).await;
                if response.is_ok() {
                    report(banned, InChannel::Banned);
                }
                response.is_ok()
            });
        } else if phase == Phase::Comparison {
            calls.spawn(async move {
                if let Ok(position) = client.request("Chat.position", &()).await {
                    report(user, InChannel::Newest(position));
                }
                false
            });
        } else if phase != Phase::Silence && self.rng.bool() {
            self.lines += 1;
            let line = (user as u64 + 1) * 10_000 + self.lines;
            let is_repeated = self.rng.u8(..8) == 0;
            let way = self.rng.u8(..4);
            let is_stored = self.plan.chat.is_stored;
            calls.spawn(async move {
                match way {
                    0 => send(user, &client, line).await,
                    1 if is_stored => publish(user, &client, "Chat.insert", line, is_repeated).await,
                    _ => publish(user, &client, "Chat.say", line, is_repeated).await,
                }
                false
            });
        }
    }
}

impl Handles {
    fn status(&self) -> InChannel {
        let present = self.presence.get().map(|members| users(&members)).unwrap_or_default();
        InChannel::Status { is_live: self.items.is_live(), position: self.items.position(), present }
    }

    async fn next(&mut self) -> Result<Shown, SubscriptionError> {
        if !self.is_ready {
            self.items.ready().await?;
            self.is_ready = true;
            return Ok(Shown::Ready);
        }
        tokio::select! {
            biased;
            received = self.items.next() => received.map(Shown::Received),
            Ok(members) = self.presence.changed() => Ok(Shown::Presence(members)),
        }
    }
}

/// Publishes a line with its ID. Retries after an error and, with `is_repeated`, even after a response.
async fn publish(user: usize, client: &Client, route: &str, line: u64, mut is_repeated: bool) {
    report(user, InChannel::Publishing(line));
    for _ in 0..ATTEMPTS {
        let response: Result<_, RequestError> = client.request(route, &Line(line)).await;
        let is_done = response.is_ok() && !std::mem::take(&mut is_repeated);
        report(user, InChannel::Published { line, response: response.map_err(|error| format!("{error:?}")) });
        if is_done {
            return;
        }
        sleep(Duration::from_millis(300)).await;
    }
}

/// Sends a line once. It calls the route directly, so that a user without a subscription tries it too.
async fn send(user: usize, client: &Client, line: u64) {
    #[derive(Deserialize)]
    struct At {
        position: ChannelPosition,
    }
    report(user, InChannel::Sending(line));
    let (namespace, key) = CHANNEL.split_once(':').expect("the name of a channel");
    let item = json!({ "key": key, "event": "onLine", "body": line });
    let response = client.request(&format!("$channel:{namespace}.send"), &item).await;
    let response = response.map(|At { position }| position).map_err(|error| format!("{error:?}"));
    report(user, InChannel::Published { line, response });
}

fn users(members: &Members) -> BTreeSet<usize> {
    members.members.keys().map(|uid| tokens::user_of(uid)).collect()
}
