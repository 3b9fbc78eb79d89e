//! How a member is configured.

/// Configuration of one member. Members of a group may differ in everything here.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// ID of this member: not 0, and never used by another member of the group, not even by a removed one.
    pub id: u64,
    /// Seed of the election timeouts. Members of one group need different seeds: with equal ones they would campaign at the same time.
    ///
    /// Each change of role draws once from `SplitMix64`, and the timeout is `election_ticks` plus the draw modulo
    /// `election_spread_ticks`.
    pub seed: u64,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: u64,
    /// The shortest election timeout in ticks; also the time for which a leader holds its lease.
    pub election_ticks: u64,
    /// Number of different election timeouts, from `election_ticks` on. A small number shortens the time without a leader, a large
    /// one makes split votes rare. etcd uses the value of `election_ticks`.
    pub election_spread_ticks: u64,
    /// Encoded bytes of the entries in one append. A longer entry travels alone.
    pub append_len_max: u64,
    /// Whether the entries that name the founding members of a group ([`Recovered::bootstrap`](crate::Recovered::bootstrap)) are sent in one append, also beyond
    /// `append_len_max`. A member with an empty log that receives only the first of them is the only voter it knows of, and would lead alone. etcd's library
    /// splits them.
    pub sends_founders_together: bool,
    /// Appends sent to a follower and not yet acknowledged.
    pub appends_in_flight_max: usize,
    /// Payload bytes in those appends; at least `append_len_max`.
    pub bytes_in_flight_max: u64,
    /// Payload bytes proposed and not yet applied by a leader. It drops proposals beyond that, except when nothing else is pending.
    pub uncommitted_len_max: u64,
    /// Encoded bytes of committed entries that are handed out and not yet applied.
    pub committed_len_max: u64,
    /// Whether a leader steps down when it has not received anything from a quorum for `election_ticks`, and members ignore
    /// candidates while they have a leader.
    pub check_quorum: bool,
    /// Whether a member asks for votes in a higher term only after a quorum has said that it would grant them, so that a member
    /// that returns from a partition does not depose the leader.
    pub pre_vote: bool,
    /// How a leader confirms that it still leads before it answers a read.
    pub read_mode: ReadMode,
    /// Whether a follower forwards proposals to the leader; if not, it drops them.
    pub forwards_proposals: bool,
    /// Whether a leader steps down as soon as it has applied its own removal or demotion. If not, it leads on without a vote until
    /// leadership is transferred or another member campaigns.
    pub steps_down_when_removed: bool,
}

/// How a leader confirms its leadership for a read index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum ReadMode {
    /// By an exchange of heartbeats with a quorum.
    #[default]
    Safe,
    /// By its lease, without any message. Reads may be stale if the clocks of members run at very different rates or a process was
    /// suspended. Requires [`Config::check_quorum`].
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
    /// [`Config::appends_in_flight_max`] or [`Config::committed_len_max`] is 0, or [`Config::bytes_in_flight_max`] is below
    /// [`Config::append_len_max`].
    #[error("a limit is too low to replicate or apply any entry")]
    LimitTooLow,
    /// [`ReadMode::Lease`] without [`Config::check_quorum`].
    #[error("lease-based reads require quorum checks")]
    LeaseWithoutQuorumCheck,
}

impl Config {
    /// A member with pre-vote and the check of quorum, a heartbeat in every tick and election timeouts of 10 to 19 ticks.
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
