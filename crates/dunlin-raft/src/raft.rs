//! The state of one member, and its clock.

use dunlin_ids::MemberId;
use dunlin_raftpb::{ConfState, Entry, LogIndex, Message, MessageType, Snapshot, Term};

use crate::applying::Applying;
use crate::config::Config;
use crate::configuration::Configuration;
use crate::error::StartError;
use crate::log::{EntryId, FOUNDING_TERM, Log};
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
/// The inputs are ticks ([`handle_tick`](Self::handle_tick)), messages from other members
/// ([`handle_message`](Self::handle_message)), proposals ([`propose`](Self::propose) and its variants), reads
/// ([`read_index`](Self::read_index)), and reports of the application's progress
/// ([`handle_written`](Self::handle_written), [`handle_applied`](Self::handle_applied),
/// [`apply_change`](Self::apply_change), [`handle_snapshot_sent`](Self::handle_snapshot_sent),
/// [`handle_unreachable`](Self::handle_unreachable)).
///
/// # Outputs
///
/// Inputs take effect in the next [`poll`](Self::poll). After feeding in any number of them, poll until you
/// get `None`. [`Ready`] specifies what must be durable before each message is sent.
/// [`Replica`](crate::Replica) does this for you.
///
/// [`Ready`]: crate::Ready
#[derive(Debug, Clone)]
pub struct Raft {
    pub(crate) config: Config,
    pub(crate) term: Term,
    /// The member that this one voted for in `term`.
    pub(crate) vote: MemberId,
    /// The leader of `term`, or [`MemberId::NONE`] if unknown.
    pub(crate) leader: MemberId,
    pub(crate) role: Role,
    pub(crate) log: Log,
    pub(crate) applying: Applying,
    pub(crate) configuration: Configuration,
    pub(crate) members: Members,
    /// Votes received in the current campaign.
    pub(crate) votes: Vec<(MemberId, bool)>,
    /// The target of a leadership transfer.
    pub(crate) transferee: MemberId,
    /// The leader's log may contain an unapplied configuration change up to this index.
    pub(crate) change_index: LogIndex,
    /// Payload bytes that this leader has appended but not yet applied.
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
    /// Creates a member from its durable state. It starts as a follower with no leader.
    ///
    /// Committed entries after the snapshot are handed out again for the application to apply.
    ///
    /// # Errors
    ///
    /// Returns [`StartError`] if the configuration is invalid or the durable state is inconsistent.
    pub fn new(config: Config, mut recovered: Recovered) -> Result<Self, StartError> {
        config.check()?;
        recovered.drop_repeated_founders();
        let must_write_founders = recovered.is_bootstrap();

        let Recovered { hard_state, snapshot, entries } = recovered;
        let before = EntryId { term: snapshot.metadata.term, index: snapshot.metadata.index };
        let last_index = before.followed_by(&entries).map_err(|index| StartError::Log { index })?.index;
        if hard_state.commit > last_index {
            return Err(StartError::CommitBeyondLog { commit: hard_state.commit, last_index });
        }

        // A snapshot only covers committed entries, even if the hard state's commit index lags behind it.
        let log = Log::new(before, entries, hard_state.commit.max(before.index));
        let configuration = Configuration::new(snapshot.metadata.conf_state.clone())?;
        let limits = InFlightLimits { count: config.appends_in_flight_max, len: config.bytes_in_flight_max };
        let mut members = Members::new(limits);
        members.follow(&configuration, &[], last_index);

        let mut raft = Self {
            // A snapshot of the founding entries can reach the disk before the first hard state.
            term: hard_state.term.max(before.term.min(FOUNDING_TERM)),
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
            snapshots: Snapshots::new(if before.index > 0 { Some(snapshot) } else { None }),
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

        if must_write_founders {
            // No hard state counts as handed out either, so the first write has both.
            raft.log.mark_unwritten();
        } else {
            raft.handed_out = HandedOut::new(&raft);
        }
        Ok(raft)
    }

    /// Advances the logical clock by one tick. The application chooses the tick length; a leader should
    /// respond well within a heartbeat interval.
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
            // The leadership transfer timed out.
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

    /// Creates a message from this member in the current term.
    pub(crate) fn message(&self, msg_type: MessageType, to: MemberId) -> Message {
        let from = self.config.id;
        let term = self.term;
        Message { msg_type: msg_type.into(), to: to.0, from, term, ..Message::default() }
    }

    /// Sends a message, either immediately or once all preceding writes are durable.
    ///
    /// Votes and append acknowledgments are promises that must survive a crash. So must a candidate's term,
    /// or it could lead the same term twice and write different entries at the same position.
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

    /// Counts this member's own vote or acknowledgment once it is durable.
    pub(crate) fn respond_to_self(&mut self, msg_type: MessageType, term: Term, index: LogIndex) {
        self.outbox.own.push(OwnResponse { msg_type, term, index });
    }

    /// Calls `act` for every member except this one.
    pub(crate) fn for_each_other(&mut self, mut act: impl FnMut(&mut Self, MemberId)) {
        let mut position = 0;
        while let Some(id) = self.members.id_at(position) {
            if id != self.id() {
                act(self, id);
            }
            position += 1;
        }
    }

    /// Whether this member may campaign: it is a voter, and its state machine is not about to be replaced.
    pub(crate) fn is_promotable(&self) -> bool {
        self.configuration.is_voter(self.id()) && !self.snapshots.is_restoring()
    }

    /// Returns the entries since the last compaction, in order.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> + ExactSizeIterator {
        self.log.iter()
    }

    /// Returns the term of the entry at `index`, or `None` if it was compacted or does not exist.
    #[must_use]
    pub fn term_of(&self, index: LogIndex) -> Option<Term> {
        self.log.term(index)
    }

    /// Returns the current configuration.
    #[must_use]
    pub const fn conf_state(&self) -> &ConfState {
        self.configuration.state()
    }

    /// Returns the snapshot that is sent to followers that need compacted entries.
    #[must_use]
    pub const fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshots.offered()
    }
}
