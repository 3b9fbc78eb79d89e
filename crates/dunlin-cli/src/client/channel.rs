//! `dunlin client URL subscribe …`: a line for each item of a channel, for each reset, and for each change of presence.
//!
//! Other clients choose the events and bodies of their items, so none of these can end its line or look like another field.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin_client::{Client, Members, Received, State, SubscribeOptions, Subscription};
use dunlin_node::cli::OutputClosed;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::args::Subscribe;
use super::body::{as_value, printable};
use super::failure::Failure;
use crate::target::{TIMEOUT_DEFAULT, Target};

/// Prints lines until the wanted number of items, the time limit or the end of the subscription is reached.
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
    let mut presence = args.presence.then(|| channel.presence());
    let (mut states, mut count) = (client.watch_state(), 0);
    while args.count.is_none_or(|wanted| count < wanted) {
        let line = tokio::select! {
            received = channel.next() => match received {
                Ok(received) => {
                    count += u64::from(received != Received::Reset);
                    format_received(&received, target.json)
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
    let options =
        SubscribeOptions::new().last(args.last.unwrap_or(0)).data(args.data.clone().unwrap_or_default());
    let channel =
        client.channel(&args.channel, args.since.into_iter().fold(options, SubscribeOptions::since));
    let ready =
        timeout(time, channel.ready()).await.map_err(|_| Failure::not_subscribed(&channel, client, time))?;
    ready.map_err(|error| Failure::subscription(&error, client))?;
    if args.presence {
        // In a namespace without presence this call fails, whereas its state is only empty.
        channel.members(None).await.map_err(|error| Failure::request(&error))?;
    }
    Ok(channel)
}

fn format_received(received: &Received, is_json: bool) -> String {
    let item = match received {
        Received::Item(item) => item,
        Received::Reset if is_json => return json!({ "reset": true }).to_string(),
        Received::Reset => return "reset: items are missing".to_owned(),
    };
    let (position, body) = (item.position, as_value(&item.body));
    if is_json {
        return json!({ "position": position, "event": item.event, "body": body, "from": item.from })
            .to_string();
    }
    let from = item.from.as_deref().map(|from| format!(" from {}", word(from))).unwrap_or_default();
    format!("{position} {}{from} {body}", word(&item.event))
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
