//! The claims about two members that do not fit together: the sender rejects the receiver's streams and
//! posts, and the receiver handles the reason.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::member::{CLUSTER, MemberConfig};
use super::messages::Ends;
use super::pair::{Pair, Setup, until};
use crate::table::Evidence;

/// A version older than every etcd 3.
const OLD: &str = "2.3.0";

/// A cluster version newer than every release.
const NEW: &str = "9.0.0";

/// Requests for the two streams, and for a single message.
const STREAMS: [&str; 2] = ["GET /raft/stream/msgapp/", "GET /raft/stream/message/"];
const POST: &str = "POST /raft";

/// A removed member gets 410 for both streams, and stops.
///
/// For a post it gets 403 from dunlin. etcd's transport leaves that status to the server around it.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn removed(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.from.execute(&json!({"do": "removed", "id": pair.to.config.id}))?;
    pair.to.add_peer(&pair.from)?;
    let critical = pair.to.wait("its removal", |event| event["event"] == "critical")?;
    for stream in STREAMS {
        check_rejected(&pair, stream, 410, "removed member")?;
    }
    let reason = critical["why"].as_str().unwrap_or_default();
    let mut seen =
        Evidence { count: "410".into(), detail: format!("both streams 410; the receiver reports: {reason}") };
    if setup.is_dunlin_sender() {
        post_greeting(&mut pair)?;
        check_rejected(&pair, POST, 403, "removed")?;
        seen.count.push_str(" 403");
        seen.detail.push_str("; a post 403");
    }
    Ok(seen)
}

/// A member of another cluster gets 412 for both streams and a post.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn cluster(setup: &Setup) -> Result<Evidence> {
    mismatch(setup, "cluster ID mismatch", |to| to.cluster = CLUSTER + 1)
}

/// A member that is too old, or that requires a newer cluster, gets 412 for both streams and a post.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn version(setup: &Setup) -> Result<Evidence> {
    let text = "incompatible version";
    let mut seen = mismatch(setup, text, |to| to.more = json!({"version": OLD})).context("too old")?;
    // dunlin's oldest cluster version is not configurable.
    if setup.is_dunlin_sender() {
        let newer = mismatch(setup, text, |to| to.more = json!({"min_cluster_version": NEW}));
        let Evidence { detail, .. } = newer.context("too new")?;
        seen.detail = format!("version {OLD}: {}; requiring {NEW}: {detail}", seen.detail);
    }
    Ok(seen)
}

fn mismatch(setup: &Setup, text: &str, change: impl FnOnce(&mut MemberConfig)) -> Result<Evidence> {
    let mut pair = setup.pair_with(change)?;
    pair.to.add_peer(&pair.from)?;
    post_greeting(&mut pair)?;
    for request in [STREAMS[0], STREAMS[1], POST] {
        check_rejected(&pair, request, 412, text)?;
    }
    pair.to.wait("an unreachable peer", |event| event["event"] == "unreachable")?;
    let accepted = pair.from.pending("message");
    ensure!(accepted == 0, "{accepted} messages were accepted");
    ensure!(pair.to.pending("critical") == 0, "the receiver stops as if it had been removed");
    Ok(Evidence { count: "412".into(), detail: format!("both streams and a post 412 `{text}`") })
}

/// Sends a message from the receiver, which is posted while its streams are rejected.
fn post_greeting(pair: &mut Pair) -> Result<()> {
    let back = Ends { from: pair.ends.to, to: pair.ends.from };
    pair.to.send(&back.greetings(1)[1..])
}

/// Waits until the sender has rejected a request with this status and text.
fn check_rejected(pair: &Pair, request: &str, status: u16, text: &str) -> Result<()> {
    let exchanges = || pair.from.proxy.requests(request);
    let is_rejected = || {
        exchanges().iter().any(|exchange| exchange.status == Some(status) && exchange.response.contains(text))
    };
    let waited = until(&format!("{request} gets {status} `{text}`"), is_rejected);
    waited.with_context(|| {
        let statuses: Vec<_> = exchanges().iter().filter_map(|exchange| exchange.status).take(5).collect();
        format!("{} responded {statuses:?}", pair.from.config.name)
    })?;
    let is_other = |found: Option<u16>| found.is_some_and(|found| found != status);
    let others = exchanges().iter().filter(|exchange| is_other(exchange.status)).count();
    ensure!(others == 0, "{others} responses to {request} had another status than {status}");
    Ok(())
}
