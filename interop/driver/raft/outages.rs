//! The claims about a member that is silent, killed, or removed.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde_json::json;

use super::claims::over_streams;
use super::member::Member;
use super::messages::Ends;
use super::pair::{Pair, Setup, until};
use crate::table::Evidence;

/// Time in which a member must report that the other one is unreachable.
const UNREACHABLE_TIME: Duration = Duration::from_secs(15);

/// Time between two messages to the unreachable member.
const SEND_INTERVAL: Duration = Duration::from_millis(50);

/// Time without messages. Both sides close a stream after five seconds without heartbeats.
const SILENCE: Duration = Duration::from_millis(6500);

/// Heartbeats of a stream in that time at least: etcd sends one every 1.7 s.
const HEARTBEATS_MIN: usize = 3;

/// Bytes of a heartbeat on each of the streams at least, as a chunk.
const HEARTBEAT_LEN_MIN: [usize; 2] = [6, 30];

/// Number of probes that must arrive. Both sides send them every four seconds, etcd one for posts and one for
/// streams.
const PROBES: usize = 2;

/// Time in which etcd logs a warning about bad probes: it checks them every five seconds.
const WARNING_TIME: Duration = Duration::from_secs(6);

/// Requests of the receiver for its two streams.
const STREAMS: [&str; 2] = ["GET /raft/stream/msgapp/", "GET /raft/stream/message/"];

/// Streams without messages carry heartbeats, and are not opened again.
///
/// The heartbeats are counted because an open stream proves nothing: these versions of etcd do not apply
/// their read timeout, and would keep a dead stream.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn silence(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.open()?;

    let before = STREAMS.map(|stream| state(&pair, stream));
    // The timeouts are those of other programs, so this must be real time.
    thread::sleep(SILENCE);
    let after = STREAMS.map(|stream| state(&pair, stream));

    for (nth, len_min) in HEARTBEAT_LEN_MIN.into_iter().enumerate() {
        let ((dials, len), (dials_then, len_then)) = (after[nth], before[nth]);
        ensure!(dials == dials_then, "{} was sent again without messages", STREAMS[nth]);
        let heartbeats = (len - len_then) / len_min;
        ensure!(heartbeats >= HEARTBEATS_MIN, "{heartbeats} heartbeats arrived for {}", STREAMS[nth]);
    }

    let Evidence { count, detail } = over_streams(&mut pair)?;
    let dials = |states: [(usize, usize); 2]| states.map(|(dials, _)| dials);
    let at_last = STREAMS.map(|stream| state(&pair, stream));
    ensure!(dials(at_last) == dials(after), "streams were opened again after the silence");

    let silence = SILENCE.as_millis();
    Ok(Evidence {
        count,
        detail: format!("{silence} ms with heartbeats only, on the same streams; {detail}"),
    })
}

/// The sender responds to the receiver's probes, and the receiver accepts the responses: etcd logs no
/// warning, and dunlin reports the peer as healthy.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn probing(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.open()?;

    let proxy = &pair.from.proxy;
    let responses = || proxy.requests("GET /raft/probing").into_iter().filter(|probe| probe.status.is_some());
    until("both probes have a response", || responses().count() >= PROBES)?;
    let is_good = |response: &str| response.contains(r#"{"OK":true,"Now":""#);
    let bad = responses().find(|probe| probe.status != Some(200) || !is_good(&probe.response));
    ensure!(bad.is_none(), "wrong response to a probe: {bad:?}");

    let mut matches = |event: &serde_json::Value| {
        event["event"] == "warning" && event["text"].as_str().is_some_and(|text| text.contains("prober"))
    };
    let warning = pair.to.wait_within(WARNING_TIME, &mut matches)?;
    ensure!(warning.is_none(), "etcd logs a warning: {warning:?}");

    if !setup.is_dunlin_sender() {
        pair.to.execute(&json!({"do": "probed", "id": pair.from.config.id}))?;
        let probed = pair.to.wait("its probes", |event| event["event"] == "probed")?;
        ensure!(probed["well"] == true, "dunlin reports a problem with etcd: {}", probed["why"]);
    }

    let probes = responses().count();
    Ok(Evidence { count: "200".into(), detail: format!("{probes} probes with status 200, and no warning") })
}

/// Number of requests for a stream, and bytes of their responses.
fn state(pair: &Pair, stream: &str) -> (usize, usize) {
    let asked = pair.from.proxy.requests(stream);
    (asked.len(), asked.iter().map(|asked| asked.response_len).sum())
}

/// After the sender has removed the receiver as a peer, requests for streams get 404. The receiver still
/// sends its URL, so messages to it are posted. Added again it reads both streams. Then both members stop.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn farewell(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.open()?;

    pair.from.execute(&json!({"do": "remove", "id": pair.to.config.id}))?;
    for stream in STREAMS {
        let asked = || pair.from.proxy.requests(stream);
        until("requests for streams get 404", || asked().iter().any(|asked| asked.status == Some(404)))?;
    }

    let posts = pair.posts();
    pair.from.send(&pair.ends.greetings(0)[1..])?;
    pair.to.wait("a message", |event| event["event"] == "message" && event["message"]["commit"] == 0)?;
    ensure!(pair.posts() == posts + 1, "a message to a removed peer was not posted");

    pair.from.add_peer(&pair.to)?;
    pair.greet()?;
    let Evidence { count, detail } = over_streams(&mut pair)?;

    for member in [&mut pair.from, &mut pair.to] {
        member.execute(&json!({"do": "stop"}))?;
    }

    Ok(Evidence {
        count,
        detail: format!("removed: both streams 404, messages posted; added again: {detail}; stopped"),
    })
}

/// The receiver reports a killed sender as unreachable, and reads its streams again after its restart.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn sender_dies(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.open()?;
    pair.from.kill()?;
    wait_unreachable(&mut pair.to, Ends { from: pair.ends.to, to: pair.ends.from })?;
    let begin = Instant::now();
    pair.from.start_transport()?;
    pair.from.add_peer(&pair.to)?;
    check_recovery(&mut pair, begin)
}

/// The sender reports a killed receiver as unreachable, and sends it messages again after its restart.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn receiver_dies(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.open()?;
    pair.to.kill()?;
    wait_unreachable(&mut pair.from, pair.ends)?;
    let begin = Instant::now();
    pair.to.start_transport()?;
    pair.to.add_peer(&pair.from)?;
    check_recovery(&mut pair, begin)
}

/// Sends messages until the running member reports the other one as unreachable.
fn wait_unreachable(survivor: &mut Member, ends: Ends) -> Result<()> {
    let begin = Instant::now();
    while begin.elapsed() < UNREACHABLE_TIME {
        survivor.send(&ends.greetings(0))?;
        let mut matches =
            |event: &serde_json::Value| event["event"] == "unreachable" && event["id"] == ends.to;
        if survivor.wait_within(SEND_INTERVAL, &mut matches)?.is_some() {
            return Ok(());
        }
    }
    bail!("{} does not report the killed member as unreachable", survivor.config.name)
}

fn check_recovery(pair: &mut Pair, begin: Instant) -> Result<Evidence> {
    pair.greet()?;
    let took = begin.elapsed().as_millis();
    let Evidence { count, detail } = over_streams(pair)?;
    Ok(Evidence {
        count,
        detail: format!("reported; both streams work {took} ms after the restart; {detail}"),
    })
}
