//! [`Modes`]: gives the `queues` of all classes to the queue of `dunlin-matchmaking`. Read next:
//! `matches.rs`, for the rooms that it opens.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::{App, Error, Result};
use dunlin_matchmaking::{PartyRoom, QueueModes, Teams, Ticket, add_queue};

use super::matches::LINE_UP;
use crate::auth::{Auth, Caller};
use crate::class::QueueOptions;
use crate::room::Service;

/// By the name that clients use, which is `Class.mode`.
struct Modes(BTreeMap<String, Mode>);

struct Mode {
    name: String,
    options: QueueOptions,
    auth: Arc<Auth>,
}

/// Adds the queue if a class has `queues`, and parties if a team has space for one.
pub(crate) fn add_queues(app: App, services: &[Arc<Service>]) -> App {
    let mut modes = BTreeMap::new();
    for service in services {
        let auth = Arc::new(Auth::new(service.clone()));
        for (name, options) in &service.class.options.queues {
            let mode = Mode { name: name.clone(), options: *options, auth: auth.clone() };
            modes.insert(format!("{}.{name}", service.class.name), mode);
        }
    }

    let Some(size_max) = modes.values().map(|mode| mode.options.team_size).max() else { return app };
    let app = add_queue(app, Modes(modes));
    if size_max > 1 { app.rooms_with(move || PartyRoom::new(size_max)) } else { app }
}

impl QueueModes for Modes {
    type Data = f64;
    type Caller = Caller;

    fn names(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }

    fn party_size_max(&self, mode: &str) -> Option<u16> {
        self.0.get(mode).map(|mode| mode.options.team_size)
    }

    fn line_up(&self, mode: &str) -> String {
        let (class, _) = mode.split_once('.').unwrap_or_default();
        format!("{class}.{LINE_UP}")
    }

    async fn admit(&self, mode: &str, caller: Caller) -> Result<f64> {
        let mode = self.0.get(mode).ok_or_else(|| Error::bad_request("unknown mode"))?;
        mode.auth.clone().rate(caller, &mode.name).await
    }

    fn pick<'a>(&self, mode: &str, tickets: &'a [Ticket<f64>]) -> Option<Teams<'a, f64>> {
        self.0.get(mode)?.options.pick(tickets)
    }
}
