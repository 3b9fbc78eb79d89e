//! Derives the outcome of a failed request from its gRPC status: whether it was executed, and which error the
//! caller gets.
//!
//! An etcd error consists of a code and a message. Several errors share a code, and codes vary between
//! versions: etcd 3.6 returns `FailedPrecondition` where 3.5 returns `Unavailable`. etcd's own clients match
//! on the messages, which makes them part of its protocol. This file holds all the messages, taken from
//! versions 3.4 to 3.6, and no other file matches on them.

use std::error::Error as _;

use dunlin_registry::RegistryError;
use dunlin_registry::store::StoreError;
use tonic::{Code, ConnectError, Status};

use crate::limits::REQUEST_LEN_MAX;

// The member did nothing. The request can be retried on another member, or later on this one.
const NO_LEADER: &str = "etcdserver: no leader";
/// The member is a learner, which serves only stale reads.
const LEARNER: &str = "etcdserver: rpc not supported for learner";
/// The member has just started and does not know the version of its cluster yet.
const NOT_CAPABLE: &str = "etcdserver: not capable";
/// The Raft core rejected the proposal, for example during a leadership transfer.
const PROPOSAL_DROPPED: &str = "raft proposal dropped";
const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

// The token is missing or expired: the client has to log in again.
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const OLD_TOKEN: &str = "etcdserver: revision of auth store is old";
const NO_USER: &str = "etcdserver: user name is empty";

// Authentication errors.
const NO_USERS: &str = "etcdserver: authentication is not enabled";
const DENIED: &str = "etcdserver: permission denied";
/// Prefix for errors without their own code, such as supplying a password for a passwordless user.
const OF_USERS: &str = "auth: ";

// Store errors.
const TOO_LARGE: &str = "etcdserver: request is too large";
const TOO_MANY_OPERATIONS: &str = "etcdserver: too many operations in txn request";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const LEASE_UNKNOWN: &str = "etcdserver: requested lease not found";
const LEASE_EXISTS: &str = "etcdserver: lease already exists";
const LEASE_TOO_LONG: &str = "etcdserver: too large lease TTL";
/// The members' stores have diverged. They reject all requests until an operator intervenes.
const CORRUPT: &str = "etcdserver: corrupt cluster";

/// Separates the code from the message when a server sends an error as a string:
/// `rpc error: code = Unauthenticated desc = etcdserver: …`.
const DESCRIPTION: &str = " desc = ";

/// The outcome of a failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It was not executed, and can be retried on another member or later on this one.
    NotDone(RegistryError),
    /// It was not executed, because the client must log in again. Contains the error to return if the client
    /// has no credentials.
    Unauthenticated(RegistryError),
    /// It may have been executed.
    Unknown,
    /// It was rejected, and every other member would reject it too.
    Rejected(RegistryError),
}

/// Request details to include in errors.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RequestSummary {
    /// ID of its lease.
    pub(crate) lease: u64,
    /// Number of operations in its longer branch.
    pub(crate) operations: usize,
    /// Its length in bytes.
    pub(crate) len: usize,
}

/// Derives the outcome from a status.
pub(crate) fn outcome(status: &Status, summary: RequestSummary) -> Outcome {
    match (status.code(), status.message()) {
        (_, NO_LEADER | LEARNER | NOT_CAPABLE | PROPOSAL_DROPPED) => {
            Outcome::NotDone(RegistryError::NoLeader)
        }
        (_, TOO_MANY_REQUESTS) => Outcome::NotDone(RegistryError::Overloaded),
        (_, reason @ (INVALID_TOKEN | OLD_TOKEN | NO_USER)) => Outcome::Unauthenticated(rejection(reason)),
        (_, reason @ (CORRUPT | LEASE_TOO_LONG)) => Outcome::Rejected(rejection(reason)),
        (Code::Unknown, reason) if reason.starts_with(OF_USERS) => Outcome::Rejected(rejection(reason)),
        (code, sentence) => match by_store(code, sentence, summary) {
            Some(error) => Outcome::Rejected(error),
            None if is_never_sent(status) => Outcome::NotDone(RegistryError::NoLeader),
            None => by_code(code, sentence),
        },
    }
}

/// Converts a watch's cancellation reason to a status. A member that is shutting down gives no reason.
pub(crate) fn ended_watch(cancel_reason: &str) -> Status {
    if cancel_reason.is_empty() {
        return Status::unavailable("the etcd member canceled the watch");
    }
    let sentence = cancel_reason.split_once(DESCRIPTION).map_or(cancel_reason, |(_, sentence)| sentence);
    Status::failed_precondition(sentence)
}

/// Whether the cluster has no users, so that a login is neither possible nor needed.
pub(crate) fn is_without_users(status: &Status) -> bool {
    status.message() == NO_USERS
}

/// Whether the user lacks a permission. Members before 3.5.5 return the same error for a watch with an
/// expired token.
pub(crate) fn is_denied(error: &RegistryError) -> bool {
    matches!(error, RegistryError::Refused { reason } if reason == DENIED)
}

fn rejection(reason: &str) -> RegistryError {
    RegistryError::Refused { reason: reason.to_owned() }
}

/// Maps the store errors that have an equivalent in dunlin's registry.
fn by_store(code: Code, sentence: &str, summary: RequestSummary) -> Option<RegistryError> {
    let RequestSummary { lease, operations, len } = summary;
    let error = match (code, sentence) {
        (_, LEASE_UNKNOWN) => StoreError::LeaseUnknown { lease },
        (_, LEASE_EXISTS) => StoreError::LeaseExists { lease },
        (_, TOO_MANY_OPERATIONS) => StoreError::TxnTooLong { operations },
        // etcd does not report the sizes.
        (_, NO_SPACE) => StoreError::Full { len: 0, len_max: 0 },
        // The message for gRPC's own limit varies between versions.
        (_, TOO_LARGE) | (Code::ResourceExhausted, _) => {
            return Some(RegistryError::TooLarge { len, len_max: REQUEST_LEN_MAX });
        }
        // The member executed the request, but the response was too large.
        (Code::OutOfRange, _) => return Some(RegistryError::NoAnswer),
        _ => return None,
    };
    Some(error.into())
}

/// Derives the outcome from the code alone.
fn by_code(code: Code, reason: &str) -> Outcome {
    match code {
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::Unimplemented
        | Code::Unauthenticated => Outcome::Rejected(rejection(reason)),
        Code::Unavailable
        | Code::DeadlineExceeded
        | Code::Cancelled
        | Code::Unknown
        | Code::Aborted
        | Code::Internal
        | Code::DataLoss
        | Code::ResourceExhausted
        | Code::OutOfRange
        | Code::Ok => Outcome::Unknown,
    }
}

/// Whether the request was never sent because there was no connection.
fn is_never_sent(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_certainly_was_not_executed_may_be_repeated() {
        let outcome = |code, text: &str| outcome(&Status::new(code, text), RequestSummary::default());
        assert_eq!(outcome(Code::Unavailable, NO_LEADER), Outcome::NotDone(RegistryError::NoLeader));
        assert_eq!(
            outcome(Code::ResourceExhausted, TOO_MANY_REQUESTS),
            Outcome::NotDone(RegistryError::Overloaded)
        );
        for text in [
            "etcdserver: request timed out",
            "etcdserver: request timed out, possibly due to previous leader failure",
            "etcdserver: leader changed",
            "etcdserver: server stopped",
            "transport is closing",
        ] {
            assert_eq!(outcome(Code::Unavailable, text), Outcome::Unknown, "{text}");
        }
        assert_eq!(outcome(Code::Unknown, "h2 protocol error"), Outcome::Unknown);
        assert_eq!(outcome(Code::Cancelled, "operation was canceled"), Outcome::Unknown);
        let rejected = ConnectError("connection refused".into());
        assert_eq!(
            super::outcome(&Status::from_error(Box::new(rejected)), RequestSummary::default()),
            Outcome::NotDone(RegistryError::NoLeader)
        );
    }

    #[test]
    fn errors_contain_the_properties_of_the_request() {
        let summary = RequestSummary { lease: 7, operations: 129, len: 2_000_000 };
        let rejected = |code, text: &str| match outcome(&Status::new(code, text), summary) {
            Outcome::Rejected(error) => error,
            other => panic!("{other:?}"),
        };
        assert_eq!(rejected(Code::NotFound, LEASE_UNKNOWN), StoreError::LeaseUnknown { lease: 7 }.into());
        assert_eq!(
            rejected(Code::FailedPrecondition, LEASE_EXISTS),
            StoreError::LeaseExists { lease: 7 }.into()
        );
        let too_large = RegistryError::TooLarge { len: 2_000_000, len_max: REQUEST_LEN_MAX };
        assert_eq!(rejected(Code::InvalidArgument, TOO_LARGE), too_large);
        let grpc = "grpc: received message larger than max (2000013 vs. 1572864)";
        assert_eq!(rejected(Code::ResourceExhausted, grpc), too_large);
        for (code, reason) in [
            (Code::InvalidArgument, "etcdserver: duplicate key given in txn request"),
            (Code::OutOfRange, LEASE_TOO_LONG),
            (Code::DataLoss, CORRUPT),
            (Code::Unknown, "auth: authentication failed, password was given for no password user"),
        ] {
            assert_eq!(rejected(code, reason), RegistryError::Refused { reason: reason.to_owned() });
        }
    }

    #[test]
    fn a_member_that_cannot_serve_is_not_a_rejection_with_any_code() {
        for sentence in [NO_LEADER, LEARNER, NOT_CAPABLE, PROPOSAL_DROPPED] {
            for code in [Code::Unavailable, Code::FailedPrecondition, Code::Unknown] {
                let outcome = outcome(&Status::new(code, sentence), RequestSummary::default());
                assert_eq!(outcome, Outcome::NotDone(RegistryError::NoLeader), "{code:?}: {sentence}");
            }
        }
    }

    #[test]
    fn the_reason_of_an_ended_watch_is_parsed_with_and_without_its_code() {
        let outcome_of_watch = |reason: &str| outcome(&ended_watch(reason), RequestSummary::default());
        for sentence in [INVALID_TOKEN, OLD_TOKEN, NO_USER] {
            let text = format!("rpc error: code = Unauthenticated desc = {sentence}");
            for reason in [sentence, &text] {
                assert_eq!(
                    outcome_of_watch(reason),
                    Outcome::Unauthenticated(rejection(sentence)),
                    "{reason}"
                );
            }
        }
        let denied =
            outcome_of_watch("rpc error: code = PermissionDenied desc = etcdserver: permission denied");
        assert!(matches!(&denied, Outcome::Rejected(error) if is_denied(error)), "{denied:?}");
        assert_eq!(outcome_of_watch(""), Outcome::Unknown);
        assert_eq!(outcome_of_watch(NO_LEADER), Outcome::NotDone(RegistryError::NoLeader));
    }
}
