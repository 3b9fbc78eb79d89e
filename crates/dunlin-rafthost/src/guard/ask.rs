//! Asks other members for their reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dunlin_files::chain;
use dunlin_rafthttp::{MemberClient, MemberId, Transport};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout};

use super::decide::{Decision, Joined, Newcomer, decide, is_reading};
use super::directory::Settings;
use crate::limits::{VOTER_ASK_PAUSE, VOTER_ASK_TIMEOUT, VOTERS_RESPONSE_TIME};
use crate::report::Report;
use crate::roster::Member;

/// A way to reach other members, whether or not Raft runs on either side.
pub trait Peers: Send + Sync + 'static {
    /// A client for one member.
    type Client: Send + Sync;

    /// Creates a client, or returns why a member's URLs are unusable.
    ///
    /// # Errors
    ///
    /// The reason, for operators.
    fn connect(&self, member: &Member) -> Result<Self::Client, String>;

    /// Asks a member once, within [`VOTER_ASK_TIMEOUT`].
    fn ask(client: &Self::Client) -> impl Future<Output = Reply> + Send;

    /// The members that have contacted this one, and that it may not know otherwise.
    fn callers(&self) -> Vec<Member> {
        Vec::new()
    }
}

/// The result of asking a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Its report.
    Report(Report),
    /// It is running, but is another implementation, such as etcd, which sends no reports.
    Unsupported,
    /// It could not be asked, for this reason.
    Silent(String),
}

impl Peers for Transport {
    type Client = MemberClient;

    fn connect(&self, member: &Member) -> Result<MemberClient, String> {
        let urls = member.urls.iter().map(String::as_str);
        self.member_client(MemberId(member.id), urls).map_err(|error| chain(&error))
    }

    async fn ask(client: &MemberClient) -> Reply {
        match timeout(VOTER_ASK_TIMEOUT, client.describe()).await {
            Ok(Ok(Some(bytes))) => match Report::decode(bytes) {
                Ok(report) if report.id == client.id().0 => Reply::Report(report),
                Ok(report) => Reply::Silent(format!("member {} runs at its address", report.id)),
                Err(_) => Reply::Silent("its response is malformed".to_owned()),
            },
            Ok(Ok(None)) => Reply::Unsupported,
            Ok(Err(error)) => Reply::Silent(chain(&error)),
            Err(_) => Reply::Silent("it did not respond in time".to_owned()),
        }
    }

    fn callers(&self) -> Vec<Member> {
        let member = |(id, urls): (MemberId, _)| Member { id: id.0, urls, ..Member::default() };
        self.remotes().into_iter().map(member).collect()
    }
}

/// Asks each member once, and returns the replies by ID.
///
/// # Cancel safety
///
/// Safe to cancel.
pub async fn ask_all<P: Peers>(peers: &P, members: &[Member]) -> BTreeMap<u64, Reply> {
    let ask = |member: &Member| {
        let (id, client) = (member.id, peers.connect(member));
        async move { (id, ask_once::<P>(&client).await) }
    };
    let asking: Vec<_> = members.iter().map(ask).collect();
    join_all(asking).await.into_iter().collect()
}

async fn ask_once<P: Peers>(client: &Result<P::Client, String>) -> Reply {
    match client {
        Ok(client) => P::ask(client).await,
        Err(reason) => Reply::Silent(reason.clone()),
    }
}

/// How long a voter with an empty directory waits.
#[derive(Debug, Clone, Copy, Default)]
pub struct Patience {
    /// How long it listens for callers before it starts, in case they know that it has run.
    pub listen: Duration,
    /// When it gives up, if ever.
    pub limit: Option<Duration>,
    /// Whether it waits for an operator to add it, instead of asking the group itself.
    pub waits_to_be_added: bool,
}

/// What a voter with an empty directory has learned from the others.
#[derive(Debug, Default)]
pub struct Survey {
    asked: BTreeSet<u64>,
    /// The last report of each member that has ever sent one.
    reports: BTreeMap<u64, Report>,
    /// Why each of the others has sent none.
    silences: BTreeMap<u64, String>,
    has_unsupported: bool,
}

impl Survey {
    fn handle_reply(&mut self, id: u64, reply: Reply) {
        let reason = match reply {
            Reply::Report(report) => {
                self.silences.remove(&id);
                self.reports.insert(id, report);
                return;
            }
            Reply::Unsupported => {
                self.has_unsupported = true;
                "another program runs at its address".to_owned()
            }
            Reply::Silent(reason) => reason,
        };

        // A member that has died while it read its log would never finish. One with a leader knows enough.
        let has_current = self.reports.values().any(|report| report.leader != 0 && !is_reading(report));
        if has_current && self.reports.get(&id).is_some_and(is_reading) {
            self.reports.remove(&id);
        }

        if !self.reports.contains_key(&id) {
            self.silences.insert(id, reason);
        }
    }

    /// Whether each member has been tried at least once.
    fn is_complete(&self) -> bool {
        self.reports.len() + self.silences.len() == self.asked.len()
    }

    /// The members that have sent no report.
    #[must_use]
    pub(crate) fn silent(&self) -> Vec<u64> {
        self.asked.iter().copied().filter(|id| !self.reports.contains_key(id)).collect()
    }

    /// Says what a voter with these settings is waiting for.
    #[must_use]
    pub fn explain(&self, settings: &Settings) -> String {
        let goal = match settings.is_joining {
            true => format!("waiting for a running group to add member {}", settings.id),
            false => "waiting for the other founders".to_owned(),
        };
        let silences = self.silences.iter().map(|(id, reason)| format!("cannot ask member {id}: {reason}"));
        std::iter::once(goal).chain(silences).collect::<Vec<_>>().join("; ")
    }
}

/// Polls the other voters until a voter with an empty directory can decide how to start. Calls `on_wait`
/// repeatedly once all of them have been tried in vain.
///
/// # Errors
///
/// Returns the IDs of the voters that did not respond in time.
///
/// # Cancel safety
///
/// Safe to cancel.
pub async fn ask_until_decided<P: Peers>(
    settings: &Settings,
    peers: &P,
    patience: Patience,
    mut on_wait: impl FnMut(&Survey),
) -> Result<Decision, Vec<u64>> {
    let Settings { id, is_joining, is_lenient, .. } = *settings;
    let me = Newcomer { id, voters: &settings.voters, is_joining, compares_urls: !is_lenient };
    let ask = |id: u64, client: Result<P::Client, String>, is_first: bool| async move {
        if !is_first {
            sleep(VOTER_ASK_PAUSE).await;
        }
        let reply = ask_once::<P>(&client).await;
        (id, client, reply)
    };
    let is_founder = |id: u64| settings.voters.iter().any(|voter| voter.id == id);
    let knows_peers = !is_joining && settings.voters.len() > 1;

    let mut asking = FuturesUnordered::new();
    let mut survey = Survey::default();
    let mut has_waited = false;
    let begin = Instant::now();
    loop {
        for member in settings.voters.iter().chain(&peers.callers()) {
            if member.id != id && survey.asked.insert(member.id) {
                asking.push(ask(member.id, peers.connect(member), true));
            }
        }

        let elapsed = begin.elapsed();
        let had_waited = std::mem::replace(&mut has_waited, elapsed >= VOTERS_RESPONSE_TIME);
        let have_all_responded = elapsed >= patience.listen && survey.is_complete();
        match decide(me, &survey.reports, has_waited) {
            Decision::Wait => {}
            Decision::AskToJoin if patience.waits_to_be_added => {}
            // Only a member of a running group calls without being a founder.
            Decision::Bootstrap if !survey.silent().into_iter().all(is_founder) => {}
            rejected @ Decision::Reject(_) => return Ok(rejected),
            // The founders have shown it the running group.
            joining @ Decision::Join(_) if knows_peers => return Ok(joining),
            decision if have_all_responded || patience.listen.is_zero() => return Ok(decision),
            _ => {}
        }

        if have_all_responded && is_lenient && survey.has_unsupported {
            return Ok(as_configured(settings));
        }

        if have_all_responded || (knows_peers && survey.is_complete()) {
            on_wait(&survey);
        }
        if has_waited && !had_waited {
            let state = survey.explain(settings);
            tracing::info!(voter = id, state, "the voter's directory is empty; waiting for other voters");
        }

        if patience.limit.is_some_and(|limit| elapsed >= limit) {
            return Err(survey.silent());
        }
        tokio::select! {
            Some((id, client, reply)) = asking.next() => {
                survey.handle_reply(id, reply);
                asking.push(ask(id, client, false));
            }
            () = sleep(VOTER_ASK_PAUSE) => {}
        }
    }
}

/// How a voter starts if its peers can't tell whether it has run before.
fn as_configured(settings: &Settings) -> Decision {
    if !settings.is_joining {
        return Decision::Bootstrap;
    }
    let members = settings.voters.clone();
    Decision::Join(Joined { id: settings.id, cluster: settings.cluster.0, group: None, members })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::FoundLog;

    #[test]
    fn a_member_that_dies_while_it_reads_its_log_is_forgotten_only_beside_a_current_one() {
        let report = |id, leader, applied| {
            let found = Some(FoundLog { committed: 40, last_index: 40 });
            Reply::Report(Report { id, leader, applied, found, ..Report::default() })
        };
        let silent = || Reply::Silent("refused".to_owned());
        let mut survey = Survey { asked: [1, 3].into(), ..Survey::default() };
        survey.handle_reply(3, report(3, 0, 10));
        survey.handle_reply(3, silent());
        assert_eq!(survey.silent(), [1]);

        survey.handle_reply(1, report(1, 1, 50));
        survey.handle_reply(3, silent());
        survey.handle_reply(1, silent());
        assert_eq!(survey.silent(), [3]);
        assert!(survey.is_complete());
    }
}
