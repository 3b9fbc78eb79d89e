//! The subscribers of a load. Each has one channel, and must get its items 1, 2, 3 once and in order.

use std::ops::Range;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use hdrhistogram::Histogram;

use super::api::Position;
use super::{NAMESPACE, item};
use crate::dialect::{Outbox, Transport};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::report::{self, Report};

/// Subscriptions that are sent between two reads.
pub(super) const SUBSCRIBES_AT_ONCE: usize = 100;
/// Longest wait for events.
pub(super) const TURN_TIME: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct Subscribers {
    /// Subscribers of each channel. Their connections are neighbours.
    each: usize,
    /// Number of the last item, by connection.
    last: Vec<u64>,
    /// Deliveries by channel.
    delivered: Vec<u64>,
    /// By channel: its publisher, if that waits until all subscribers have an item.
    pub(super) waiting: Vec<SyncSender<()>>,
    /// The start of the load, to which stamps refer.
    pub(super) begin: Instant,
    /// Times from a publish until its last subscriber has the item.
    pub(super) delays_ns: Histogram<u64>,
    responses: usize,
    /// The first error response.
    rejection: Option<String>,
    wrong: u64,
}

impl Subscribers {
    /// `each` subscribers for each of these channels.
    pub(super) fn new(channels: usize, each: usize) -> Result<Self> {
        Ok(Self {
            each,
            last: vec![0; channels * each],
            delivered: vec![0; channels],
            waiting: Vec::new(),
            begin: Instant::now(),
            delays_ns: report::times()?,
            responses: 0,
            rejection: None,
            wrong: 0,
        })
    }

    /// Opens these connections, and subscribes them.
    pub(super) fn connect(&mut self, engine: &mut Engine, conns: Range<usize>) -> Result<()> {
        let transport = engine.dialect.transport;
        let path = |conn: usize| match (transport, conn / self.each) {
            (Transport::Events, key) => Some(format!("/events?channel={NAMESPACE}:{key}")),
            (Transport::CentrifugoEvents, key) => Some(format!(
                "/connection/uni_sse?cf_connect=%7B%22subs%22:%7B%22{NAMESPACE}:{key}%22:%7B%7D%7D%7D"
            )),
            _ => None,
        };
        engine.paths = conns.clone().filter_map(path).collect();
        engine.open(conns.len())?;
        if transport.is_event_stream() { Ok(()) } else { self.subscribe(engine, conns, None) }
    }

    /// Subscribes these connections at once, and waits for all responses.
    pub(super) fn subscribe(
        &mut self,
        engine: &mut Engine,
        conns: Range<usize>,
        since: Option<&Position>,
    ) -> Result<()> {
        let goal = self.responses + conns.len();
        for conn in conns {
            engine.send(conn, |out| put_subscribe(out, conn / self.each, since));
            if (conn + 1).is_multiple_of(SUBSCRIBES_AT_ONCE) {
                engine.turn(self, Duration::ZERO)?;
            }
        }
        while self.responses < goal {
            ensure!(engine.failed_count() == 0, "a subscriber was disconnected");
            engine.turn(self, TURN_TIME)?;
        }
        match &self.rejection {
            Some(response) => bail!("a subscription was answered with {response}"),
            None => Ok(()),
        }
    }

    /// Deliveries that are missing after this many publishes to all channels together.
    pub(super) fn missing(&self, published: u64) -> u64 {
        (published * self.each as u64).saturating_sub(self.delivered.iter().sum())
    }

    /// The report of what is missing or wrong after this many publishes.
    pub(super) fn report(&self, engine: &Engine, published: u64) -> Report {
        Report {
            connections: Some(engine.open_count()),
            failed: engine.failed_count(),
            lost: Some(self.missing(published)),
            wrong: Some(self.wrong),
            ..Report::default()
        }
    }

    fn receive_items(&mut self, conn: usize, message: &[u8], now: Instant) {
        let channel = conn / self.each;
        for stamp in item::stamps(message) {
            let Some(stamp) =
                stamp.filter(|stamp| stamp.channel == channel as u64 && stamp.number > self.last[conn])
            else {
                self.wrong += 1;
                continue;
            };
            self.last[conn] = stamp.number;
            self.delivered[channel] += 1;
            if self.delivered[channel] == stamp.number * self.each as u64 {
                let delay = now.duration_since(self.begin + stamp.sent);
                self.delays_ns.saturating_record(u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX));
                if let Some(publisher) = self.waiting.get(channel) {
                    // A publisher that has given up has left its item missing or late.
                    publisher.try_send(()).ok();
                }
            }
        }
    }
}

impl Job for Subscribers {
    fn packet(&mut self, conn: usize, packet: Inbound<'_>, now: Instant, _out: &mut Outbox<'_>) {
        match packet {
            Inbound::Push(body) => self.receive_items(conn, body, now),
            Inbound::Reply { body, .. } => {
                self.responses += 1;
                let starts = [
                    r#"{"position":"#,
                    r#"{"id":2,"subscribe":"#,
                    r#"{"event":"pusher_internal:subscription_s"#,
                ];
                if !starts.iter().any(|start| body.starts_with(start.as_bytes())) {
                    self.rejection.get_or_insert_with(|| String::from_utf8_lossy(body).into_owned());
                }
                self.receive_items(conn, body, now);
            }
            Inbound::Handshake(_) | Inbound::Heartbeat | Inbound::Received | Inbound::Steered => {
                self.wrong += 1;
            }
        }
    }
}

fn put_subscribe(out: &mut Outbox<'_>, channel: usize, since: Option<&Position>) {
    let since = match since {
        Some(Position::Dunlin(position)) => format!(r#","since":"{position}""#),
        Some(Position::Centrifugo { offset, epoch }) => {
            format!(r#","recover":true,"offset":{offset},"epoch":"{epoch}""#)
        }
        None => String::new(),
    };
    if out.dialect.transport == Transport::Centrifugo {
        out.put_text(&format!(r#"{{"id":2,"subscribe":{{"channel":"{NAMESPACE}:{channel}"{since}}}}}"#));
    } else if out.dialect.transport == Transport::Pusher {
        out.put_text(&format!(r#"{{"event":"pusher:subscribe","data":{{"channel":"{channel}"}}}}"#));
    } else {
        let body = format!(r#"{{"key":"{channel}"{since}}}"#);
        out.put_request(0, &format!("$channel:{NAMESPACE}.subscribe"), body.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_repeated_and_foreign_items_are_counted() {
        let mut subscribers = Subscribers::new(2, 1).unwrap();
        for (channel, number) in [(0, 1), (0, 1), (1, 2), (0, 3)] {
            subscribers.receive_items(
                0,
                item::body(channel, number, Duration::ZERO).as_bytes(),
                Instant::now(),
            );
        }
        assert_eq!((subscribers.missing(3), subscribers.wrong), (1, 2));
    }
}
