//! Pusher's webhooks. The node of a channel sends them, from the queue of `dunlin-bridge`.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::App;
use dunlin_bridge::{EventFormat, EventQueue, HttpService, SetupError};
use dunlin_channels::{ChannelEvent, WithChannels as _};
use serde_json::json;

use super::Account;

/// Time limit of an attempt, as of other webhooks.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn add_to(app: App, endpoint: &HttpService, account: Arc<Account>) -> Result<App, SetupError> {
    let [name, _] = account.namespaces();
    let (app, queue) = EventQueue::add_to(app, &name, endpoint, account.clone())?;
    Ok(app.on_channel_event(move |channel, event| {
        let Some(channel) = account.name_of(channel) else { return };
        let event = match event {
            ChannelEvent::Occupied => json!({ "name": "channel_occupied", "channel": channel }),
            ChannelEvent::Empty => json!({ "name": "channel_vacated", "channel": channel }),
            ChannelEvent::Joined { uid, .. } => {
                json!({ "name": "member_added", "channel": channel, "user_id": uid })
            }
            ChannelEvent::Left { uid } => {
                json!({ "name": "member_removed", "channel": channel, "user_id": uid })
            }
            _ => return,
        };
        queue.push(&event.to_string());
    }))
}

impl EventFormat for Account {
    fn body(&self, events: &[Option<&str>]) -> String {
        // With a channel, because receivers read that field of each event.
        let lost = r#"{"name":"dunlin:events_lost","channel":""}"#;
        let events: Vec<_> = events.iter().map(|event| event.unwrap_or(lost)).collect();
        let time_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        format!(r#"{{"time_ms":{time_ms},"events":[{}]}}"#, events.join(","))
    }

    fn signature(&self, body: &[u8]) -> Vec<(&'static str, String)> {
        vec![("x-pusher-key", self.key.clone()), ("x-pusher-signature", self.secrets.sign(body))]
    }
}
