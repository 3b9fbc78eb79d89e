//! Starts a guarded member that has a port of its own.
//!
//! Invariant: a member responds to the others while it waits for them, but sends no Raft message.

use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use dunlin_rafthttp::raftpb::Message;
use dunlin_rafthttp::{Builder, GroupId, MemberId, ProcessError, Raft, SnapshotStatus, Transport};
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::GuardError;
use super::address::{Compared, compare};
use super::ask::{Patience, Reply, Survey, ask_all, ask_until_decided};
use super::decide::{Decision, Joined};
use super::directory::{Settings, recorded};
use super::plan::Plan;
use crate::cures::Cures;
use crate::handle::Handle;
use crate::limits::{GROUP_CHECK_PAUSE, LISTEN_TICKS};
use crate::machine::Machine;
use crate::node::{FoundVoter, Node, NodeConfig, StartError, is_restored_after};
use crate::report::Report;
use crate::roster::Member;

/// Configures a transport for TLS or plain text.
type SetUp = Box<dyn Fn(Builder) -> Builder + Send>;

/// A member that knows how to start.
pub struct Prepared {
    config: NodeConfig,
    plan: Plan,
    listener: TcpListener,
    set_up: SetUp,
}

/// Decides whether a member restarts, founds a group or joins one. With an empty directory, that takes until
/// enough other members have responded, and `on_wait` is called repeatedly if they don't at once.
///
/// # Errors
///
/// [`GuardError`].
///
/// # Cancel safety
///
/// Safe to cancel. It writes nothing.
pub async fn prepare(
    config: NodeConfig,
    settings: &Settings,
    listener: TcpListener,
    set_up: impl Fn(Builder) -> Builder + Send + 'static,
    on_wait: impl FnMut(&Survey),
) -> Result<Prepared, GuardError> {
    let tick = config.tick;
    // A learner sends nothing by itself, so only its dials tell an emptied member that it exists.
    let set_up =
        move |builder: Builder| set_up(builder.redial_pauses(tick, tick.saturating_mul(LISTEN_TICKS / 2)));

    if FoundVoter::ids(&config.dir)?.is_some_and(|(_, cluster)| cluster != settings.cluster) {
        return Err(GuardError::OtherCluster);
    }

    let (plan, listener) = match settings.plan_restart(&config.dir).await? {
        Some(plan) => (plan, listener),
        None if settings.only_restarts => return Err(StartError::NoMember { path: config.dir }.into()),
        None => {
            let (first, second) = duplicate(listener).map_err(GuardError::Listener)?;
            let urls = config.urls.iter().map(String::as_str);
            let builder =
                set_up(Transport::builder(config.id, config.cluster).urls(urls).map_err(StartError::from)?);
            let joined = wait_for_others(settings, tick, builder, first, on_wait).await?;
            (settings.plan_first_start(&config.dir, joined)?, second)
        }
    };
    Ok(Prepared { config, plan, listener, set_up: Box::new(set_up) })
}

impl Prepared {
    /// Loads the member's state, and starts it.
    ///
    /// # Errors
    ///
    /// [`GuardError`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the member keeps its port and its directory until its state has loaded.
    pub async fn start<M: Machine>(self, cures: Cures) -> Result<Node<M>, GuardError> {
        let Self { config, plan, listener, set_up } = self;
        let members = recorded(plan.identity());
        // Reading a large snapshot takes a while.
        let starting = spawn_blocking({
            let cures = cures.clone();
            move || plan.start::<M>(config, Some(listener), set_up, cures)
        });
        let (node, recording) = starting.await.map_err(GuardError::Interrupted)??;
        node.spawn(stop_in_other_group(node.handle(), node.transport().clone(), members, cures.clone()));
        node.spawn(recording.run(
            node.transport().clone(),
            |_| (),
            move |rejection| rejection.explain(&cures),
        ));
        Ok(node)
    }
}

impl fmt::Debug for Prepared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Prepared").field("plan", &self.plan).finish_non_exhaustive()
    }
}

/// Returns two listeners for one socket, so that no connection is refused between the use of one and the
/// other.
fn duplicate(listener: TcpListener) -> io::Result<(TcpListener, TcpListener)> {
    let listener = listener.into_std()?;
    Ok((TcpListener::from_std(listener.try_clone()?)?, TcpListener::from_std(listener)?))
}

/// Asks the other members how to start with an empty directory. Returns the group to join, or `None` to found
/// one.
async fn wait_for_others(
    settings: &Settings,
    tick: Duration,
    builder: Builder,
    listener: TcpListener,
    on_wait: impl FnMut(&Survey),
) -> Result<Option<Joined>, GuardError> {
    let report = settings.waiting_report().encode_to_vec().into();
    let transport = Aborting(builder.start(Waiting(report)).map_err(StartError::from)?);
    // Members that were added later may be all that is left of a group, and only their calls reveal them.
    let listen = tick.saturating_mul(LISTEN_TICKS);
    let patience = Patience { listen, limit: None, waits_to_be_added: true };

    let asking = async {
        let decision = ask_until_decided(settings, &transport.0, patience, on_wait).await;
        transport.0.abort();
        decision
    };
    let (decision, ()) = tokio::join!(asking, transport.0.serve(listener, std::future::pending()));
    match decision {
        Ok(Decision::Bootstrap) => Ok(None),
        Ok(Decision::Join(joined)) => check_url(settings, &joined).map(|()| Some(joined)),
        Ok(Decision::Reject(rejection)) => Err(rejection.into()),
        Ok(Decision::Wait | Decision::AskToJoin) | Err(_) => {
            unreachable!("this member waits without a limit")
        }
    }
}

/// Checks that the group has this member at its real URL. The member could catch up regardless, over the
/// connections that it opens itself, and would then get a vote that the others can't reach.
fn check_url(settings: &Settings, joined: &Joined) -> Result<(), GuardError> {
    let listed =
        joined.members.iter().filter(|member| member.id == joined.id).flat_map(|member| &member.urls);
    let is_own = |url: &String| settings.advertised.iter().any(|own| compare(own, url) == Compared::Same);
    if settings.is_lenient || listed.clone().any(is_own) {
        return Ok(());
    }
    let listed = listed.cloned().collect::<Vec<_>>().join(", ");
    Err(GuardError::OtherUrl { id: joined.id, listed, own: settings.advertised.join(", ") })
}

/// A transport whose tasks end when it is dropped.
struct Aborting(Transport);

impl Drop for Aborting {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Stands in for Raft while a member waits. It holds the member's report.
struct Waiting(Bytes);

impl Raft for Waiting {
    async fn process(&self, _message: Message) -> Result<(), ProcessError> {
        Err(ProcessError::Stopped)
    }

    fn is_id_removed(&self, _id: MemberId) -> bool {
        false
    }

    fn report_unreachable(&self, _id: MemberId) {}

    fn report_snapshot(&self, _id: MemberId, _status: SnapshotStatus) {}

    fn describe_member(&self) -> Option<Bytes> {
        Some(self.0.clone())
    }
}

/// Stops a member if most of the members in its directory turn out to be in another group. The transport
/// already keeps the two groups apart, so the member would only wait forever.
async fn stop_in_other_group<M: Machine>(
    handle: Handle<M>,
    transport: Transport,
    members: Vec<Member>,
    cures: Cures,
) {
    let Some(own) = transport.group() else { return };
    let id = handle.id().0;
    let others: Vec<Member> = members.iter().filter(|member| member.id != id).cloned().collect();
    let if_foreign = |reply| match reply {
        Reply::Report(report) if GroupId::new(report.group).is_some_and(|group| group != own) => Some(report),
        _ => None,
    };

    while handle.report().leader == 0 {
        let replies = ask_all(&transport, &others).await;
        let foreign: Vec<Report> = replies.into_values().filter_map(if_foreign).collect();
        if foreign.len() > members.len() / 2 {
            let ids: Vec<u64> = foreign.iter().map(|report| report.id).collect();
            let advice = advise(&handle.report(), &foreign, &cures);
            return handle.fail(format!(
                "the directory belongs to group {own}, but the members {ids:?} are in another group; {advice}"
            ));
        }
        sleep(GROUP_CHECK_PAUSE).await;
    }
}

/// Tells the operator of a member what to do about the members of another group.
fn advise(own: &Report, foreign: &[Report], cures: &Cures) -> String {
    let last_index = |report: &Report| report.committed.max(report.found.map_or(0, |found| found.last_index));
    let own_index = last_index(own);
    let foreign_index = foreign.iter().map(last_index).max().unwrap_or(0);

    if is_restored_after(own_index, foreign_index) {
        return "this one comes from a restore, so if those are the old members, stop them, move their \
                directories aside, and start all founders again"
            .to_owned();
    }
    if is_restored_after(foreign_index, own_index) {
        return "theirs comes from a restore, so if this is an old member, move its directory aside, and start \
                it with an empty one"
            .to_owned();
    }

    format!(
        "use this member's own directory; if this is it, the others have lost theirs, so {}; to join them, {}",
        cures.restore(),
        cures.replace(own.id)
    )
}
