//! Login messages between gates and owners. The transport must preserve message order between any two nodes.

use std::time::Duration;

use super::login::{Login, LoginId};
use super::sums::Sum;
use crate::directory::Partition;
use crate::directory::token::LoginToken;

/// A message between a gate and an owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// Gate to owner: a session logs in.
    Login(LoginRequest),
    /// Owner to gate: the outcome.
    LoginResult(LoginResult),
    /// Owner to gate: end a session, because its user has logged in elsewhere.
    Displace(LoginId),
    /// Gate to owner: that session has ended.
    Displaced(LoginId),
    /// Gate to owner: a session has ended, or its user has logged out.
    Logout(LoginId),
    /// Gate to owner: a batch of logged-in sessions.
    Report(Report),
    /// Gate to owner: checksums of the gate's sessions in each partition.
    Check(Check),
    /// Owner to gate: the tables differ in these partitions; report their sessions.
    Differ {
        /// The owner's view.
        view: u64,
        /// The partitions.
        partitions: Vec<Partition>,
    },
}

impl Message {
    /// Whether it is sent by a gate to an owner.
    #[must_use]
    pub const fn is_for_owner(&self) -> bool {
        !matches!(self, Self::LoginResult(_) | Self::Displace(_) | Self::Differ { .. })
    }
}

/// A request to log a session in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginRequest {
    /// The request ID, echoed in the result.
    pub id: u64,
    /// The gate's view.
    pub view: u64,
    /// The session.
    pub login: Login,
    /// Time since the session asked to log in.
    pub age: Duration,
    /// Total time by which the owner has delayed the request.
    pub delayed: Duration,
    /// Whether the result may wait for the displaced session to end.
    pub waits_for_displaced: bool,
}

/// The result of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoginResult {
    /// The request ID.
    pub id: u64,
    /// The owner's view.
    pub view: u64,
    /// Whether the session is logged in.
    pub status: LoginStatus,
}

/// The status in a [`LoginResult`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginStatus {
    /// The session is logged in.
    Ok(LoginToken),
    /// Another of the user's sessions takes precedence.
    Replaced,
    /// The owner has a newer view. The gate retries once it has caught up.
    NewerView,
    /// The owner cannot decide.
    Unavailable,
    /// The user's sessions are displacing each other too often. The gate retries after this delay.
    Later(Duration),
}

/// A gate's logged-in sessions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// The gate's view.
    pub view: u64,
    /// The sessions.
    pub entries: Vec<ReportEntry>,
    /// For a repair, the partitions that this report covers in full.
    pub partitions: Vec<Partition>,
    /// Whether this batch completes the gate's report for the owner's partitions.
    pub is_last: bool,
}

/// One session in a [`Report`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportEntry {
    /// The session.
    pub login: Login,
    /// Time since the session asked to log in.
    pub age: Duration,
    /// The session's token, or `None` while its login is pending.
    pub token: Option<LoginToken>,
}

/// Checksums of a gate's sessions in an owner's partitions. Empty partitions are omitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The gate's view.
    pub view: u64,
    /// Checksums by partition, in order.
    pub sums: Vec<(Partition, Sum)>,
}
