//! [`Stream`], the protocol adapter for one reader.
//!
//! The response starts once every channel has authorized it. Browsers give up after any status but 200, so a
//! transient failure is reported as a stream that ends immediately.
//!
//! Other readers take a closed connection for the end of the data, and any blank line for an event. So the
//! body of a strict stream is chunked, only `$end` completes it, and blank lines only follow data. That is an
//! option because browsers need neither, and `sse.js` relies on the IDs of heartbeats.
//!
//! Invariant: a request with the ID of any complete event receives exactly the later events, or `$reset`.

use std::io::Write as _;
use std::sync::Arc;

use dunlin::internal::adapter::{Action, Effects, ProtocolAdapter, Push, Request};
use dunlin::{ChannelPosition, CloseReason, Error, Result, SessionId};
use dunlin_wire::Millis;
use serde_json::{Value, json};

use super::event::{END, encode, frame_chunk, has_wrong_count, write_comment, write_event};
use super::id::{END_SUFFIX, UNKNOWN, write_id};
use super::query::{Options, Query};
use crate::adapter::feed::{Feed, is_temporary};
use crate::adapter::http::{check_rejection, headers, write_head, write_json};
use crate::adapter::pushes::{Item, News, Page, Pushed, is_gap};

/// Idle time before a keepalive comment is sent, so proxies don't close the connection.
const SILENCE_MS: u64 = 15_000;
/// The client's reconnect delay, randomized to spread out a dead gate's clients.
const RETRY_MS: std::ops::RangeInclusive<u64> = 500..=1_500;
/// The reconnect delay when the gate is draining, since the gate already staggers its clients.
const STOP_RETRY_MS: u64 = 100;

const COMMON_HEADERS: &str = "cache-control: no-store\r\nconnection: close\r\nvary: origin\r\n";
/// Without the second header, nginx buffers the stream.
const STREAM_HEADERS: &str = "content-type: text/event-stream\r\nx-accel-buffering: no\r\n";

pub(super) struct Stream {
    phase: Phase,
    readers: Box<[Reader]>,
    options: Options,
    last_call: u64,
    written_at: Millis,
    random: fastrand::Rng,
}

enum Phase {
    /// Nothing was written.
    Opening(Box<Opening>),
    Open,
    Ended,
}

struct Opening {
    token_at: Arc<str>,
    /// Headers to include in any response to this request.
    headers: String,
}

struct Reader {
    feed: Feed,
    /// This channel's part of the next event ID.
    shown: ChannelPosition,
    is_permitted: bool,
}

impl Stream {
    pub(super) fn new(token_at: Arc<str>, seed: u64) -> Self {
        Self {
            phase: Phase::Opening(Box::new(Opening { token_at, headers: COMMON_HEADERS.to_owned() })),
            readers: Box::default(),
            options: Options::default(),
            last_call: 0,
            written_at: Millis::ZERO,
            random: fastrand::Rng::with_seed(seed),
        }
    }

    /// Responds directly if the request needs no session, and otherwise requests one.
    fn begin(&mut self, request: &Request<'_>, effects: &mut Effects<'_>) -> Result<()> {
        let Phase::Opening(opening) = &mut self.phase else { return Ok(()) };
        let is_allowed =
            request.rejection.as_ref().is_none_or(|rejection| rejection.code() != Error::FORBIDDEN);
        if let Some(origin) = request.head.origin
            && is_allowed
        {
            let credentials = "\r\naccess-control-allow-credentials: true\r\n";
            opening.headers.extend(["access-control-allow-origin: ", origin, credentials]);
        }

        // A rate limit ends the stream immediately, which a strict reader must not take for its end either.
        let query = Query::read(request);
        self.options.is_strict = query.as_ref().is_ok_and(|query| query.options.is_strict);
        check_rejection(request)?;

        if request.head.method == "OPTIONS" {
            let [asked] = headers(request, ["access-control-request-headers"]);
            let allowed = format!("access-control-allow-headers: {}\r\n", asked.unwrap_or("last-event-id"));
            write_head(204, &[&opening.headers, &allowed, "access-control-max-age: 7200\r\n"], effects.out);
            self.end(effects);
            return Ok(());
        }
        if request.head.method != "GET" || request.head.is_upgrade {
            opening.headers.push_str("allow: GET, OPTIONS\r\n");
            return Err(Error::new(405, "an event stream requires a GET request without an upgrade"));
        }

        let Query { channels, options, token, is_complete } = query?;
        if is_complete {
            write_head(204, &[&opening.headers], effects.out);
            self.end(effects);
            return Ok(());
        }

        let nested = |token: String| {
            opening.token_at.rsplit('.').fold(token.into(), |inner: Value, name| json!({ name: inner }))
        };
        effects.actions.push(Action::Validate {
            user: token.map(nested).unwrap_or_default(),
            head: request.bytes.to_vec(),
        });

        let reader = |(channel, since): (String, Option<_>)| Reader {
            feed: Feed::new(channel, since),
            shown: since.unwrap_or(UNKNOWN),
            is_permitted: false,
        };
        self.readers = channels.into_iter().map(reader).collect();
        self.options = options;
        Ok(())
    }

    /// Writes the head of a stream and the `retry` field. Browsers apply that field immediately, so it needs
    /// no block of its own, which some readers would report as an empty message.
    fn open(&mut self, retry_ms: u64, effects: &mut Effects<'_>) {
        let Phase::Opening(opening) = &self.phase else { return };
        let encoding = if self.options.is_strict { "transfer-encoding: chunked\r\n" } else { "" };
        write_head(200, &[STREAM_HEADERS, encoding, &opening.headers], effects.out);
        self.phase = Phase::Open;
        self.write(effects, |out| {
            // Writing to a vector cannot fail.
            writeln!(out, "retry: {retry_ms}").ok();
        });
        self.written_at = effects.now;
        effects.wake_by(effects.now.plus(SILENCE_MS));
    }

    fn end(&mut self, effects: &mut Effects<'_>) {
        self.phase = Phase::Ended;
        effects.actions.push(Action::Close(CloseReason::ByServer));
    }

    /// Terminates the `retry` block in a stream with no events, because `sse.js` only reads complete blocks.
    fn end_empty_block(&self, effects: &mut Effects<'_>) {
        if !self.options.is_strict {
            effects.out.push(b'\n');
        }
    }

    /// Rejects a stream that has not begun.
    fn reject(&mut self, error: Error, effects: &mut Effects<'_>) {
        let Phase::Opening(opening) = &self.phase else { return };
        // A full channel has room again when a reader leaves.
        if is_temporary(&error) || matches!(error.code(), 408 | Error::CONFLICT) {
            let retry_ms = self.random.u64(RETRY_MS);
            self.open(retry_ms, effects);
            self.write(effects, |out| write_comment(&format!("{} {}", error.code(), error.message()), out));
            self.end_empty_block(effects);
        } else {
            let body =
                json!({ "code": error.code(), "message": error.message(), "details": error.details() });
            let status = match error.code() {
                code @ (400 | 401 | 404 | 405 | 431) => code,
                _ => Error::FORBIDDEN,
            };
            write_json(status, &opening.headers, body.to_string().as_bytes(), effects.out);
        }

        self.phase = Phase::Ended;
        effects.actions.push(Action::Reject(error));
    }

    /// Makes the `subscribe` calls that are due. Channels that have already authorized the stream wait until
    /// it starts.
    fn subscribe_due(&mut self, effects: &mut Effects<'_>) {
        let Options { last, data, .. } = &self.options;
        let is_open = matches!(self.phase, Phase::Open);
        for Reader { feed, is_permitted, .. } in &mut self.readers {
            if *is_permitted == is_open && feed.is_due(effects) {
                self.last_call += 1;
                feed.subscribe(self.last_call, *last, data, effects);
            }
        }
    }

    fn handle_page(&mut self, index: usize, page: &Page, effects: &mut Effects<'_>) {
        let is_reset = page.recovered == Some(false) || (page.cut && self.options.is_from_start);
        let reader = &mut self.readers[index];
        let is_quiet = page.items.is_empty() && !is_reset;
        reader.is_permitted = true;
        if is_quiet {
            reader.shown = page.position;
        }

        if !is_quiet && !self.readers.iter().all(|reader| reader.is_permitted) {
            // Refetch the page once the stream starts, so a connection never buffers 16 pages.
            let Feed { channel, position, .. } = &self.readers[index].feed;
            self.readers[index].feed = Feed::new(channel.clone(), *position);
            return;
        }

        if matches!(self.phase, Phase::Opening(_)) && self.readers.iter().all(|reader| reader.is_permitted) {
            let retry_ms = self.random.u64(RETRY_MS);
            self.open(retry_ms, effects);
            // Include data, because some clients ignore an ID without it. LLM clients fail on this event.
            if !self.options.is_from_start {
                self.write_own("$open", "{}", effects);
            }
        }

        let channel = self.readers[index].feed.channel.clone();
        if is_reset {
            // The position before the `last` items is not known.
            self.readers[index].shown = if page.items.is_empty() { page.position } else { UNKNOWN };
            self.write_reset(index, effects);
        }
        for item in &page.items {
            self.write_item(index, item, &encode(&channel, item, false, self.options.has_envelopes), effects);
        }

        self.readers[index].shown = page.position;
        self.readers[index].feed.handle_page(page);
    }

    /// Appends a part of the body. An empty part completes a strict stream.
    fn write(&self, effects: &mut Effects<'_>, part: impl FnOnce(&mut Vec<u8>)) {
        let start = effects.out.len();
        part(effects.out);
        if self.options.is_strict {
            frame_chunk(start, effects.out);
        }
    }

    /// Appends the current ID, and the `rest` of its block.
    fn write_block(&mut self, suffix: &str, effects: &mut Effects<'_>, rest: impl FnOnce(&mut Vec<u8>)) {
        self.write(effects, |out| {
            write_id(self.readers.iter().map(|reader| reader.shown), suffix, out);
            rest(out);
        });
        self.written_at = effects.now;
    }

    fn write_own(&mut self, event: &str, data: &str, effects: &mut Effects<'_>) {
        self.write_block("", effects, |out| write_event(event, data, out));
    }

    fn write_reset(&mut self, index: usize, effects: &mut Effects<'_>) {
        let channel = &self.readers[index].feed.channel;
        let data = if self.options.is_strict {
            // OpenAI's libraries ignore the name of an event, but raise an exception for this field.
            json!({ "channel": channel, "error": { "message": "the stream has missed channel items" } })
        } else {
            json!({ "channel": channel })
        };
        self.write_own("$reset", &data.to_string(), effects);
    }

    fn write_item(&mut self, index: usize, item: &Item, encoded: &[u8], effects: &mut Effects<'_>) {
        if !matches!(self.phase, Phase::Open) {
            return;
        }

        let is_end = item.event.as_deref() == Some(END) && item.from.is_none() && self.readers.len() == 1;
        if is_end && has_wrong_count(item) {
            self.write_reset(index, effects);
        }

        self.readers[index].shown = item.position;
        if !encoded.is_empty() {
            self.write_block("", effects, |out| out.extend_from_slice(encoded));
        } else if is_end {
            self.write_block(END_SUFFIX, effects, |out| write_event(END, "[DONE]", out));
            self.write(effects, |_| {});
            self.end(effects);
        }
    }
}

impl ProtocolAdapter for Stream {
    fn protocol(&self) -> &'static str {
        "sse"
    }

    fn handle_request(&mut self, request: &Request<'_>, effects: &mut Effects<'_>) {
        if let Err(error) = self.begin(request, effects) {
            self.reject(error, effects);
        }
    }

    fn handle_admission(&mut self, session: Result<SessionId>, effects: &mut Effects<'_>) {
        match session {
            Ok(_) => self.subscribe_due(effects),
            Err(error) => self.reject(error, effects),
        }
    }

    fn handle_response(&mut self, id: u64, response: Result<&[u8]>, effects: &mut Effects<'_>) {
        let Some(index) = self.readers.iter().position(|reader| reader.feed.awaits(id)) else { return };
        let feed = &mut self.readers[index].feed;

        match (Page::read(response), &self.phase) {
            (_, Phase::Ended) => return,
            (Ok(page), _) => self.handle_page(index, &page, effects),
            (Err(error), Phase::Opening(_)) => {
                let mut details =
                    error.details().filter(|details| details.is_object()).cloned().unwrap_or_default();
                details["channel"] = (*feed.channel).into();
                return self.reject(error.with_details(details), effects);
            }
            (Err(error), Phase::Open) if is_temporary(&error) => {
                feed.handle_failure(effects.now, &mut self.random);
            }
            // The client's next request will receive the error status.
            (Err(_), Phase::Open) => return self.end(effects),
        }
        self.subscribe_due(effects);
    }

    fn handle_push(&mut self, push: Push<'_>, effects: &mut Effects<'_>) {
        if is_gap(&push) {
            for reader in &mut self.readers {
                reader.feed.handle_loss();
            }
            return self.subscribe_due(effects);
        }

        let Some(Pushed { channel, news, encoded }) = Pushed::of(push) else { return };
        let Some(index) = self.readers.iter().position(|reader| *reader.feed.channel == **channel) else {
            return;
        };

        let feed = &mut self.readers[index].feed;
        match (&self.phase, news) {
            (Phase::Ended, _) => return,
            (Phase::Opening(_), _) => return feed.handle_loss(),
            (Phase::Open, News::Removed) => return self.end(effects),
            (Phase::Open, _) => {}
        }

        let Some(item) = feed.handle_news(news) else { return self.subscribe_due(effects) };
        let is_passing = matches!(news, News::Passing(_));
        let has_envelope = self.options.has_envelopes;
        let encoded = encoded.sse[usize::from(has_envelope)]
            .get_or_init(|| encode(channel, item, is_passing, has_envelope));
        self.write_item(index, item, encoded, effects);
    }

    fn handle_tick(&mut self, effects: &mut Effects<'_>) {
        if !matches!(self.phase, Phase::Open) {
            return;
        }
        if effects.now.since(self.written_at) >= SILENCE_MS {
            if self.options.is_strict {
                self.write(effects, |out| out.extend_from_slice(b":\n"));
                self.written_at = effects.now;
            } else {
                // Advance the ID past the items that the stream skipped.
                self.write_block("", effects, |out| out.extend_from_slice(b":\n\n"));
            }
        }
        effects.wake_by(self.written_at.plus(SILENCE_MS));
        self.subscribe_due(effects);
    }

    fn handle_stop(&mut self, effects: &mut Effects<'_>) {
        // A reader that has only just arrived gets no session. It retries several times per second, and each
        // attempt would call the login endpoint and send webhooks.
        effects.actions.retain(|action| !matches!(action, Action::Validate { .. }));
        effects.actions.push(Action::Close(CloseReason::Shutdown));
    }

    fn handle_close(&mut self, reason: &CloseReason, effects: &mut Effects<'_>) -> Option<u16> {
        let retry_ms =
            if *reason == CloseReason::Shutdown { STOP_RETRY_MS } else { self.random.u64(RETRY_MS) };
        match self.phase {
            Phase::Opening(_) => {
                self.open(retry_ms, effects);
                self.end_empty_block(effects);
            }
            Phase::Open if !self.options.is_strict => self.write_block("", effects, |out| {
                // Writing to a vector cannot fail.
                write!(out, "retry: {retry_ms}\n\n").ok();
            }),
            Phase::Open | Phase::Ended => {}
        }
        None
    }
}
