//! A Raft member's settings.

/// One member's settings. None of them has to match across the group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// This member's ID. It must be nonzero and never have been used by another member of the group, even a
    /// removed one.
    pub id: u64,
    /// Seeds the randomized election timeout. Each member of a group needs a different seed, or they would
    /// campaign at the same time.
    ///
    /// Each role change draws one value from `SplitMix64`. The timeout is `election_ticks` plus that value
    /// modulo `election_spread_ticks`.
    pub seed: u64,
    /// The leader's heartbeat interval, in ticks.
    pub heartbeat_ticks: u64,
    /// The minimum election timeout, in ticks. This is also the duration of the leader's lease.
    pub election_ticks: u64,
    /// Width of the range of election timeouts, which starts at `election_ticks`. A narrow range speeds up
    /// failover, while a wide one makes split votes rare. etcd sets it equal to `election_ticks`.
    pub election_spread_ticks: u64,
    /// Maximum encoded size of the entries in one append, in bytes. A larger entry is sent on its own.
    pub append_len_max: u64,
    /// Whether to send the entries that add a group's founding members
    /// ([`Recovered::bootstrap`](crate::Recovered::bootstrap)) in a single append, even if that exceeds
    /// `append_len_max`. A member with an empty log that received only the first would believe it was the
    /// sole voter, and lead alone. etcd's library splits them.
    pub sends_founders_together: bool,
    /// Maximum number of unacknowledged appends per follower.
    pub appends_in_flight_max: usize,
    /// Maximum payload bytes in those appends. Must be at least `append_len_max`.
    pub bytes_in_flight_max: u64,
    /// Maximum payload bytes that a leader has accepted but not yet applied. It drops proposals over the
    /// limit, unless nothing else is pending.
    pub uncommitted_len_max: u64,
    /// Maximum encoded size, in bytes, of the committed entries handed out but not yet applied.
    pub committed_len_max: u64,
    /// Whether a leader steps down after `election_ticks` without contact with a quorum. This also makes
    /// members ignore candidates while they have a leader.
    pub check_quorum: bool,
    /// Whether a member checks that a quorum would vote for it before starting a new term. This keeps a
    /// member that rejoins after a partition from deposing the leader.
    pub pre_vote: bool,
    /// How a leader confirms its leadership before serving a read.
    pub read_mode: ReadMode,
    /// Whether a follower forwards proposals to the leader instead of dropping them.
    pub forwards_proposals: bool,
    /// Whether a leader steps down as soon as it applies its own removal or demotion. Otherwise it keeps
    /// leading as a non-voter until leadership is transferred or another member campaigns.
    pub steps_down_when_removed: bool,
}

/// How a leader confirms its leadership for a read index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum ReadMode {
    /// Exchange heartbeats with a quorum.
    #[default]
    Safe,
    /// Rely on the leader's lease, without sending any messages. Reads may be stale if the members' clocks
    /// run at very different rates or a process is suspended. Requires [`Config::check_quorum`].
    Lease,
}

/// Why a [`Config`] is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// [`Config::id`] is 0, which means "no member" in messages.
    #[error("member ID is 0")]
    NoId,
    /// [`Config::heartbeat_ticks`] is 0, or not below [`Config::election_ticks`].
    #[error("heartbeat interval must be at least one tick and below the election timeout")]
    HeartbeatTicks,
    /// [`Config::election_spread_ticks`] is 0.
    #[error("the election timeout range is empty")]
    ElectionSpread,
    /// [`Config::appends_in_flight_max`] or [`Config::committed_len_max`] is 0, or
    /// [`Config::bytes_in_flight_max`] is below [`Config::append_len_max`].
    #[error("a limit is too low to replicate or apply any entry")]
    LimitTooLow,
    /// [`ReadMode::Lease`] is set without [`Config::check_quorum`].
    #[error("lease-based reads require quorum checks")]
    LeaseWithoutQuorumCheck,
}

impl Config {
    /// Creates a configuration with pre-vote and quorum checks enabled, a heartbeat every tick, and election
    /// timeouts of 10 to 19 ticks.
    #[must_use]
    pub const fn new(id: u64, seed: u64) -> Self {
        Self {
            id,
            seed,
            heartbeat_ticks: 1,
            election_ticks: 10,
            election_spread_ticks: 10,
            append_len_max: 1024 * 1024,
            sends_founders_together: true,
            appends_in_flight_max: 256,
            bytes_in_flight_max: u64::MAX,
            uncommitted_len_max: 64 * 1024 * 1024,
            committed_len_max: 4 * 1024 * 1024,
            check_quorum: true,
            pre_vote: true,
            read_mode: ReadMode::Safe,
            forwards_proposals: true,
            steps_down_when_removed: false,
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let checks = [
            (self.id != 0, ConfigError::NoId),
            (
                self.heartbeat_ticks > 0 && self.heartbeat_ticks < self.election_ticks,
                ConfigError::HeartbeatTicks,
            ),
            (self.election_spread_ticks > 0, ConfigError::ElectionSpread),
            (self.appends_in_flight_max > 0 && self.committed_len_max > 0, ConfigError::LimitTooLow),
            (self.bytes_in_flight_max >= self.append_len_max, ConfigError::LimitTooLow),
            (self.read_mode != ReadMode::Lease || self.check_quorum, ConfigError::LeaseWithoutQuorumCheck),
        ];
        checks.into_iter().try_for_each(|(holds, error)| if holds { Ok(()) } else { Err(error) })
    }
}
