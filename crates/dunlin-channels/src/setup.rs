//! [`WithChannels`]: adds channels to an app. Services are built at startup, once rules and store are known.

use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::sync::Arc;

use dunlin::internal::Extension;
use dunlin::service::{RoomMount, RoomOrder};
use dunlin::{App, RouteOptions};

use crate::catch_up;
use crate::channel::{Channel, report_claims, report_logout, report_renewal};
use crate::erasure;
use crate::event::ChannelEvent;
use crate::follower::Follower;
use crate::lasting::InHistoryStore;
use crate::limits::{
    HISTORIES_LEN_MAX_DEFAULT, MAILBOX_LEN, OPENS_PER_SUBSCRIPTION, PRESENCE_EVERY, SAVE_EVERY,
};
use crate::name::{SERVICE_PREFIX, check_namespace};
use crate::open::OpenChannels;
use crate::orders::Orders;
use crate::removal;
use crate::rules::{Basis, ChannelRules};
use crate::shared::{Hook, Namespace, Namespaces, Shared};
use crate::store::HistoryStore;

/// Extends [`App`] with channels. You can call these methods in any order.
pub trait WithChannels {
    /// Adds a namespace, or replaces its rules. Its channels are named `namespace:key`, and are spread over
    /// the nodes that serve the namespace.
    #[must_use]
    fn channels(self, namespace: &str, rules: ChannelRules) -> Self;

    /// Sets the database for [stored](ChannelRules::stored) namespaces.
    #[must_use]
    fn history_store(self, store: impl HistoryStore) -> Self;

    /// Limits the memory of all histories on this node, in bytes, by trimming the longest. Default: 256 MiB.
    #[must_use]
    fn history_memory_max(self, len: usize) -> Self;

    /// Calls `hook` with the channel's name for each membership change on this node. The channel waits for
    /// the hook, so don't block in it.
    #[must_use]
    fn on_channel_event(self, hook: impl Fn(&str, ChannelEvent<'_>) + Send + Sync + 'static) -> Self;
}

impl WithChannels for App {
    fn channels(self, namespace: &str, rules: ChannelRules) -> Self {
        let app = self;
        #[cfg(feature = "schema")]
        let app = app.api_section("channels", namespace, rules.types.clone());
        app.extend(|setup: &mut Setup| drop(setup.rules.insert(namespace.to_owned(), rules)))
    }

    fn history_store(self, store: impl HistoryStore) -> Self {
        self.extend(|setup: &mut Setup| setup.store = Some(Arc::new(store)))
    }

    fn history_memory_max(self, len: usize) -> Self {
        self.extend(|setup: &mut Setup| setup.memory_max = Some(len))
    }

    fn on_channel_event(self, hook: impl Fn(&str, ChannelEvent<'_>) + Send + Sync + 'static) -> Self {
        self.extend(|setup: &mut Setup| setup.hooks.push(Box::new(hook)))
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the stored channel namespace `{namespace}` would keep no items; set its `history`, or add a history store"
)]
struct NoHistory {
    namespace: String,
}

#[derive(Default)]
struct Setup {
    rules: BTreeMap<String, ChannelRules>,
    store: Option<Arc<dyn HistoryStore>>,
    memory_max: Option<usize>,
    hooks: Vec<Hook>,
}

impl Extension for Setup {
    fn install(self, mut app: App) -> Result<App, Box<dyn Error + Send + Sync>> {
        if let Some(store) = &self.store {
            app = app.revocation_log(InHistoryStore(store.clone()));
        }
        if self.rules.is_empty() {
            return Ok(app);
        }

        let open = OpenChannels::new(self.memory_max.unwrap_or(HISTORIES_LEN_MAX_DEFAULT));
        let shared = Arc::new(Shared::new(open, self.hooks));
        let mut namespaces = HashMap::new();
        for (name, rules) in self.rules {
            check_namespace(&name)?;
            if rules.is_stored && rules.history_count == 0 && self.store.is_none() {
                return Err(NoHistory { namespace: name }.into());
            }
            let namespace = Arc::new(Namespace::new(name.clone(), rules, shared.clone(), self.store.clone()));
            namespaces.insert(name.clone(), namespace.clone());
            app = app.rooms_as(&format!("{SERVICE_PREFIX}{name}"), Channel::default, move |rooms| {
                options(rooms, &namespace)
            });
        }

        let open = shared.clone();
        app = app.on_revocations(move |cluster, records| {
            Box::pin(catch_up::apply(open.clone(), cluster, records))
        });
        if let Some(store) = namespaces.values().find_map(|namespace| namespace.store.clone()) {
            app = app.service(Follower::new(shared.clone(), store));
        }
        if let Some(store) = self.store {
            app = app.service(Orders::new(shared, store));
        }

        let app = app.route_with(removal::ROUTE, RouteOptions::default().internal(), removal::respond);
        let app =
            app.route_with(removal::SCOPE_ROUTE, RouteOptions::default().internal(), removal::report_scope);
        let app = app.route_with(erasure::ROUTE, RouteOptions::default().internal(), erasure::respond);
        Ok(app.state(Namespaces(namespaces)))
    }
}

fn options<'a>(rooms: RoomMount<'a, Channel>, namespace: &Arc<Namespace>) -> RoomMount<'a, Channel> {
    let rules = &namespace.rules;
    let order = RoomOrder::by_field("key")
        .enters(&["subscribe"])
        .leaves(&["unsubscribe"])
        .writes(&["send", "pass", "set_info"])
        .pushes("$channel.", "channel", &format!("{}:", namespace.name))
        .logout_push("$channel.removed");
    let rooms = rooms
        .order_per_room(order)
        .category("channels")
        .never_wakes()
        .members_max(rules.members_max)
        .rooms_max(rules.channels_max)
        .rooms_per_session_max(rules.subscriptions_max)
        .rooms_per_minute_max(rules.subscriptions_max.saturating_mul(OPENS_PER_SUBSCRIPTION))
        .keeps_sessions()
        .removes_at_once()
        .light()
        .moves_late()
        .mailbox(MAILBOX_LEN)
        .idle(namespace.idle())
        .sync_every(PRESENCE_EVERY);

    let rooms = if rules.basis == Basis::Nothing { rooms.on_logout(report_logout) } else { rooms };
    let rooms = match rules.basis {
        Basis::Patterns => rooms.on_renewal(report_renewal, true),
        // Don't recheck when values change, because the check may set them itself.
        Basis::Application if rules.rechecks_at_renewal => rooms.on_renewal(report_renewal, false),
        // A recheck grants a new info too, so only the other channels need this.
        _ if rules.has_presence && !rules.info_claims.is_empty() => rooms.on_renewal(report_claims, true),
        _ => rooms,
    };

    let checked = namespace.clone();
    let rooms = match namespace.store {
        Some(_) => rooms.durable().checks_history_store(move || checked.clone().check_store()),
        None => rooms,
    };
    if !namespace.is_saved() {
        return rooms.in_memory();
    }
    // A saved channel has only numbers and strings, and reading them back would triple the cost of a save.
    rooms.saved(SAVE_EVERY).expires(rules.history_age).always_readable()
}
