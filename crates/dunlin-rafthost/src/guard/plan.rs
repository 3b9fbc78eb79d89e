//! Turns a voter's settings, its directory and its decision into a running member.
//!
//! Invariant: a directory's identity is on disk before its log is created.

use std::path::Path;

use dunlin_rafthttp::{Builder, ClusterId, GroupId, MemberId, PeerUrls, UrlError};
use tokio::net::TcpListener;

use super::PlanError;
use super::decide::Joined;
use super::directory::{Known, Settings, Verdict, first_members, identity_of, recorded, voters_of};
use super::record::Recorder;
use super::recording::{Recording, draws_group};
use crate::cures::Cures;
use crate::identity::{DirectoryIdentity, Origin};
use crate::machine::Machine;
use crate::node::{Begin, FoundVoter, Node, NodeConfig, StartError};
use crate::report::Report;
use crate::roster::Directory;

/// How a voter starts.
#[derive(Debug)]
pub struct Plan {
    cluster: ClusterId,
    begin: Begin,
    identity: DirectoryIdentity,
    /// New URLs, which the other voters do not know yet.
    moved_to: Option<Vec<String>>,
    /// Other voters whose configured URLs replace those in the directory.
    pinned: Vec<(MemberId, PeerUrls)>,
    /// Whether its group may contain other implementations.
    is_lenient: bool,
}

impl Settings {
    /// Plans the restart from a directory, or returns `None` if it has no log.
    ///
    /// # Errors
    ///
    /// [`PlanError`] if the directory is unreadable, or belongs to another voter.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn plan_restart(&self, dir: &Path) -> Result<Option<Plan>, PlanError> {
        let known = DirectoryIdentity::read(dir)?;
        let Some((member, cluster)) = FoundVoter::ids(dir)? else { return Ok(None) };
        self.restart(dir, (member, cluster), known).await.map(Some)
    }

    /// Plans the start from an empty directory: in the group that the voter joins, or else in a new one.
    ///
    /// # Errors
    ///
    /// [`PlanError`] if the directory is unreadable.
    pub fn plan_first_start(&self, dir: &Path, joined: Option<Joined>) -> Result<Plan, PlanError> {
        // After a crash between writing the identity and the log, the identity is kept.
        let token = DirectoryIdentity::read(dir)?.map_or_else(|| fastrand::u64(1..), |known| known.token);
        let plan = |cluster, begin, identity| Plan {
            cluster,
            begin,
            identity,
            moved_to: None,
            pinned: Vec::new(),
            is_lenient: self.is_lenient,
        };
        let dir = dir.display();
        let Some(joined) = joined else {
            tracing::info!(voter = self.id, %dir, "the voter's directory is empty; starting a new Raft group");
            let mut identity = DirectoryIdentity::new(MemberId(self.id), token, Origin::NewGroup);
            identity.voters = voters_of(&self.voters);
            return Ok(plan(self.cluster, Begin::Bootstrap(self.voters.clone()), identity));
        };

        tracing::info!(voter = joined.id, %dir, "the voter's directory is empty; joining the running Raft group");
        let mut identity = DirectoryIdentity::new(MemberId(joined.id), token, Origin::Joined);
        identity.place = self.id;
        identity.group = joined.group;
        identity.voters = voters_of(&joined.members);
        Ok(plan(ClusterId(joined.cluster), Begin::Join(joined.members), identity))
    }

    /// What the voter tells others while it waits for them.
    #[must_use]
    pub fn waiting_report(&self) -> Report {
        let members = self.voters.clone();
        Report { id: self.id, members, cluster: self.cluster.0, is_waiting: true, ..Report::default() }
    }

    /// This voter's configured URLs.
    fn own_urls(&self) -> Vec<String> {
        let named = self.voters.iter().find(|voter| voter.id == self.id);
        named.map_or_else(|| self.advertised.clone(), |named| named.urls.clone())
    }

    async fn restart(
        &self,
        dir: &Path,
        (member, cluster): (MemberId, ClusterId),
        known: Option<DirectoryIdentity>,
    ) -> Result<Plan, PlanError> {
        let quick = known.as_ref().map(|known| Known::from_identity(member, known));
        let mut verdict = quick.map(|quick| self.check(&quick));
        let mut identity = known;
        let mut places = Vec::new();
        let has_moved = self.has_moved;
        if has_moved || !matches!(verdict, Some(Verdict::Same)) {
            // The file may be older than the log, which takes longer to read.
            let found = FoundVoter::read(dir)?;
            let path = dir.to_owned();
            let found = found.ok_or(StartError::NoMember { path })?;
            identity.get_or_insert_with(|| identity_of(&found, || fastrand::u64(1..)));
            verdict = Some(self.check(&Known::from_log(&found)));
            places = found.identities.directories;
        }

        let verdict = match verdict {
            Some(Verdict::Elsewhere { found }) => self.check_names(found).await?,
            Some(Verdict::Rejected(rejection)) => return Err(rejection.into()),
            Some(verdict) => verdict,
            None => Verdict::Same,
        };

        // Set above if the directory had none.
        let identity =
            identity.unwrap_or_else(|| DirectoryIdentity::new(member, fastrand::u64(1..), Origin::Earlier));
        let has_joined = self.is_joining || identity.origin == Origin::Joined;
        let (cluster, begin) = match has_joined {
            true => (cluster, Begin::Join(recorded(&identity))),
            false => (self.cluster, Begin::Bootstrap(first_members(&identity, &self.voters))),
        };

        // Other voters may have moved even if this one has not.
        let pinned = if has_moved { self.pinned(&places)? } else { Vec::new() };
        let moved_to = matches!(verdict, Verdict::Moved).then(|| self.own_urls());
        Ok(Plan { cluster, begin, identity, moved_to, pinned, is_lenient: self.is_lenient })
    }

    /// The other voters with their configured URLs. `places` lists the members that replace a configured
    /// voter.
    fn pinned(&self, places: &[Directory]) -> Result<Vec<(MemberId, PeerUrls)>, StartError> {
        let others = self.voters.iter().filter(|voter| voter.id != self.id);
        let pinned = others.map(|voter| {
            let successor = places.iter().find(|directory| directory.place == voter.id);
            let id = successor.map_or(voter.id, |successor| successor.member);
            Ok((MemberId(id), PeerUrls::new(voter.urls.iter().map(String::as_str))?))
        });
        pinned.collect::<Result<_, UrlError>>().map_err(StartError::from)
    }
}

impl Plan {
    /// The identity that the voter's directory has, or will have.
    #[must_use]
    pub const fn identity(&self) -> &DirectoryIdentity {
        &self.identity
    }

    /// Starts the voter, with the plan's IDs instead of those in `config`. The caller must run the recording.
    ///
    /// # Errors
    ///
    /// [`PlanError`].
    pub fn start<M: Machine>(
        self,
        config: NodeConfig,
        listener: Option<TcpListener>,
        set_up: impl FnOnce(Builder) -> Builder,
        cures: Cures,
    ) -> Result<(Node<M>, Recording<M>), PlanError> {
        let Self { cluster, begin, identity, moved_to, pinned, is_lenient } = self;
        let config = NodeConfig { id: identity.member, cluster, ..config };
        if DirectoryIdentity::read(&config.dir)?.as_ref() != Some(&identity) {
            identity.write(&config.dir)?;
        }
        let set_up = |builder: Builder| {
            let pin = |builder: Builder, (id, urls)| builder.pinned_urls(id, urls);
            set_up(pinned.into_iter().fold(builder.group(identity.group), pin))
        };
        let node = Node::start(&config, &begin, listener, set_up, cures)?;

        let place = if identity.place == identity.member.0 { 0 } else { identity.place };
        let me = Directory { member: identity.member.0, token: identity.token, place };
        let drawn = if draws_group(&identity) { GroupId::new(fastrand::u64(1..)) } else { None };
        let recording = Recording {
            handle: node.handle(),
            transport: node.transport().clone(),
            dir: config.dir,
            recorder: Recorder { me, group: identity.group.or(drawn), gaps: 0 },
            identity,
            moved_to,
            is_lenient,
        };
        Ok((node, recording))
    }
}
