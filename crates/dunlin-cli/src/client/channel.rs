//! `dunlin client URL subscribe …`: prints a line for each channel item, ephemeral event, notice and presence
//! change.
//!
//! Other clients control their items' event names and bodies, so neither may break the line or pose as
//! another field.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin_client::{
    ChannelItem, Client, Erasure, Members, State, SubscribeOptions, Subscription, SubscriptionEvent,
};
use dunlin_node::cli::OutputClosed;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::args::Subscribe;
use super::body::{as_value, printable};
use super::failure::Failure;
use crate::target::{TIMEOUT_DEFAULT, Target};

/// Prints lines until enough items have arrived, the timeout expires or the subscription ends.
pub(super) async fn run(
    client: &Client,
    args: &Subscribe,
    target: &Target,
    out: &mut impl Write,
) -> Result<Result<(), Failure>> {
    let time_over = sleep(target.timeout.unwrap_or(Duration::MAX));
    tokio::pin!(time_over);

    let mut channel = match subscribe(client, args, target.timeout.unwrap_or(TIMEOUT_DEFAULT)).await {
        Ok(channel) => channel,
        Err(failure) => return Ok(Err(failure)),
    };
    let mut presence = if args.presence { Some(channel.presence()) } else { None };
    let mut states = client.watch_state();
    let mut count = 0;

    while args.count.is_none_or(|wanted| count < wanted) {
        let line = tokio::select! {
            event = channel.next_event() => match event {
                Ok(event) => {
                    count += u64::from(matches!(event, SubscriptionEvent::Item(_)));
                    let Some(line) = format_event(&event, target.json) else { continue };
                    line
                }
                Err(error) => return Ok(Err(Failure::subscription(&error, client))),
            },
            Some(Ok(members)) = async { Some(presence.as_mut()?.changed().await) } => format_presence(&members, target.json),
            Some(state) = states.changed() => {
                if let State::Reconnecting { reason, attempt: 1, .. } = state {
                    tracing::warn!("{}; reconnecting", printable(&reason.to_string()));
                }
                continue;
            }
            () = &mut time_over => {
                return Ok(args.count.map_or(Ok(()), |wanted| Err(Failure::too_few(count, wanted, "items"))));
            }
        };
        writeln!(out, "{}", printable(&line)).and_then(|()| out.flush()).context(OutputClosed)?;
    }
    Ok(Ok(()))
}

async fn subscribe(client: &Client, args: &Subscribe, time: Duration) -> Result<Subscription, Failure> {
    let mut options =
        SubscribeOptions::new().last(args.last.unwrap_or(0)).data(args.data.clone().unwrap_or_default());
    if let Some(since) = args.since {
        options = options.since(since);
    }

    let channel = client.channel(&args.channel, options);
    let ready =
        timeout(time, channel.ready()).await.map_err(|_| Failure::not_subscribed(&channel, client, time))?;
    ready.map_err(|error| Failure::subscription(&error, client))?;
    if args.presence {
        // In a namespace without presence this call fails, whereas the presence state would just be empty.
        channel.members(None).await.map_err(|error| Failure::request(&error))?;
    }
    Ok(channel)
}

fn format_event(event: &SubscriptionEvent, is_json: bool) -> Option<String> {
    let (json, text) = match event {
        SubscriptionEvent::Item(item) => {
            let (mut json, text) = format_item(item);
            json["position"] = json!(item.position);
            (json, format!("{} {text}", item.position))
        }
        SubscriptionEvent::Passing(event) => {
            let (json, text) = format_item(event);
            (json!({ "passing": json }), format!("passing {text}"))
        }
        SubscriptionEvent::Reset => (json!({ "reset": true }), "reset: items are missing".to_owned()),
        SubscriptionEvent::Cut => {
            (json!({ "cut": true }), "cut: older items are no longer in the history".to_owned())
        }
        SubscriptionEvent::Erased(Erasure { position, positions, is_all, .. }) => {
            let json = json!({ "erased": { "position": position, "positions": positions, "all": is_all } });
            let listed: Vec<_> = positions.iter().map(ToString::to_string).collect();
            (
                json,
                format!(
                    "erased: {}",
                    if *is_all { "all earlier items".to_owned() } else { listed.join(" ") }
                ),
            )
        }
        _ => return None,
    };

    Some(if is_json { json.to_string() } else { text })
}

/// An item without its position, as JSON and as text.
fn format_item(item: &ChannelItem) -> (Value, String) {
    let body = as_value(&item.body);
    let from = item.from.as_deref().map(|from| format!(" from {}", word(from))).unwrap_or_default();
    let text = format!("{}{from} {body}", word(&item.event));
    (json!({ "event": item.event, "body": body, "from": item.from }), text)
}

fn format_presence(members: &Members, is_json: bool) -> String {
    let presence = json!({ "count": members.count, "members": members.members });
    if is_json { json!({ "presence": presence }).to_string() } else { format!("presence {presence}") }
}

/// Quotes a name as a JSON string, unless it is a single word.
fn word(name: &str) -> String {
    let is_word = !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c == '"');
    if is_word { name.to_owned() } else { Value::from(name).to_string() }
}
