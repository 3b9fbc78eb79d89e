//! The state of one member, and its clock.

use dunlin_ids::MemberId;
use dunlin_raftpb::{ConfState, Entry, LogIndex, Message, MessageType, Snapshot, Term};

use crate::applying::Applying;
use crate::config::Config;
use crate::configuration::Configuration;
use crate::error::StartError;
use crate::log::{EntryId, Log};
use crate::members::Members;
use crate::progress::InFlightLimits;
use crate::random::Random;
use crate::read_index::Reads;
use crate::ready::{HandedOut, Outbox, OwnResponse};
use crate::recovered::Recovered;
use crate::roles::Role;
use crate::snapshots::Snapshots;

/// One member of a Raft group.
///
/// # Inputs
///
/// Time ([`handle_tick`](Self::handle_tick)), messages of other members ([`handle_message`](Self::handle_message)), proposals
/// ([`propose`](Self::propose) and its siblings), reads ([`read_index`](Self::read_index)), and reports on what the application has
/// done ([`handle_written`](Self::handle_written), [`handle_applied`](Self::handle_applied), [`apply_change`](Self::apply_change),
/// [`handle_snapshot_sent`](Self::handle_snapshot_sent), [`handle_unreachable`](Self::handle_unreachable)).
///
/// # Outputs
///
/// All inputs take effect in the next [`poll`](Self::poll). Call it until it returns `None` after any number of inputs. [`Ready`]
/// states what must be durable before what is sent.
///
/// [`Ready`]: crate::Ready
#[derive(Debug, Clone)]
pub struct Raft {
    pub(crate) config: Config,
    pub(crate) term: Term,
    /// The member that received the vote of this one in `term`.
    pub(crate) vote: MemberId,
    /// The leader of `term`; [`MemberId::NONE`] while it is not known.
    pub(crate) leader: MemberId,
    pub(crate) role: Role,
    pub(crate) log: Log,
    pub(crate) applying: Applying,
    pub(crate) configuration: Configuration,
    pub(crate) members: Members,
    /// Votes received in the current campaign.
    pub(crate) votes: Vec<(MemberId, bool)>,
    /// Member that a leader hands over to.
    pub(crate) transferee: MemberId,
    /// Index up to which the log of a leader may contain a configuration change that is not applied.
    pub(crate) change_index: LogIndex,
    /// Payload bytes that this leader has appended and not applied.
    pub(crate) uncommitted_len: u64,
    pub(crate) reads: Reads,
    pub(crate) snapshots: Snapshots,
    pub(crate) outbox: Outbox,
    pub(crate) handed_out: HandedOut,
    /// Ticks since a follower received something from its leader, or since a leader last checked its quorum.
    pub(crate) election_elapsed: u64,
    pub(crate) election_timeout: u64,
    pub(crate) heartbeat_elapsed: u64,
    pub(crate) random: Random,
}

impl Raft {
    /// A member that continues from its durable state, as a follower without a leader.
    ///
    /// Committed entries behind the snapshot are handed out again, to be applied.
    ///
    /// # Errors
    ///
    /// [`StartError`] when the configuration is invalid, or the parts of the durable state contradict each other.
    pub fn new(config: Config, recovered: Recovered) -> Result<Self, StartError> {
        config.check()?;
        let Recovered { hard_state, snapshot, entries } = recovered;
        let before = EntryId { term: snapshot.metadata.term, index: snapshot.metadata.index };
        let last_index = before.followed_by(&entries).map_err(|index| StartError::Log { index })?.index;
        if hard_state.commit > last_index {
            return Err(StartError::CommitBeyondLog { commit: hard_state.commit, last_index });
        }
        // A snapshot contains committed entries only, also where the hard state has an older commit.
        let log = Log::new(before, entries, hard_state.commit.max(before.index));
        let configuration = Configuration::new(snapshot.metadata.conf_state.clone())?;
        let limits = InFlightLimits { count: config.appends_in_flight_max, len: config.bytes_in_flight_max };
        let mut members = Members::new(limits);
        members.follow(&configuration, &[], last_index);
        let mut raft = Self {
            term: hard_state.term,
            vote: MemberId(hard_state.vote),
            leader: MemberId::NONE,
            role: Role::Follower,
            applying: Applying::new(before.index, config.committed_len_max),
            configuration,
            members,
            votes: Vec::new(),
            transferee: MemberId::NONE,
            change_index: 0,
            uncommitted_len: 0,
            reads: Reads::default(),
            snapshots: Snapshots::new(Some(snapshot).filter(|_| before.index > 0)),
            outbox: Outbox::default(),
            handed_out: HandedOut::default(),
            election_elapsed: 0,
            election_timeout: 0,
            heartbeat_elapsed: 0,
            random: Random::new(config.seed),
            config,
            log,
        };
        raft.become_follower(raft.term, MemberId::NONE);
        raft.handed_out = HandedOut::new(&raft);
        Ok(raft)
    }

    /// One tick has passed. The application chooses its length; a leader answers well within a heartbeat interval.
    pub fn handle_tick(&mut self) {
        self.election_elapsed += 1;
        if self.role == Role::Leader {
            self.heartbeat_elapsed += 1;
            self.tick_leader();
        } else if self.is_promotable() && self.election_elapsed >= self.election_timeout {
            self.election_elapsed = 0;
            self.campaign();
        }
        self.check_invariants();
    }

    fn tick_leader(&mut self) {
        if self.election_elapsed >= self.config.election_ticks {
            self.election_elapsed = 0;
            if self.config.check_quorum {
                self.check_quorum();
            }
            // The member that was to take over has not done so in time.
            self.transferee = MemberId::NONE;
        }
        if self.role == Role::Leader && self.heartbeat_elapsed >= self.config.heartbeat_ticks {
            self.heartbeat_elapsed = 0;
            self.broadcast_heartbeat();
        }
    }

    /// ID of this member.
    pub(crate) const fn id(&self) -> MemberId {
        MemberId(self.config.id)
    }

    /// A message of this member, in the current term.
    pub(crate) fn message(&self, msg_type: MessageType, to: MemberId) -> Message {
        let (from, term) = (self.config.id, self.term);
        Message { msg_type: msg_type.into(), to: to.0, from, term, ..Message::default() }
    }

    /// Sends a message, now or when everything before it is durable.
    ///
    /// An acknowledgement of entries and a vote are promises that must survive a crash. So must the term of a candidate: it could
    /// otherwise lead the same term twice, and write different entries at the same position.
    pub(crate) fn send(&mut self, message: Message) {
        let is_promise =
            [MessageType::AppResp, MessageType::VoteResp, MessageType::PreVoteResp, MessageType::Vote]
                .iter()
                .any(|promise| message.is(*promise));
        if is_promise {
            self.outbox.after_write.push(message);
        } else {
            debug_assert_ne!(message.to, self.config.id, "members do not send messages to themselves");
            self.outbox.messages.push(message);
        }
    }

    /// Counts the vote or acknowledgement of this member itself, when it is durable.
    pub(crate) fn respond_to_self(&mut self, msg_type: MessageType, term: Term, index: LogIndex) {
        self.outbox.own.push(OwnResponse { msg_type, term, index });
    }

    /// Calls `act` with each other member.
    pub(crate) fn for_each_other(&mut self, mut act: impl FnMut(&mut Self, MemberId)) {
        let mut position = 0;
        while let Some(id) = self.members.id_at(position) {
            if id != self.id() {
                act(self, id);
            }
            position += 1;
        }
    }

    /// Whether this member may campaign: it votes, and its state machine is not about to be replaced.
    pub(crate) fn is_promotable(&self) -> bool {
        self.configuration.is_voter(self.id()) && !self.snapshots.is_restoring()
    }

    /// The entries since the last compaction, in order.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> + ExactSizeIterator {
        self.log.iter()
    }

    /// Term of the entry at an index; `None` if it was compacted or does not exist.
    #[must_use]
    pub fn term_of(&self, index: LogIndex) -> Option<Term> {
        self.log.term(index)
    }

    /// The configuration in force.
    #[must_use]
    pub const fn conf_state(&self) -> &ConfState {
        self.configuration.state()
    }

    /// The snapshot that followers get when they need compacted entries.
    #[must_use]
    pub const fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshots.offered()
    }
}
