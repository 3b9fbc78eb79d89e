//! A page that reads the channel as Server-Sent Events, and continues by its last ID as `EventSource` does.

use std::io;
use std::time::Duration;

use dunlin_client::ChannelPosition;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::application::chat::CHANNEL;
use crate::balancer::{Balancer, Uplink};
use crate::observation::{AtReader, Observation};
use crate::player::Phase;
use crate::{tokens, trace};

/// Its number as a user. Presence does not list it.
pub(crate) const READER: usize = 900;

#[derive(Deserialize)]
struct Envelope {
    body: u64,
}

struct Source {
    last_id: Option<ChannelPosition>,
    retry: Duration,
}

/// Reads from the arrival of the users until they leave.
pub(crate) async fn run(balancer: Balancer, mut phase: watch::Receiver<Phase>) {
    phase.wait_for(|phase| *phase == Phase::Arrival).await.ok();
    let uplink = Uplink::new(None, balancer);
    let mut source = Source { last_id: None, retry: Duration::from_secs(1) };
    let read = async {
        loop {
            source.read(&uplink).await.ok();
            sleep(source.retry).await;
        }
    };
    tokio::select! {
        biased;
        _ = phase.wait_for(|phase| *phase == Phase::Away) => {}
        () = read => {}
    }
}

fn report(seen: AtReader) {
    trace::observe(Observation::Reader(seen));
}

impl Source {
    /// Reads one response. The token of each request is new, so streams also end when it expires.
    async fn read(&mut self, uplink: &Uplink) -> io::Result<()> {
        let mut stream = BufReader::new(uplink.dial()?);
        let token = tokens::issue(READER);
        let id = self.last_id.map(|id| id.to_string()).unwrap_or_default();
        let target = format!("/events?channel={CHANNEL}&envelope=true&token={token}");
        stream.write_all(format!("GET {target} HTTP/1.1\r\nlast-event-id: {id}\r\n\r\n").as_bytes()).await?;

        let mut line = String::new();
        let mut id = None;
        let mut event = String::new();
        let mut data = String::new();
        while stream.read_line(&mut line).await? > 0 && line.pop() == Some('\n') {
            match line.split_once(' ') {
                Some(("HTTP/1.1", status)) if !status.starts_with("200") => {
                    report(AtReader::Rejected(status.trim().to_owned()));
                }
                Some(("retry:", ms)) => self.retry = Duration::from_millis(ms.parse().expect("a time")),
                Some(("id:", text)) => id = Some(text.parse().expect("a position")),
                Some(("event:", text)) => text.clone_into(&mut event),
                Some(("data:", text)) => text.clone_into(&mut data),
                None if line.is_empty() => {
                    let event = std::mem::take(&mut event);
                    let data = std::mem::take(&mut data);
                    if let Some(id) = id.take() {
                        self.dispatch(id, &event, &data);
                    }
                }
                _ => {}
            }
            line.clear();
        }
        Ok(())
    }

    fn dispatch(&mut self, position: ChannelPosition, event: &str, data: &str) {
        self.last_id = Some(position);
        match (event, serde_json::from_str(data)) {
            ("$reset", _) => report(AtReader::Reset(position)),
            ("", Ok(Envelope { body })) => report(AtReader::Item { position, line: body }),
            _ => report(AtReader::At(position)),
        }
    }
}
