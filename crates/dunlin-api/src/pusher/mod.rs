//! The Pusher protocol. Laravel Echo and Pusher's libraries work with only a configuration change.
//!
//! - `socket.rs` is the adapter for a client, and `subscriptions.rs` tracks its channels. `message.rs`
//!   defines their messages. `restart.rs` resets clients after an outage of the only node.
//! - `api.rs` is the adapter for HTTP API requests. It calls the service in `service.rs`.
//! - `name.rs`: channel kinds and keys. `permission.rs`: subscription authorization.
//! - `settings.rs`: an application's settings. `secrets.rs` reads its secrets, and `signature.rs` uses them.
//! - `webhooks.rs`: events for the application. `absences.rs` delays some of them.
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
mod secrets;
mod service;
pub(crate) mod settings;
mod signature;
mod socket;
mod subscriptions;
mod webhooks;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::internal::adapter::ProtocolAdapter;
use dunlin::{App, OriginPolicy};
use dunlin_channels::WithChannels as _;

use self::api::ApiRequest;
use self::applications::Applications;
use self::restart::Restart;
use self::settings::{Pusher, PusherLimits};
use self::signature::Secrets;
use self::socket::Socket;
use crate::http_services::SetupError;
use crate::webhooks::EventQueue;

/// How long a channel retains events. Matches Pusher's cache channels.
const HISTORY_AGE: Duration = Duration::from_secs(30 * 60);

/// The settings that connections need.
#[derive(Debug)]
struct Account {
    /// `None` for the application whose namespace is `pusher`.
    name: Option<String>,
    app_id: String,
    key: String,
    secrets: Secrets,
    origin: OriginPolicy,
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
    /// Validates the limits, the secrets, and the webhook's URL and event types, as
    /// [`add_to`](Self::add_to) does.
    ///
    /// # Errors
    ///
    /// Returns a [`SetupError`] if a limit is out of range, a secret is missing or guessable, or the webhook
    /// could send no events.
    pub fn check(&self) -> Result<(), SetupError> {
        self.account()?;
        webhooks::Options::of(self)?;
        webhooks::endpoint(self).iter().try_for_each(EventQueue::check)
    }

    /// Adds the protocol to an application.
    ///
    /// # Errors
    ///
    /// Same as [`check`](Self::check), or if there is a webhook and no tokio runtime is running.
    pub fn add_to(&self, mut app: App) -> Result<App, SetupError> {
        let account = self.account()?;
        let options = webhooks::Options::of(self)?;

        let mut rules = [false, true].map(|has_presence| {
            let rules = permission::rules(account.clone(), has_presence);
            let rules = rules.history(self.history.max(1), HISTORY_AGE);
            self.limits.apply(if self.stored { rules.stored() } else { rules })
        });
        if let Some(endpoint) = webhooks::endpoint(self) {
            (app, rules) = webhooks::add_to(app, &endpoint, &options, account.clone(), rules)?;
        }

        let [plain, presence] = account.namespaces();
        let [plain_rules, presence_rules] = rules;
        let app = app.channels(&presence, presence_rules.presence()).channels(&plain, plain_rules);
        let app = app.service_as(&account.service(), service::Operations(account.clone()));
        // `App::routes` needs the state before `Applications` replaces it at startup.
        let app = app.state(name::UserPrefixes(Vec::new()));
        Ok(app.extend(|applications: &mut Applications| applications.0.push(account)))
    }

    /// Whether both applications accept one secret, and so each other's signatures. Only for `dunlin-node`.
    #[doc(hidden)] // Hidden because only `dunlin-node` needs it, to validate its settings.
    #[must_use]
    pub fn shares_secret_with(&self, other: &Self) -> bool {
        match (secrets::read(self), secrets::read(other)) {
            (Ok(own), Ok(others)) => own.shares_one_with(&others),
            _ => false,
        }
    }

    /// The state machine of one client. Only for tests and fuzzers.
    #[doc(hidden)] // Hidden because only tests and fuzzers drive the state machine directly.
    pub fn open_socket(&self, seed: u64) -> Result<Box<dyn ProtocolAdapter>, SetupError> {
        Ok(Box::new(Socket::new(self.account()?, seed)))
    }

    /// The state machine of one request to the HTTP API. Only for tests and fuzzers.
    #[doc(hidden)] // Hidden because only tests and fuzzers drive the state machine directly.
    pub fn open_request(&self) -> Result<Box<dyn ProtocolAdapter>, SetupError> {
        Ok(Box::new(ApiRequest::new(self.account()?)))
    }

    /// Reads the secrets, and creates the application's state for one node.
    fn account(&self) -> Result<Arc<Account>, SetupError> {
        self.limits.check()?;
        let secrets = secrets::read(self)?;
        if secrets.has_weak_one {
            return Err(SetupError::WeakSecret { len_min: signature::SECRET_LEN_MIN });
        }

        // By default, every origin may connect, because cookies grant no access.
        let allows_any = self.origins.is_empty() || self.origins.iter().any(|origin| origin == "*");
        let mut account = Account {
            name: self.name.clone(),
            app_id: self.app_id.clone(),
            key: self.key.clone(),
            secrets,
            origin: if allows_any { OriginPolicy::Any } else { OriginPolicy::List(self.origins.clone()) },
            has_client_events: self.client_events,
            has_bookmarks: self.bookmarks,
            has_bookmarks_after_breaks: self.bookmarks_after_breaks,
            has_readers: self.readers,
            opens_channels: self.readers && self.stored,
            limits: self.limits,
            connections: Arc::default(),
            restart: Arc::default(),
            hot_routes: Vec::new(),
        };
        account.hot_routes = ["events", "batch_events", "client_event"]
            .map(|name| (name, Bytes::from(account.route(name))))
            .into();
        Ok(Arc::new(account))
    }
}
