//! One client's channel subscriptions and the latest items it received. Pure.

use std::collections::{BTreeMap, VecDeque};

use serde::Serialize;
use serde_json::Value;

use crate::playground::event::cut;

/// Maximum number of channels tracked per client, and of items per channel.
const CHANNELS_MAX: usize = 32;
const ITEMS_MAX: usize = 20;

/// The subscriptions by channel name.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Subscriptions(BTreeMap<String, Subscription>);

#[derive(Debug, Default, Serialize)]
struct Subscription {
    is_live: bool,
    items: VecDeque<Item>,
}

#[derive(Debug, Serialize)]
struct Item {
    position: String,
    event: String,
    body: String,
}

impl Subscriptions {
    /// Handles the response to `subscribe`. If the client requested recovery, returns whether all missed
    /// items were recovered.
    pub(crate) fn handle_response(&mut self, channel: String, response: &Value) -> Option<bool> {
        let is_recovered = response["recovered"].as_bool();
        if self.0.len() < CHANNELS_MAX || self.0.contains_key(&channel) {
            let subscription = self.0.entry(channel).or_default();
            subscription.is_live = response["more"] != true;
            if is_recovered != Some(true) {
                subscription.items.clear();
            }
            for item in response["items"].as_array().into_iter().flatten() {
                subscription.add(item);
            }
        }
        is_recovered
    }

    pub(crate) fn handle_item(&mut self, item: &Value) {
        if let Some(subscription) = item["channel"].as_str().and_then(|channel| self.0.get_mut(channel)) {
            subscription.add(item);
        }
    }

    /// Records that a subscription ended. The items are kept if `may_return` is set.
    pub(crate) fn handle_exit(&mut self, channel: &str, may_return: bool) {
        match self.0.get_mut(channel) {
            Some(subscription) if may_return => subscription.is_live = false,
            _ => drop(self.0.remove(channel)),
        }
    }

    pub(crate) fn handle_new_session(&mut self) {
        for subscription in self.0.values_mut() {
            subscription.is_live = false;
        }
    }

    pub(crate) fn forget_stale(&mut self) {
        self.0.retain(|_, subscription| subscription.is_live);
    }

    /// Returns how many channels the client has yet to resubscribe to.
    pub(crate) fn stale(&self) -> usize {
        self.0.values().filter(|subscription| !subscription.is_live).count()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Subscription {
    fn add(&mut self, item: &Value) {
        // A push without an event only repeats the last position.
        let (Some(position), Some(event)) = (item["position"].as_str(), item["event"].as_str()) else {
            return;
        };

        if event == "$erased" && item["from"].is_null() {
            let is_all = item["body"]["all"] == true;
            let positions = item["body"]["positions"].as_array();
            let is_listed =
                |known: &Item| positions.into_iter().flatten().any(|erased| *erased == known.position);
            self.items.retain(|known| !is_all && !is_listed(known));
        }

        if self.items.iter().any(|known| known.position == position) {
            return;
        }
        if self.items.len() == ITEMS_MAX {
            self.items.pop_front();
        }
        let body = cut(&item.get("body_base64").unwrap_or(&item["body"]).to_string());
        self.items.push_back(Item { position: position.to_owned(), event: cut(event), body });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn notice_of_the_application_removes_the_erased_items() {
        let item = |position, event, body| json!({ "position": position, "event": event, "body": body });
        let mut forged = item("3-3", "$erased", json!({ "all": true }));
        forged["from"] = "eve".into();
        let notice = item("4-4", "$erased", json!({ "positions": ["1-1"] }));
        let mut subscription = Subscription::default();
        for item in [item("1-1", "onLine", json!(1)), item("2-2", "onLine", json!(2)), forged, notice] {
            subscription.add(&item);
        }
        assert!(subscription.items.iter().map(|item| &item.position).eq(["2-2", "3-3", "4-4"]));
    }
}
