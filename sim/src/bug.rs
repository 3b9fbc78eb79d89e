//! The catalogue of planted bugs: plausible errors, each of which the simulation must find.
//!
//! A bug is implemented in the simulation's own code, or in its wrappers around core and disk, never in the shipped code. If the simulation misses one, it
//! would also miss similar errors in the shipped code.

/// Declares the bugs with their names and descriptions.
macro_rules! bugs {
    ($($(#[doc = $text:literal])+ $variant:ident = $name:literal,)+) => {
        /// A planted bug.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Bug {
            $($(#[doc = $text])+ $variant,)+
        }

        impl Bug {
            /// All bugs.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Name on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Description in a sentence.
            #[must_use]
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($text),+).trim_ascii(),)+
                }
            }
        }
    };
}

bugs! {
    /// The vote is not written, only its term.
    VoteNotWritten = "vote-not-written",
    /// Term and vote are written only together with entries.
    TermNotWritten = "term-not-written",
    /// Entries that are still being written count as written.
    AcknowledgedBeforeSync = "acknowledged-before-sync",
    /// Messages are sent before the writes that they depend on.
    SentBeforeWritten = "sent-before-written",
    /// The disk reports a sync that it has not done.
    SyncLies = "sync-lies",
    /// The last synced record is treated as incomplete, and cut off.
    SyncedEndCut = "synced-end-cut",
    /// Entries that replace conflicting ones are not written.
    ConflictKept = "conflict-kept",
    /// A follower acknowledges one entry more than it has.
    AcknowledgesMore = "acknowledges-more",
    /// A candidate claims a longer log than it has.
    CandidateClaimsMore = "candidate-claims-more",
    /// A command is acknowledged when it is proposed.
    RespondedBeforeCommit = "answered-before-commit",
    /// A read is served without confirming the leader.
    StaleRead = "stale-read",
    /// A leader serves reads without checking that it still leads.
    ReadWithoutQuorum = "read-without-quorum",
    /// A read is served before its index is applied.
    ReadBeforeApplied = "read-before-applied",
    /// Entries are reported as applied before they are.
    AppliedReportedEarly = "applied-reported-early",
    /// Commands are proposed without the client's sequence number.
    NumberNotSent = "number-not-sent",
    /// A store that is restored from a snapshot has no clients.
    ClientsForgotten = "clients-forgotten",
    /// A member starts from its newest snapshot instead of the one that its log continues.
    AppliedTwice = "applied-twice",
    /// A snapshot from the leader is not recorded in the log.
    SnapshotWithoutCut = "snapshot-without-cut",
    /// A snapshot from the leader is reported as installed, and is not.
    SnapshotNotInstalled = "snapshot-not-installed",
    /// A snapshot has the state of an earlier index than it claims.
    SnapshotOfOtherIndex = "snapshot-of-other-index",
    /// Snapshots are removed before the log has recorded a newer one.
    SnapshotRemovedEarly = "snapshot-removed-early",
    /// A change of members is applied again after a snapshot from the leader that includes it.
    ChangeAfterSnapshot = "change-after-snapshot",
    /// Changes of members are not passed to the core.
    ChangeNotReported = "change-not-reported",
    /// An expired lease is revoked even if it was renewed meanwhile.
    LeaseWithoutGuard = "lease-without-guard",
    /// The leader's lease clock ignores renewals.
    RenewalNotSeen = "renewal-not-seen",
    /// A snapshot without room on the disk leaves an incomplete file.
    PartialSnapshotKept = "partial-snapshot-kept",
    /// The result of a sent snapshot is lost when the member is busy.
    SnapshotReportLost = "snapshot-report-lost",
    /// The only voter counts its own vote, and sends entries, before the term is on its disk.
    LoneLeaderSendsEarly = "lone-leader-sends-early",
    /// A voter with an empty directory starts without a request to the others.
    EmptyDirectoryStarts = "empty-directory-starts",
    /// A voter starts although the group has recorded another directory for it.
    ClaimNotChecked = "claim-not-checked",
    /// A voter starts with any directory and any configuration.
    DirectoryNotChecked = "directory-not-checked",
    /// The record of what members have acknowledged has the commit index of the leader for all of them.
    CommitRecordedForAll = "commit-recorded-for-all",
    /// A client takes the lock when no entry is older than its own, although its own may be deleted.
    LockWithoutOwnEntry = "lock-without-own-entry",
    /// The first command of a client changes data, and is applied again after the store has forgotten the client.
    FirstCommandRepeated = "first-command-repeated",
    /// A member votes for every up-to-date candidate of a term.
    SeveralVotes = "several-votes",
    /// The longer log counts as more up to date, whatever the last terms are.
    LongerLogWins = "longer-log-wins",
    /// A candidate counts late responses to its pre-vote as votes.
    PreVotesCounted = "pre-votes-counted",
    /// A candidate requests votes, counts its own and sends entries before its term is on the disk.
    CandidateSendsEarly = "candidate-sends-early",
    /// A leader counts its own entries before they are on its disk.
    OwnEntriesCountedEarly = "own-entries-counted-early",
    /// A leader commits entries of earlier terms as soon as a quorum has them.
    OldEntriesCounted = "old-entries-counted",
    /// Acknowledgements of learners count for a commit.
    LearnersCounted = "learners-counted",
    /// Half of an even number of voters is a quorum for a commit.
    HalfIsQuorum = "half-is-quorum",
    /// A snapshot in a joint configuration contains only the new voters.
    JointConfigurationLost = "joint-configuration-lost",
    /// An append is accepted without comparing the term of the previous entry.
    PreviousTermIgnored = "previous-term-ignored",
    /// A heartbeat contains the leader's commit index even if the follower may lack these entries.
    CommitBehindMatch = "commit-behind-match",
    /// A new leader serves reads before it has committed an entry of its term.
    ReadBeforeFirstCommit = "read-before-first-commit",
    /// A snapshot contains the members before the last change.
    SnapshotOfOldMembers = "snapshot-of-old-members",
    /// Leadership is transferred to a member that lacks entries.
    HandoverToLaggard = "handover-to-laggard",
    /// A leader hands over if its disk is full, but not if it hangs.
    HungLeaderStays = "hung-leader-stays",
    /// A leader continues without a quorum.
    QuorumNotChecked = "quorum-not-checked",
    /// A watch that moves to another member continues from that member's revision.
    WatchSkips = "watch-skips",
    /// A watch that moves to a member that is behind repeats events.
    WatchGoesBack = "watch-goes-back",
}

impl Bug {
    /// The bug with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| bug.name() == name)
    }
}
