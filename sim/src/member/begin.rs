//! The first start of a voter, like `voter.rs` of the cluster: its configuration and its directory are checked, and with an empty directory it sends requests to
//! the other voters first. The decisions are those of the shipped code.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_links::rules::{check_configuration, settings_of};
use dunlin_links::{ClusterConfig, VoterConfig, VoterRejection};
use dunlin_rafthost::consensus::Recovered;
use dunlin_rafthost::driver::{Proposal, RequestId, member_change};
use dunlin_rafthost::guard::{
    Decision, Known, Newcomer, Next, Recorder, Verdict, decide, draws_group, first_members, voters_of,
};
use dunlin_rafthost::report::Report;
use dunlin_rafthttp::raftpb::{ConfChangeType, EntryType};
use dunlin_rafthttp::{GroupId, MemberId};
use dunlin_registry::nodes::NodeRecord;
use dunlin_registry::store::{self, Claim, Directory};
use dunlin_registry::{DirectoryIdentity, Origin};
use prost::Message as _;

use super::{Member, Running};
use crate::bug::Bug;
use crate::environment::{Environment, Event, Fault};
use crate::plan::Time;

/// Time between two rounds of requests to the other voters.
const ASK_PAUSE: Time = 10;

/// Time for which a voter with an empty directory waits for the remaining voters after a quorum has responded.
const RESPONSE_TIME: Time = 300;

/// Configuration of a voter.
#[derive(Debug, Clone)]
pub(crate) struct Config {
    pub(crate) id: u64,
    /// Number of its address.
    pub(crate) address: u64,
    /// Table of voters: the address of each id.
    pub(crate) voters: BTreeMap<u64, u64>,
    pub(crate) is_joining: bool,
    pub(crate) has_moved: bool,
}

/// A voter with an empty directory that waits for the others.
#[derive(Debug)]
pub(super) struct Waiting {
    since: Time,
    responses: BTreeMap<u64, Report>,
    has_asked_to_join: bool,
}

/// Claims of a running voter about its directory.
#[derive(Debug)]
pub(super) struct Recording {
    recorder: Recorder,
    /// The proposed claim, and the number of claims that were missing before it.
    claim: Option<(RequestId, u64)>,
    asked_at: Time,
    /// Its record with an address that the other voters do not know yet.
    moved: Option<store::Member>,
}

/// The record of a member according to the table of voters.
pub(super) fn member_of(id: u64, address: u64) -> store::Member {
    store::Member { id, urls: vec![format!("http://{}", socket(address))], ..store::Member::default() }
}

fn socket(address: u64) -> String {
    format!("10.0.{}.{}:7001", address / 250, 1 + address % 250)
}

impl Config {
    fn members(&self) -> Vec<store::Member> {
        self.voters.iter().map(|(id, address)| member_of(*id, *address)).collect()
    }

    /// The log with which a voter with this directory begins a new group.
    pub(super) fn new_group(&self, identity: &DirectoryIdentity) -> Recovered {
        let members = first_members(identity, &self.members());
        Recovered::bootstrap(members.iter().map(|member| (member.id, member.encode_to_vec().into())))
    }

    fn of_cluster(&self) -> (ClusterConfig, VoterConfig) {
        let mut config = ClusterConfig::new(format!("voter-{}", self.id), socket(self.address));
        config.voters = self.members();
        config.voter_has_moved = self.has_moved;
        let voter = VoterConfig::new(self.id, "directory");
        (config, if self.is_joining { voter.joining() } else { voter })
    }
}

impl Member {
    /// Checks whether its configuration and its directory allow a start with its log, and whether its address has changed.
    pub(super) fn check_directory(&self, environment: &Environment) -> Result<bool, VoterRejection> {
        if environment.has(Bug::DirectoryNotChecked) {
            return Ok(false);
        }

        let (config, voter) = self.config.of_cluster();
        check_configuration(&config, &voter)?;
        let Some(identity) = &self.directory.identity else { return Ok(false) };
        if !self.directory.has_log() {
            return Ok(false);
        }

        let record =
            NodeRecord { urls: member_of(self.config.id, self.config.address).urls, ..NodeRecord::default() };
        let settings = settings_of(&config, &voter, &record);
        let mut verdict = settings.check(&Known::from_identity(identity.member, identity));
        if verdict != Verdict::Same
            && let Some(found) = self.directory.found(environment.plan.subject)
        {
            // The file may be older than the log.
            verdict = settings.check(&Known::from_log(&found));
        }

        match verdict {
            Verdict::Same => Ok(false),
            Verdict::Moved => Ok(true),
            Verdict::Rejected(rejection) => Err(rejection.into()),
            // The simulation has no DNS names for the same address.
            Verdict::Elsewhere { found } => {
                let found = found.into_iter().next().unwrap_or_default();
                Err(VoterRejection::OtherAddress { found, own: socket(self.config.address) })
            }
        }
    }

    /// Its record with its present address, if that has changed.
    pub(super) fn moved(&self) -> Option<store::Member> {
        if self.has_moved { Some(member_of(self.config.id, self.config.address)) } else { None }
    }

    /// Rejects the start.
    pub(super) fn reject(&mut self, rejection: VoterRejection, environment: &mut Environment) {
        environment.note(40, [self.id, self.place, 0], || {
            format!("{} at {} is refused: {rejection}", self.id, self.place)
        });
        self.waiting = None;
        self.rejected = Some(rejection);
    }

    /// It has no log, so the other voters decide.
    pub(super) fn wait(&mut self, environment: &mut Environment) {
        environment.note(41, [self.id, self.place, 0], || format!("{} has an empty directory", self.id));
        if environment.has(Bug::EmptyDirectoryStarts) {
            self.begin(Origin::NewGroup, None, environment);
            return;
        }
        self.waiting =
            Some(Waiting { since: environment.now, responses: BTreeMap::new(), has_asked_to_join: false });
        environment.schedule(0, Event::AskVoters(self.place, self.life));
    }

    /// Responds to a voter with an empty directory.
    pub(crate) fn status(&self) -> Option<Report> {
        if self.waiting.is_some() {
            let id = self.id;
            let members = self.config.members();
            return Some(Report { id, members, cluster: 1, is_waiting: true, ..Report::default() });
        }

        let running = self.running.as_ref()?;
        let look = running.driver.status();
        let Claim { group, mut directories } = running.store.roster().known_identities();
        for found in &running.unconfirmed {
            match directories.iter_mut().find(|directory| directory.member == found.member) {
                Some(directory) if directory.token == 0 => directory.token = found.token,
                Some(_) => {}
                None => directories.push(*found),
            }
        }

        Some(Report {
            id: self.id,
            leader: look.leader,
            committed: look.committed,
            applied: running.driver.applied(),
            members: running.store.roster().members().cloned().collect(),
            cluster: 1,
            group,
            directories,
            found: Some(running.found),
            received_from: running.received_from.iter().copied().collect(),
            ..Report::default()
        })
    }

    /// Handles a heartbeat of the connection to another member.
    pub(crate) fn handle_heartbeat(&mut self, from: u64) {
        if let Some(running) = &mut self.running {
            running.received_from.insert(from);
        }
    }

    /// Whether it responds to a voter with an empty directory, and the response shows that this voter was started before.
    pub(crate) fn knows_start_of(&self, id: u64) -> bool {
        let is_recorded = |directory: &Directory| directory.member == id && directory.token != 0;
        self.status().is_some_and(|status| {
            status.received_from.contains(&id) || status.directories.iter().any(is_recorded)
        })
    }

    /// The other voters in the table.
    pub(crate) fn asked(&self) -> Vec<u64> {
        let ids = self.config.voters.keys().copied().filter(|id| *id != self.id);
        if self.waiting.is_some() { ids.collect() } else { Vec::new() }
    }

    /// Handles the responses of some of them.
    pub(crate) fn handle_responses(&mut self, responses: Vec<(u64, Report)>, environment: &mut Environment) {
        let Some(waiting) = &mut self.waiting else { return };
        waiting.responses.extend(responses);
        if environment.has(Bug::ClaimNotChecked) {
            for status in waiting.responses.values_mut() {
                status.directories.clear();
                status.received_from.clear();
            }
        }

        let voters = self.config.members();
        let is_joining = self.config.is_joining;
        let me = Newcomer { id: self.config.id, voters: &voters, is_joining, compares_urls: true };
        let has_waited = environment.now >= waiting.since + RESPONSE_TIME;
        match decide(me, &waiting.responses, has_waited) {
            Decision::Bootstrap => self.begin(Origin::NewGroup, None, environment),
            Decision::Join(joined) => self.begin(Origin::Joined, joined.group, environment),
            Decision::Reject(rejection) => self.reject(rejection.into(), environment),
            decision => {
                if decision == Decision::AskToJoin && !waiting.has_asked_to_join {
                    waiting.has_asked_to_join = true;
                    environment.schedule(0, Event::Fault(Fault::Join(self.id)));
                }
                environment.schedule(ASK_PAUSE, Event::AskVoters(self.place, self.life));
            }
        }
    }

    /// Initializes the directory and starts the member.
    fn begin(&mut self, origin: Origin, group: Option<GroupId>, environment: &mut Environment) {
        self.waiting = None;
        let mut identity = DirectoryIdentity::new(MemberId(self.id), environment.rng.u64(1..), origin);
        identity.group = group;
        if origin == Origin::NewGroup {
            identity.voters = voters_of(&self.config.members());
        }
        self.directory.identity = Some(identity);
        self.run(environment);
    }
}

impl Recording {
    /// The claim of a voter with this directory.
    pub(super) fn new(
        identity: &DirectoryIdentity,
        moved: Option<store::Member>,
        environment: &mut Environment,
    ) -> Self {
        let me = Directory { member: identity.member.0, token: identity.token, place: 0 };
        let drawn = if draws_group(identity) { GroupId::new(environment.rng.u64(1..)) } else { None };
        let recorder = Recorder { me, group: identity.group.or(drawn), gaps: 0 };
        Self { recorder, claim: None, asked_at: 0, moved }
    }
}

impl Running {
    /// Proposes missing claims, and stops the member if the group has recorded another directory.
    pub(super) fn record(&mut self, id: u64, environment: &mut Environment) {
        let timeout = environment.plan.request_timeout;
        if let Some((request, gaps)) = self.recording.claim {
            if self.claimed.remove(&request) {
                self.recording.recorder.gaps = gaps;
            } else if environment.now < self.recording.asked_at + timeout {
                return;
            }
            self.driver.handle_forgotten(request);
            self.recording.claim = None;
        }

        let Some(known) = self.store.roster().member(id) else { return };
        let moved = match &self.recording.moved {
            Some(moved) if moved.urls != known.urls => Some(moved.clone()),
            _ => None,
        };
        let gaps = self.store.roster().identity_gaps();
        match self.recording.recorder.next(&self.store.roster().known_identities(), gaps) {
            Next::Nothing => {
                if let Some(moved) = moved
                    && environment.now >= self.recording.asked_at + timeout
                {
                    self.recording.asked_at = environment.now;
                    self.tell_address(&moved, environment);
                }
            }
            Next::Rejected => self.must_end = !environment.has(Bug::ClaimNotChecked),
            Next::Claim(claim) => {
                let request = environment.next_request();
                let data: Bytes = claim.to_entry(request);
                let proposal = Proposal { entry_type: EntryType::Normal, data, is_repeatable: true };
                if self.driver.handle_proposal(request, proposal).is_ok() {
                    self.recording.claim = Some((request, gaps));
                    self.recording.asked_at = environment.now;
                }
            }
        }
    }

    /// Proposes the new address of this member.
    fn tell_address(&mut self, moved: &store::Member, environment: &mut Environment) {
        let request = environment.next_request();
        let context = moved.encode_to_vec().into();
        let (change, proposal) = member_change(request, ConfChangeType::UpdateNode, moved.id, context);
        // Another change may be in progress; the next tick tries again.
        if self.driver.handle_change(request, (&change, proposal)).is_ok() {
            self.driver.handle_forgotten(request);
        }
    }

    /// Writes the claims of the group to the directory.
    pub(super) fn keep(&self, directory: &mut super::Directory) {
        let Some(identity) = &mut directory.identity else { return };
        let Some(group) = self.store.roster().group() else { return };
        identity.group = Some(group);
        identity.voters = voters_of(self.store.roster().members());
    }
}
