//! The grid's revocation cells: one user is rechecked, one removed and one erased, around an event in the
//! cluster. `cargo xtask sim --stack --grid revocation/` runs them all.
//!
//! Invariants: once the call has succeeded, no node accepts the old token, serves the removed user, or shows
//! an erased item. That holds from the moment that a node is back, and other users lose nothing.

use std::time::Duration;
use std::{fmt, io};

use dunlin::{Admitted, App, Claims, ClientConfig, ConnectError, Event, LocalClient, TestCluster};
use dunlin_channels::{ChannelRules, Channels, Item, WithChannels as _};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::grid::Violation;
use crate::rollouts::run_scene;
use crate::trace;

/// Enough for each node to host some.
const CHANNELS: usize = 9;
const PAUSE: Duration = Duration::from_secs(1);
/// How often a call is retried after a 503, as its error asks.
const ATTEMPTS_MAX: usize = 30;

/// One cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Revocation {
    Undisturbed,
    /// The users renew their logins afterward.
    Renewal,
    /// One node is cut off from everything, and the revocations begin this many seconds later.
    Pause(u64),
    StopAll,
    KillAll,
    /// New nodes replace all others, one by one.
    Rollout,
}

impl Revocation {
    pub(crate) fn all() -> Vec<Self> {
        let pauses = [0, 2, 8, 30].map(Self::Pause);
        [&[Self::Undisturbed, Self::Renewal, Self::StopAll, Self::KillAll, Self::Rollout][..], &pauses]
            .concat()
    }

    /// Runs the cell on this thread, which must be a worker's.
    pub(crate) fn run(self) -> io::Result<Vec<Violation>> {
        run_scene(async { Scene { cluster: TestCluster::new(), nodes: Vec::new() }.play(self).await })
    }
}

/// For example, `revocation/pause/8`.
impl fmt::Display for Revocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pause(seconds) => write!(f, "revocation/pause/{seconds}"),
            other => f.write_str(&format!("revocation/{other:?}").to_lowercase()),
        }
    }
}

#[derive(Serialize, Event)]
#[event("onLine")]
struct Line(&'static str);

struct Scene {
    cluster: TestCluster,
    nodes: Vec<&'static str>,
}

impl Scene {
    async fn play(&mut self, cell: Revocation) -> Result<(), String> {
        for name in ["one", "two", "three"] {
            self.start(name).await?;
        }
        let old_token = self.token("rechecked");
        let removed =
            self.connect("three", &self.token("removed")).await.map_err(|error| error.to_string())?;
        for key in 0..CHANNELS {
            self.write(key).await?;
            call(&removed, "subscribe", key).await.map_err(|error| format!("cannot subscribe: {error}"))?;
        }
        sleep(PAUSE).await;

        if let Revocation::Pause(seconds) = cell {
            trace::note("PAUSE three".to_owned());
            self.cluster.cut_registry("three");
            self.cluster.cut("one", "three");
            self.cluster.cut("two", "three");
            sleep(Duration::from_secs(seconds)).await;
        }
        self.revoke().await?;
        self.change(cell, &removed).await?;

        for name in self.nodes.iter().rev() {
            self.check_histories(name, cell).await?;
        }
        for key in 0..CHANNELS {
            if call(&removed, "history", key).await.is_ok() {
                return Err(format!("the removed user still reads channel {key}"));
            }
        }
        sleep(5 * PAUSE).await;
        for name in &self.nodes {
            self.check_logins(name, &old_token).await?;
        }
        Ok(())
    }

    async fn write(&self, key: usize) -> Result<(), String> {
        let channels = self.channels(self.nodes[key % self.nodes.len()]);
        for author in ["erased", "other"] {
            let item = Item::of(&Line(author)).expect("a text is JSON").author(author);
            let published = channels.publish_item(&format!("chat:t/{key}"), item).await;
            published.map_err(|error| format!("cannot publish: {error}"))?;
        }
        Ok(())
    }

    async fn revoke(&self) -> Result<(), String> {
        trace::note("REVOKE".to_owned());
        let channels = self.channels("one");
        let users = self.cluster.node("one").users();
        let (rechecked, removed, erased) = tokio::join!(
            retry(|| users.recheck("rechecked")),
            retry(|| channels.remove("chat:t/*", "removed")),
            retry(|| channels.erase_user("erased")),
        );
        erased?;
        if rechecked?.is_durable && removed?.is_durable { Ok(()) } else { Err("not durable".to_owned()) }
    }

    async fn change(&mut self, cell: Revocation, removed: &LocalClient) -> Result<(), String> {
        trace::note(format!("EVENT {cell:?}"));
        match cell {
            Revocation::Undisturbed => {}
            Revocation::Renewal => {
                sleep(5 * PAUSE).await;
                let renewal = json!({ "user": self.token("removed") });
                let renewed = removed.request::<Value>("$login.refresh", renewal).await;
                renewed.map_err(|error| format!("cannot renew: {error}"))?;
                if call(removed, "subscribe", 0).await.is_ok() {
                    return Err("a renewal has lifted the removal".to_owned());
                }
            }
            Revocation::Pause(_) => self.cluster.heal(),
            Revocation::StopAll | Revocation::KillAll => {
                for name in std::mem::take(&mut self.nodes) {
                    if cell == Revocation::StopAll {
                        self.cluster.stop(name).await;
                    } else {
                        self.cluster.kill(name);
                    }
                }

                sleep(10 * PAUSE).await;
                self.start("four").await?;
            }
            Revocation::Rollout => {
                for name in ["four", "five", "six"] {
                    self.start(name).await?;
                    self.cluster.stop(self.nodes.remove(0)).await;
                }
            }
        }
        Ok(())
    }

    async fn check_histories(&self, node: &str, cell: Revocation) -> Result<(), String> {
        // A channel in memory ends with its node, and may be replaced during a pause.
        let keeps_items = matches!(cell, Revocation::Undisturbed | Revocation::Renewal | Revocation::Rollout);
        let channels = self.channels(node);
        for key in 0..CHANNELS {
            let name = format!("chat:t/{key}");
            let page = json!(retry(|| channels.history(&name, None, 9)).await?).to_string();
            if page.contains(r#""erased""#) || (keeps_items && !page.contains(r#""other""#)) {
                return Err(format!("through {node}, `{name}` has {page}"));
            }
        }
        Ok(())
    }

    async fn check_logins(&self, node: &str, old_token: &Value) -> Result<(), String> {
        let result = self.connect(node, old_token).await.map(drop);
        if !matches!(result, Err(ConnectError::Refused { code: 401, .. })) {
            return Err(format!("on {node}, the old token returned {result:?}"));
        }

        for (uid, is_allowed) in [("rechecked", true), ("removed", false)] {
            let client = self.connect(node, &self.token(uid)).await;
            let client = client.map_err(|error| format!("{node} rejects a new token: {error}"))?;
            let result = call(&client, "subscribe", 0).await;
            if result.is_ok() != is_allowed {
                return Err(format!("on {node}, the subscription of `{uid}` returned {result:?}"));
            }
        }
        Ok(())
    }

    fn channels(&self, node: &str) -> Channels {
        self.cluster.node(node).extract().expect("the node has channels")
    }

    fn token(&self, uid: &str) -> Value {
        let now_s = self.channels(self.nodes[0]).now_us().expect("the node has channels") / 1_000_000;
        json!({ "sub": uid, "iat": now_s, "exp": now_s + 3_600 })
    }

    async fn connect(&self, node: &str, token: &Value) -> Result<LocalClient, ConnectError> {
        let config = ClientConfig { user: token.clone(), ..ClientConfig::default() };
        self.cluster.node(node).connect_with(config).await
    }

    async fn start(&mut self, name: &'static str) -> Result<(), String> {
        let rules = ChannelRules::users().history(9, Duration::from_secs(3_600));
        let app = App::new().channels("chat", rules).validate(|session, handshake| async move {
            session.bind(handshake.user["sub"].as_str().unwrap_or_default()).await?;
            session.set(Claims::from(handshake.user.as_object().cloned().unwrap_or_default()));
            Ok(Admitted::new())
        });
        self.cluster.start(name, app).await.map_err(|error| format!("{name} cannot start: {error:?}"))?;
        self.nodes.push(name);
        Ok(())
    }
}

async fn call(client: &LocalClient, method: &str, key: usize) -> Result<Value, dunlin::CallError> {
    client.request(&format!("$channel:chat.{method}"), json!({ "key": format!("t/{key}") })).await
}

async fn retry<T, F: Future<Output = dunlin::Result<T>>>(attempt: impl Fn() -> F) -> Result<T, String> {
    for _ in 1..ATTEMPTS_MAX {
        match attempt().await {
            Err(error) if matches!(error.code(), 503 | 504) => sleep(PAUSE).await,
            result => return result.map_err(|error| format!("a call has failed: {error}")),
        }
    }
    attempt().await.map_err(|error| format!("a call keeps failing: {error}"))
}
