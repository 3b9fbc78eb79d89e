//! The application's steps and events that concern a subscription to a channel.

use dunlin_client::{
    ChannelItem, Client, Members, StayEnd, SubscribeOptions, Subscription, SubscriptionError,
    SubscriptionEvent,
};
use serde_json::{Value, json};

use super::application::Call;
use super::text;

impl Call {
    pub(super) async fn subscribe(mut self, client: &Client) {
        let last = self.step["last"].as_u64().unwrap_or(0).try_into().unwrap();
        let mut options = SubscribeOptions::new().last(last);
        if let Some(position) = self.step["position"].as_str() {
            options = options.since(position.parse().unwrap());
        }
        if self.step["retry_denied"] == true {
            options = options.retry_denied();
        }
        let (mut channel, mut is_open) = (client.channel(text(&self.step["channel"]), options), true);
        loop {
            tokio::select! {
                event = channel.next_event(), if is_open => {
                    is_open = event.is_ok();
                    match event {
                        Ok(event) => self.reporter.report(observation(event)),
                        Err(SubscriptionError::Ended(end)) => self.reporter.end(end, None),
                        Err(error) => self.reporter.end(StayEnd::Refused, error.server()),
                    }
                }
                call = self.later.recv() => match call {
                    Some(call) => call.run_on(&channel).await,
                    None => return,
                },
            }
        }
    }

    async fn run_on(self, channel: &Subscription) {
        let (step, reporter) = (&self.step, &self.reporter);
        match text(&step["app"]) {
            "presence" => {
                let to_json =
                    |Members { members, count, .. }: Members| json!({ "members": members, "count": count });
                tokio::spawn(self.follow(channel.presence(), to_json));
            }
            "send" => {
                let sent = channel.send(text(&step["name"]), &step["body"]).await;
                reporter.outcome("answer", sent.map(|position| json!(position)));
            }
            "pass" => channel.pass(text(&step["name"]), &step["body"]).await.unwrap(),
            "set_info" => drop(channel.set_info(&step["body"]).await),
            "update_info" => drop(channel.update_info(&step["body"]).await),
            "history" => {
                let page = match step["after"].as_str() {
                    Some(after) => channel.history_after(after.parse().unwrap(), 10).await,
                    None => channel.history(None, 10).await,
                };
                let page = match page {
                    Ok(page) => page,
                    Err(error) => return reporter.outcome("page", Err(error)),
                };
                let positions: Vec<_> = page.items.iter().map(|item| item.position).collect();
                reporter.report(
                    json!({ "event": "page", "positions": positions, "next": page.next, "cut": page.is_cut }),
                );
            }
            "inspect" => {
                let (is_live, position) = (channel.is_live(), channel.position());
                reporter.report(json!({ "event": "status", "live": is_live, "position": position }));
            }
            _ => panic!("unknown action on a subscription: {step}"),
        }
    }
}

fn observation(event: SubscriptionEvent) -> Value {
    let of_item = |event: &str, item: ChannelItem| {
        let (position, body) = (item.position, item.json::<Value>().ok());
        json!({ "event": event, "position": position, "name": item.event, "body": body, "from": item.from })
    };
    match event {
        SubscriptionEvent::Item(item) => of_item("item", item),
        SubscriptionEvent::Passing(item) => of_item("passing", item),
        SubscriptionEvent::Reset => json!({ "event": "reset" }),
        SubscriptionEvent::Cut => json!({ "event": "cut" }),
        SubscriptionEvent::Erased(erasure) => {
            json!({ "event": "erased", "positions": erasure.positions, "all": erasure.is_all })
        }
        other => panic!("unknown event of a subscription: {other:?}"),
    }
}
