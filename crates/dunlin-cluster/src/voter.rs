//! Voter startup: from an existing directory, as an initial member of a new group, or by joining a running
//! group.
//!
//! - `voter/decide.rs`: what a voter with an empty directory does. Pure. `voter/ask.rs` queries the other
//!   voters for it.
//! - `voter/directory.rs`: whether a directory belongs to the configured voter. Pure. `voter/address.rs`:
//!   whether two addresses are equal.
//! - `voter/record.rs`: which identities a running voter has to record in its group. Pure.
//!   `voter/recording.rs` records them.
//! - `voter/refusal.rs`: why a voter must not start.
//!
//! Invariants: a directory's identity is on disk before the log is created; a voter responds to other voters
//! while it waits for them.

mod address;
mod ask;
mod decide;
mod directory;
mod record;
mod recording;
mod refusal;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin_rafthttp::{ClusterId, GroupId, MemberId, PeerUrls};
use dunlin_registry::grpc::messages::StatusResponse;
use dunlin_registry::grpc::waiting_service;
use dunlin_registry::store::{Directory, Member};
use dunlin_registry::{
    Begin, DirectoryIdentity, FoundVoter, Node as Voter, NodeConfig, Origin, Registry, RegistryError,
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

use self::ask::{ask_until_decided, others};
pub use self::decide::{Decision, Joined, Newcomer, decide};
use self::directory::recorded;
pub use self::directory::{Known, Settings, Verdict, check_configuration, first_members, voters_of};
pub use self::record::{Next, Recorder};
pub(crate) use self::recording::Recording;
pub use self::recording::draws_group;
pub use self::refusal::VoterRefusal;
use crate::bridge::LocalNode;
use crate::cluster::remote;
use crate::config::VoterConfig;
use crate::error::StartError;
use crate::link::KnownGroup;
use crate::net::Listening;
use crate::port::Port;

/// A voter that is about to start.
pub(crate) struct Starting<'a> {
    pub(crate) node: &'a LocalNode,
    pub(crate) voter: &'a VoterConfig,
    /// Receives the identity of the voter's group.
    pub(crate) group: &'a KnownGroup,
}

/// How the voter starts.
struct Plan {
    cluster: ClusterId,
    begin: Begin,
    identity: DirectoryIdentity,
    /// New URLs, which the other voters do not know yet.
    moved_to: Option<Vec<String>>,
    /// Other voters whose configured URLs replace those in the directory.
    pinned: Vec<(MemberId, PeerUrls)>,
}

fn failed(error: dunlin_registry::StartError) -> StartError {
    StartError::Voter(Arc::new(error))
}

impl Starting<'_> {
    /// Starts the voter. While waiting for other voters, it serves their requests on its port.
    pub(crate) async fn start(self, listening: &mut dyn Listening) -> Result<(Voter, Recording), StartError> {
        check_configuration(&self.node.config, self.voter)?;
        let dir = &self.voter.dir;
        let written = |error| StartError::Identity(Arc::new(error));
        let known = DirectoryIdentity::read(dir).map_err(written)?;
        let plan = match FoundVoter::ids(dir).map_err(failed)? {
            Some((member, cluster)) => self.restart(member, cluster, known.clone()).await?,
            None => self.begin(known.as_ref(), listening).await?,
        };
        if known.as_ref() != Some(&plan.identity) {
            plan.identity.write(dir).map_err(written)?;
        }
        self.run(plan)
    }

    fn run(&self, plan: Plan) -> Result<(Voter, Recording), StartError> {
        let Plan { cluster, begin, identity, moved_to, pinned } = plan;
        let mut node = NodeConfig::new(identity.member, cluster, &self.voter.dir);
        node.urls.clone_from(&self.node.record.urls);
        node.tick = self.voter.tick;
        node.snapshot_entries = self.voter.snapshot_entries;
        node.snapshot_log_len_min = self.voter.snapshot_log_len_min;
        let set_up = |builder: dunlin_rafthttp::Builder| {
            let pin = |builder: dunlin_rafthttp::Builder, (id, urls)| builder.pinned_urls(id, urls);
            let builder = pinned.into_iter().fold(builder.group(identity.group), pin);
            match &self.node.connector.tls {
                Some(tls) => builder.tls(tls.raft()),
                None => builder.plain_text(),
            }
        };
        let voter = Voter::start(&node, &begin, None, set_up).map_err(failed)?;
        self.group.number.store(identity.group.map_or(0, GroupId::get), Ordering::Relaxed);
        let place = if identity.place == identity.member.0 { 0 } else { identity.place };
        let me = Directory { member: identity.member.0, token: identity.token, place };
        let drawn = if draws_group(&identity) { GroupId::new(fastrand::u64(1..)) } else { None };
        let recording = Recording {
            registry: voter.registry(),
            transport: voter.transport().clone(),
            connector: self.node.connector.clone(),
            group: self.group.clone(),
            dir: self.voter.dir.clone(),
            recorder: Recorder { me, group: identity.group.or(drawn), gaps: 0 },
            identity,
            moved_to,
        };
        Ok((voter, recording))
    }

    /// This voter's configured URLs.
    fn own_urls(&self) -> Vec<String> {
        let named = self.node.config.voters.iter().find(|voter| voter.id == self.voter.id);
        named.map_or_else(|| self.node.record.urls.clone(), |named| named.urls.clone())
    }

    /// Restarts from a directory that contains a log.
    async fn restart(
        &self,
        member: MemberId,
        cluster: ClusterId,
        known: Option<DirectoryIdentity>,
    ) -> Result<Plan, StartError> {
        let config = &self.node.config;
        let settings = Settings::new(config, self.voter, &self.node.record);
        let quick = known.as_ref().map(|known| Known::from_identity(member, known));
        let mut verdict = quick.map(|quick| settings.check(&quick));
        let mut identity = known;
        let mut places = Vec::new();
        let has_moved = config.voter_has_moved;
        if has_moved || !matches!(verdict, Some(Verdict::Same)) {
            // The file may be older than the log, which takes longer to read.
            let found = FoundVoter::read(&self.voter.dir).map_err(failed)?;
            let path = self.voter.dir.clone();
            let found = found.ok_or_else(|| failed(dunlin_registry::StartError::NoMember { path }))?;
            identity.get_or_insert_with(|| directory::identity_of(&found, || fastrand::u64(1..)));
            verdict = Some(settings.check(&Known::from_log(&found)));
            places = found.identities.directories;
        }
        let verdict = match verdict {
            Some(Verdict::Elsewhere { found }) => settings.check_names(found).await?,
            Some(Verdict::Refused(refusal)) => return Err(refusal.into()),
            Some(verdict) => verdict,
            None => Verdict::Same,
        };
        // Set above if the directory had none.
        let identity =
            identity.unwrap_or_else(|| DirectoryIdentity::new(member, fastrand::u64(1..), Origin::Earlier));
        let has_joined = self.voter.is_joining || identity.origin == Origin::Joined;
        let (cluster, begin) = match has_joined {
            true => (cluster, Begin::Join(recorded(&identity))),
            false => {
                (ClusterId(self.voter.group), Begin::Bootstrap(first_members(&identity, &config.voters)))
            }
        };
        // Other voters may have moved even if this one has not.
        let pinned = if has_moved { self.pinned(&places)? } else { Vec::new() };
        let moved_to = matches!(verdict, Verdict::Moved).then(|| self.own_urls());
        Ok(Plan { cluster, begin, identity, moved_to, pinned })
    }

    /// The other voters with their configured URLs. `places` lists the members that replace a configured
    /// voter.
    fn pinned(&self, places: &[Directory]) -> Result<Vec<(MemberId, PeerUrls)>, StartError> {
        let others = self.node.config.voters.iter().filter(|voter| voter.id != self.voter.id);
        let pinned = others.map(|voter| {
            let successor = places.iter().find(|directory| directory.place == voter.id);
            let id = successor.map_or(voter.id, |successor| successor.member);
            Ok((MemberId(id), PeerUrls::new(voter.urls.iter().map(String::as_str))?))
        });
        pinned.collect::<Result<_, dunlin_rafthttp::UrlError>>().map_err(|error| failed(error.into()))
    }

    /// Starts with an empty directory.
    async fn begin(
        &self,
        known: Option<&DirectoryIdentity>,
        listening: &mut dyn Listening,
    ) -> Result<Plan, StartError> {
        let id = self.voter.id;
        let config = &self.node.config;
        let me = Newcomer { id, voters: &config.voters, is_joining: self.voter.is_joining };
        let others = others(&config.voters, id, &self.node.connector);
        let asking = ask_until_decided(me, &others, config.timing.join_timeout);
        let decision = self.answering(listening, asking).await;
        // After a crash between writing the identity and the log, the identity is kept.
        let token = known.map_or_else(|| fastrand::u64(1..), |known| known.token);
        let plan =
            |cluster, begin, identity| Plan { cluster, begin, identity, moved_to: None, pinned: Vec::new() };
        let joined = match decision.map_err(|silent| StartError::VotersSilent { id, silent })? {
            Decision::Refuse(refusal) => return Err(refusal.into()),
            Decision::Wait => return Err(StartError::VotersSilent { id, silent: Vec::new() }),
            Decision::Bootstrap => {
                tracing::info!(
                    voter = id,
                    dir = %self.voter.dir.display(),
                    "the voter's directory is empty; starting a new Raft group"
                );
                let mut identity = DirectoryIdentity::new(MemberId(id), token, Origin::NewGroup);
                identity.voters = voters_of(&config.voters);
                let begin = Begin::Bootstrap(config.voters.clone());
                return Ok(plan(ClusterId(self.voter.group), begin, identity));
            }
            Decision::Join(joined) => joined,
            Decision::AskToJoin => self.ask_to_join().await?,
        };
        tracing::info!(
            voter = joined.id,
            dir = %self.voter.dir.display(),
            "the voter's directory is empty; joining the running Raft group"
        );
        let mut identity = DirectoryIdentity::new(MemberId(joined.id), token, Origin::Joined);
        identity.place = id;
        identity.group = joined.group;
        identity.voters = voters_of(&joined.members);
        Ok(plan(ClusterId(joined.cluster), Begin::Join(joined.members), identity))
    }

    /// Serves requests from other starting voters on this node's port until `work` completes.
    async fn answering<T>(&self, listening: &mut dyn Listening, work: impl Future<Output = T>) -> T {
        let status = StatusResponse {
            id: self.voter.id,
            members: self.node.config.voters.clone(),
            cluster: self.voter.group,
            ..StatusResponse::default()
        };
        let mut routes = Routes::builder();
        routes.add_service(waiting_service(status));
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let tls = self.node.connector.tls.clone();
        let routes = routes.routes();
        let port = Port { links: None, routes, raft: None, tls, bridge: None, stop: stop.clone(), tasks };
        // Its connections close when this function returns, and the other voters reconnect.
        let _stop = stop.drop_guard();
        tokio::select! {
            done = work => done,
            () = port.serve(listening, &*self.node.host) => std::future::pending().await,
        }
    }

    async fn ask_to_join(&self) -> Result<Joined, StartError> {
        let me = Member {
            id: self.voter.id,
            name: self.node.record.name.clone(),
            urls: self.node.record.urls.clone(),
            ..Member::default()
        };
        let registry = remote(self.node, self.group)?;
        let waited = self.node.config.timing.join_timeout;
        let joined = timeout(waited, registry.join(&me)).await.unwrap_or(Err(RegistryError::TimedOut));
        let (group, members) = joined.map_err(|error| match (&error, registry.last_failure()) {
            (RegistryError::TimedOut, Some(reason)) => StartError::NoVoter { waited, reason },
            _ => StartError::Join(error),
        })?;
        Ok(Joined { id: me.id, cluster: group.0, group: None, members })
    }
}
