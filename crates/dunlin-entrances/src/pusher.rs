//! Pusher's protocol: Laravel Echo and the libraries of Pusher work with changed settings only.
//!
//! - `pusher/socket.rs` is the entrance of a client, with `subscriptions.rs` for its channels. `message.rs`
//!   has their messages.
//! - `pusher/api.rs` is the entrance of a request to the HTTP API. It calls the service in `service.rs`.
//! - `pusher/name.rs`: the kinds of channels, and their keys. `permission.rs`: who may subscribe to those.
//! - `pusher/signature.rs`: the secrets. `webhooks.rs`: events for the application.

mod api;
mod message;
mod name;
mod permission;
mod service;
mod signature;
mod socket;
mod subscriptions;
mod webhooks;

use std::sync::Arc;
use std::time::Duration;

use dunlin::entrance::Entrance;
use dunlin::{App, OriginPolicy};
use dunlin_bridge::{EventQueue, HttpService, SetupError};
use dunlin_channels::WithChannels as _;

use self::api::ApiRequest;
use self::name::{NAMESPACE, PRESENCE_NAMESPACE};
use self::signature::Secrets;
use self::socket::Socket;

/// Time for which a channel keeps its events, as a cache channel of Pusher does.
const HISTORY_AGE: Duration = Duration::from_secs(30 * 60);
/// Default number of those events: 30 a second for as long as a bookmark lasts.
const HISTORY_DEFAULT: usize = 1_000;
/// Channels of a connection with presence, and without.
const SUBSCRIPTIONS_MAX: usize = 1_000;

/// Settings of Pusher's protocol, for one application. Each node of a cluster needs the same.
///
/// ```
/// let pusher = dunlin_entrances::Pusher::new("shop", "shop-key", "the secret").client_events(false);
/// let app = pusher.add_to(dunlin::App::new())?;
/// # drop(app);
/// # Ok::<(), dunlin_entrances::SetupError>(())
/// ```
///
/// The clients' port then serves sockets at `/app/KEY` and the HTTP API at `/apps/ID`. The channel
/// `private-orders` is `pusher:private-orders` for [`Channels`](dunlin_channels::Channels), and
/// `presence-room` is `pusher-presence:presence-room`.
#[derive(Debug, Clone)]
#[must_use]
pub struct Pusher {
    account: Arc<Account>,
    origin: OriginPolicy,
    history: usize,
    is_stored: bool,
    webhook: Option<HttpService>,
}

/// The settings that connections need.
#[derive(Debug, Clone)]
struct Account {
    app_id: String,
    key: String,
    secrets: Secrets,
    has_client_events: bool,
    has_bookmarks: bool,
    has_bookmarks_after_breaks: bool,
}

impl Pusher {
    /// The application with these credentials. Pages have the key; the secret is only for servers.
    pub fn new(app_id: impl Into<String>, key: impl Into<String>, secret: &str) -> Self {
        let (app_id, key, secrets) = (app_id.into(), key.into(), Secrets::new(secret));
        let account = Arc::new(Account {
            app_id,
            key,
            secrets,
            has_client_events: true,
            has_bookmarks: true,
            has_bookmarks_after_breaks: false,
        });
        Self { account, origin: OriginPolicy::Any, history: HISTORY_DEFAULT, is_stored: false, webhook: None }
    }

    /// Accepts the signatures of another secret too, while the application changes to or from that one.
    pub fn also_accept(mut self, secret: &str) -> Self {
        Arc::make_mut(&mut self.account).secrets.add(secret);
        self
    }

    /// Sets whether clients may send `client-` events on their private and presence channels. Default `true`.
    pub fn client_events(mut self, are_allowed: bool) -> Self {
        Arc::make_mut(&mut self.account).has_client_events = are_allowed;
        self
    }

    /// Sets whether a stopping gate leaves bookmarks, at which its clients continue on another one. Default
    /// `true`.
    pub fn bookmarks(mut self, are_kept: bool) -> Self {
        Arc::make_mut(&mut self.account).has_bookmarks = are_kept;
        self
    }

    /// Sets whether a connection that breaks leaves [bookmarks](Self::bookmarks) too. Some platforms close
    /// the connections of a node before they stop it. Default `false`.
    pub fn bookmarks_after_breaks(mut self, are_kept: bool) -> Self {
        Arc::make_mut(&mut self.account).has_bookmarks_after_breaks = are_kept;
        self
    }

    /// Sets the pages that may connect. Default: all, because no cookie gives a permission.
    pub fn origin(self, origin: OriginPolicy) -> Self {
        Self { origin, ..self }
    }

    /// Sets the number of events that a channel keeps for clients that have missed them: at least 1. Default
    /// 1,000.
    pub fn history(self, count: usize) -> Self {
        Self { history: count.max(1), ..self }
    }

    /// Keeps those events in the [store of channels](dunlin_channels::ChannelRules::stored).
    pub fn stored(self) -> Self {
        Self { is_stored: true, ..self }
    }

    /// Sends `channel_occupied`, `channel_vacated`, `member_added` and `member_removed` to this URL.
    pub fn webhook(self, url: impl Into<String>) -> Self {
        Self { webhook: Some(HttpService::new(url).timeout(webhooks::TIMEOUT)), ..self }
    }

    /// Checks the URL of the webhook, as [`add_to`](Self::add_to) does.
    ///
    /// # Errors
    ///
    /// [`SetupError`] with which no events could be sent.
    pub fn check(&self) -> Result<(), SetupError> {
        self.webhook.iter().try_for_each(EventQueue::check)
    }

    /// Lets an application serve the protocol.
    ///
    /// # Errors
    ///
    /// [`SetupError`] when the URL of the webhook cannot be used, or there is one and no tokio runtime is
    /// running.
    pub fn add_to(self, mut app: App) -> Result<App, SetupError> {
        if let Some(endpoint) = &self.webhook {
            app = webhooks::add_to(app, endpoint, self.account.clone())?;
        }
        let rules = permission::rules(self.account.clone()).history(self.history, HISTORY_AGE);
        let rules = if self.is_stored { rules.stored() } else { rules }.subscriptions_max(SUBSCRIPTIONS_MAX);
        let app = app.channels(PRESENCE_NAMESPACE, rules.clone().presence()).channels(NAMESPACE, rules);
        let (origin, api) = (self.origin.clone(), self.clone());
        Ok(dunlin_reach::reachable(app)
            .service(service::Operations)
            .entrance(socket::PATH, Some(origin), move || self.open_socket(fastrand::u64(..)))
            .entrance(api::PATH, Some(OriginPolicy::Any), move || api.open_request()))
    }

    /// The state machine of one client. Only for tests and fuzzers.
    #[doc(hidden)]
    #[must_use]
    pub fn open_socket(&self, seed: u64) -> Box<dyn Entrance> {
        Box::new(Socket::new(self.account.clone(), seed))
    }

    /// The state machine of one request to the HTTP API. Only for tests and fuzzers.
    #[doc(hidden)]
    #[must_use]
    pub fn open_request(&self) -> Box<dyn Entrance> {
        Box::new(ApiRequest::new(self.account.clone()))
    }
}
