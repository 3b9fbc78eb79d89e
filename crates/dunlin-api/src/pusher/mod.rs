//! The Pusher protocol. Laravel Echo and Pusher's libraries work with only a configuration change.
//!
//! - `socket.rs` is the adapter for a client, and `subscriptions.rs` tracks its channels. `message.rs`
//!   defines their messages. `restart.rs` resets clients after an outage of the only node.
//! - `api.rs` is the adapter for HTTP API requests. It calls the service in `service.rs`.
//! - `name.rs`: channel kinds and keys. `permission.rs`: subscription authorization.
//! - `signature.rs`: secrets. `webhooks.rs`: events for the application. `absences.rs` delays some of
//!   them.
//! - `readers.rs`: authorization for clients of other protocols.
//! - `limits.rs`: per-application limits. `applications.rs`: state shared by a node's applications.

mod absences;
mod api;
mod applications;
mod limits;
mod message;
mod name;
mod permission;
mod readers;
mod restart;
mod service;
mod signature;
mod socket;
mod subscriptions;
mod webhooks;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::entrance::Entrance;
use dunlin::{App, OriginPolicy};
use dunlin_channels::WithChannels as _;

use self::api::ApiRequest;
use self::applications::Applications;
pub use self::limits::PusherLimits;
use self::restart::Restart;
use self::signature::Secrets;
use self::socket::Socket;
use crate::http_services::{HttpService, SetupError};
use crate::webhooks::EventQueue;

/// How long a channel retains events. Matches Pusher's cache channels.
const HISTORY_AGE: Duration = Duration::from_secs(30 * 60);
/// Default history length: 30 events a second for the lifetime of a bookmark.
const HISTORY_DEFAULT: usize = 1_000;

/// Pusher protocol settings for one application. They must match across the cluster: a node with a different
/// ID or key won't start. To add more applications, see [`named`](Self::named).
///
/// ```
/// let pusher = dunlin_api::Pusher::new("shop", "shop-key", "the secret of the shop")
///     .client_events(false);
/// let app = pusher.add_to(dunlin::App::new())?;
/// # drop(app);
/// # Ok::<(), dunlin_api::SetupError>(())
/// ```
///
/// The client port then serves sockets at `/app/KEY` and the HTTP API at `/apps/ID`, behind any prefix. The
/// channel `private-orders` is `pusher:private-orders` for [`Channels`](dunlin_channels::Channels), and
/// `presence-room` is `pusher-presence:presence-room`.
#[derive(Debug, Clone)]
#[must_use]
pub struct Pusher {
    account: Arc<Account>,
    origin: OriginPolicy,
    history: usize,
    is_stored: bool,
    webhook: Option<HttpService>,
    webhook_options: webhooks::Options,
}

/// The settings that connections need.
#[derive(Debug, Clone)]
struct Account {
    /// `None` for the application whose namespace is `pusher`.
    name: Option<String>,
    app_id: String,
    key: String,
    secrets: Secrets,
    has_client_events: bool,
    has_bookmarks: bool,
    has_bookmarks_after_breaks: bool,
    has_readers: bool,
    /// Whether every trigger opens its channel. A stored channel keeps its position while closed, so a
    /// returning reader wouldn't notice a dropped event.
    opens_channels: bool,
    limits: PusherLimits,
    /// The application's connection count on this node.
    connections: Arc<AtomicUsize>,
    restart: Arc<Restart>,
    /// The routes of the operations that run for every event, so that they aren't allocated each time.
    hot_routes: Vec<(&'static str, Bytes)>,
}

impl Pusher {
    /// Creates an application with these credentials. The key is shared with web pages; the secret is for
    /// servers only.
    pub fn new(app_id: impl Into<String>, key: impl Into<String>, secret: &str) -> Self {
        let app_id = app_id.into();
        let key = key.into();
        let secrets = Secrets::new(secret);
        let account = Arc::new(Account {
            name: None,
            app_id,
            key,
            secrets,
            has_client_events: true,
            has_bookmarks: true,
            has_bookmarks_after_breaks: false,
            has_readers: false,
            opens_channels: false,
            limits: PusherLimits::default(),
            connections: Arc::default(),
            restart: Arc::default(),
            hot_routes: Vec::new(),
        });
        Self {
            account,
            origin: OriginPolicy::Any,
            history: HISTORY_DEFAULT,
            is_stored: false,
            webhook: None,
            webhook_options: webhooks::Options::default(),
        }
    }

    /// Makes this an additional application, with its own channels and users. Its namespaces are
    /// `pusher_NAME` and `pusher-presence_NAME`, and its user `7` is the cluster's user `pusher_NAME:7`. The
    /// name must be at most 16 ASCII letters, digits, `_` and `-`, or the node won't start.
    ///
    /// Give it its own secret: applications that share one accept each other's signatures. The node doesn't
    /// start if two do.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        Arc::make_mut(&mut self.account).name = Some(name.into());
        self
    }

    /// Sets the limits. Out-of-range values are clamped.
    pub fn limits(mut self, limits: PusherLimits) -> Self {
        Arc::make_mut(&mut self.account).limits = limits.clamped();
        self
    }

    /// Sets whether Server-Sent Events and dunlin's own clients may read the channels and their history.
    /// Private and presence channels need the application's signature. Default `false`.
    pub fn readers(mut self, are_allowed: bool) -> Self {
        Arc::make_mut(&mut self.account).has_readers = are_allowed;
        self
    }

    /// Also accepts signatures made with another secret, for use during secret rotation.
    pub fn also_accept(mut self, secret: &str) -> Self {
        Arc::make_mut(&mut self.account).secrets.add(secret);
        self
    }

    /// Sets whether clients may send `client-` events on their private and presence channels. Default `true`.
    pub fn client_events(mut self, are_allowed: bool) -> Self {
        Arc::make_mut(&mut self.account).has_client_events = are_allowed;
        self
    }

    /// Sets whether a draining gate leaves bookmarks, from which its clients resume on another gate. Default
    /// `true`.
    pub fn bookmarks(mut self, are_kept: bool) -> Self {
        Arc::make_mut(&mut self.account).has_bookmarks = are_kept;
        self
    }

    /// Sets whether a connection that breaks leaves [bookmarks](Self::bookmarks) even if its client doesn't
    /// track its position. Events that the connection swallowed are then lost silently. Default `false`.
    pub fn bookmarks_after_breaks(mut self, are_kept: bool) -> Self {
        Arc::make_mut(&mut self.account).has_bookmarks_after_breaks = are_kept;
        self
    }

    /// Sets the origins that may connect. Defaults to all, because cookies grant no access.
    pub fn origin(self, origin: OriginPolicy) -> Self {
        Self { origin, ..self }
    }

    /// Sets how many events a channel retains for clients that missed them. Default 1,000, minimum 1.
    pub fn history(self, count: usize) -> Self {
        Self { history: count.max(1), ..self }
    }

    /// Persists those events in the [channel store](dunlin_channels::ChannelRules::stored).
    pub fn stored(self) -> Self {
        Self { is_stored: true, ..self }
    }

    /// Sends `channel_occupied`, `channel_vacated`, `member_added` and `member_removed` to this URL.
    pub fn webhook(self, url: impl Into<String>) -> Self {
        Self { webhook: Some(HttpService::new(url).timeout(webhooks::TIMEOUT)), ..self }
    }

    /// Selects the webhook's event types. The default, and an empty list, is Pusher's four. You can also
    /// select `dunlin:node_started` and `dunlin:node_lost`, which signal that a crash may have lost events.
    /// `dunlin:events_lost` is always sent.
    pub fn webhook_events(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.webhook_options.types = names.into_iter().map(Into::into).collect();
        self
    }

    /// Delays `channel_vacated` and `member_removed`, and sends nothing if the client is back by then. At
    /// most 3 s, which is Pusher's delay and the default.
    pub fn webhook_delay(mut self, delay: Duration) -> Self {
        self.webhook_options.delay = delay.min(webhooks::DELAY_MAX);
        self
    }

    /// Whether both applications accept one secret, and so each other's signatures. Only for `dunlin-node`.
    #[doc(hidden)] // Hidden because only `dunlin-node` needs it, to validate its settings.
    #[must_use]
    pub fn shares_secret_with(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|pusher| pusher.account.secrets.stamps(b""));
        own.iter().any(|stamp| others.contains(stamp))
    }

    /// Validates the secrets, and the webhook's URL and event types, as [`add_to`](Self::add_to) does.
    ///
    /// # Errors
    ///
    /// Returns a [`SetupError`] if a secret is guessable, or the webhook could send no events.
    pub fn check(&self) -> Result<(), SetupError> {
        self.check_secrets()?;
        self.webhook_options.check()?;
        self.webhook.iter().try_for_each(EventQueue::check)
    }

    fn check_secrets(&self) -> Result<(), SetupError> {
        if self.account.secrets.has_weak_one {
            return Err(SetupError::WeakSecret { len_min: signature::SECRET_LEN_MIN });
        }
        Ok(())
    }

    /// Adds the protocol to an application.
    ///
    /// # Errors
    ///
    /// [`SetupError`] when a secret has fewer than 16 bytes, the webhook's URL or an event type is invalid,
    /// or there is a webhook and no tokio runtime is running.
    pub fn add_to(mut self, mut app: App) -> Result<App, SetupError> {
        self.check_secrets()?;

        // A clone of these settings may serve another node.
        let account = Arc::make_mut(&mut self.account);
        account.connections = Arc::default();
        account.restart = Arc::default();
        account.hot_routes = ["events", "batch_events", "client_event"]
            .map(|name| (name, Bytes::from(account.route(name))))
            .into();
        account.opens_channels = account.has_readers && self.is_stored;
        let account = self.account.clone();
        self.webhook_options.check()?;
        let mut rules = [false, true].map(|has_presence| {
            let rules = permission::rules(account.clone(), has_presence).history(self.history, HISTORY_AGE);
            account.limits.apply(if self.is_stored { rules.stored() } else { rules })
        });
        if let Some(endpoint) = &self.webhook {
            (app, rules) = webhooks::add_to(app, endpoint, &self.webhook_options, account.clone(), rules)?;
        }
        let [plain, presence] = account.namespaces();
        let [plain_rules, presence_rules] = rules;
        let app = app.channels(&presence, presence_rules.presence()).channels(&plain, plain_rules);
        let app = app.service_as(&account.service(), service::Operations(account));
        // `App::routes` needs the state before `Applications` replaces it at startup.
        let app = app.state(name::UserPrefixes(Vec::new()));
        Ok(app.extend(|applications: &mut Applications| applications.0.push(self)))
    }

    /// The state machine of one client. Only for tests and fuzzers.
    #[doc(hidden)] // Hidden because only tests and fuzzers drive the state machine directly.
    #[must_use]
    pub fn open_socket(&self, seed: u64) -> Box<dyn Entrance> {
        Box::new(Socket::new(self.account.clone(), seed))
    }

    /// The state machine of one request to the HTTP API. Only for tests and fuzzers.
    #[doc(hidden)] // Hidden because only tests and fuzzers drive the state machine directly.
    #[must_use]
    pub fn open_request(&self) -> Box<dyn Entrance> {
        Box::new(ApiRequest::new(self.account.clone()))
    }
}
