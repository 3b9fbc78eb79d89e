//! Decides whether a client may continue its session. It reads no clock, and knows nothing of connections.
//!
//! The rule: a session continues only while its client can prove that it is the same user. It proves that on
//! every connection, and whenever the application asks. `handle/identity.rs` applies these decisions, and
//! `docs/design/019-who-is-the-user.md` explains them.
//!
//! Invariant: only a validation that began after a recheck, on a new connection, satisfies that recheck.

mod rechecks;
#[cfg(test)]
mod tests;

use dunlin_wire::HandshakeRequest;
use ring::digest::{SHA256, digest};

pub(crate) use self::rechecks::Rechecks;
use super::SessionId;
use crate::context::UpgradeHeaders;

/// How far the nodes' clocks may differ. A recheck that arrives late spares logins that are this much newer.
const CLOCK_SKEW_MS_MAX: u64 = 60_000;

/// Identifies a recheck: its time in Unix milliseconds, but always greater than the user's previous stamp.
pub(crate) type Stamp = u64;

/// A hash of a client's credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Fingerprint(pub(super) [u8; 32]);

impl Fingerprint {
    /// Gates of different releases compare these hashes, so a change costs every client a validation.
    pub(crate) fn of(salt: SessionId, request: &HandshakeRequest, headers: Option<&UpgradeHeaders>) -> Self {
        let headers: Vec<_> = headers.into_iter().flat_map(UpgradeHeaders::iter).collect();
        let text = serde_json::to_vec(&(salt.get(), &request.user, headers)).expect("JSON can be serialized");
        Self(digest(&SHA256, &text).as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

/// A session's user, and what logged them in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Holder<'a> {
    Guest,
    /// A guest whose client may have missed the logout, and the previous user's last pushes.
    LoggedOut,
    ByValidator(&'a str),
    ByHandler(&'a str),
}

impl<'a> Holder<'a> {
    pub(crate) const fn of(user: Option<&'a str>, is_by_validator: bool) -> Self {
        match user {
            None => Self::Guest,
            Some(user) if is_by_validator => Self::ByValidator(user),
            Some(user) => Self::ByHandler(user),
        }
    }

    pub(crate) const fn after_logout(self, follows_logout: bool) -> Self {
        if follows_logout && matches!(self, Self::Guest) { Self::LoggedOut } else { self }
    }

    /// Whether a client that the validators admitted as `user` keeps the session.
    pub(crate) fn continues_as(self, user: Option<&str>) -> bool {
        match self {
            Self::Guest => true,
            Self::LoggedOut => user.is_none(),
            Self::ByValidator(own) => user == Some(own),
            // The handshake has no credential for this login, so it can only contradict it.
            Self::ByHandler(own) => user.is_none_or(|user| user == own),
        }
    }
}

/// The gate's settings.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Policy {
    pub(crate) trusts_reloads: bool,
}

/// A client that presents a valid resume token.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claimant {
    pub(crate) fingerprint: Fingerprint,
    /// The token comes from storage, where another user may have left it.
    pub(crate) is_other_page: bool,
    /// The client has `user/2`, so it doesn't expect a handler's login to survive a reload.
    pub(crate) takes_identity: bool,
}

/// What a claimant has to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Resume,
    Validate,
    StartOver,
}

/// The beginning of a validation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Attempt {
    pub(crate) began_ms: u64,
    /// [`Rechecks::count`] at that time.
    pub(crate) rechecks_known: u64,
    pub(crate) fingerprint: Option<Fingerprint>,
    /// The login is renewed on its old connection, whose headers may predate any recheck.
    pub(crate) is_renewal: bool,
}

/// Why a login that the validators admitted doesn't count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unproven {
    /// The token was issued before this recheck.
    StaleToken(Stamp),
    /// The validators may have decided before the latest recheck.
    Overtaken,
}

/// What a session's client has proved. It moves with the session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Proof {
    /// The credentials that the validators last accepted.
    pub(super) fingerprint: Option<Fingerprint>,
    /// The login satisfies the rechecks up to this one.
    pub(super) covers: Stamp,
    /// The user's latest recheck that any of the session's gates knew.
    pub(super) asked: Stamp,
}

impl Proof {
    /// Whether the application has asked for a proof that the client hasn't given.
    pub(crate) const fn is_due(self) -> bool {
        self.asked > self.covers
    }

    /// Rechecks may arrive late, repeatedly, and in any order.
    pub(crate) fn handle_recheck(&mut self, stamp: Stamp) {
        self.asked = self.asked.max(stamp);
    }

    /// Starts over for a user who logs in now. `latest` is that user's latest recheck.
    pub(crate) fn handle_login(&mut self, now_ms: u64, latest: Stamp) {
        self.covers = latest.max(now_ms.saturating_sub(CLOCK_SKEW_MS_MAX));
        self.asked = latest;
    }

    pub(crate) fn handle_logout(&mut self) {
        self.covers = 0;
        self.asked = 0;
    }

    pub(crate) fn step(self, holder: Holder<'_>, claimant: Claimant, policy: Policy) -> Step {
        // The application may have ended its own session between two pages, and left the cookie in place.
        let is_untrusted = claimant.is_other_page && !policy.trusts_reloads;
        let has_changed = self.fingerprint != Some(claimant.fingerprint);

        let is_by_handler = matches!(holder, Holder::ByHandler(_));
        let is_unprovable = is_by_handler && (self.is_due() || (is_untrusted && claimant.takes_identity));
        if is_unprovable || (holder == Holder::LoggedOut && claimant.is_other_page) {
            Step::StartOver
        } else if self.is_due() || is_untrusted || has_changed {
            Step::Validate
        } else {
            Step::Resume
        }
    }

    /// Returns the proof for a validation that has admitted `user`, with a token from `issued_ms` if that is
    /// known. `self` is that user's proof when the attempt began.
    pub(crate) fn after(
        self,
        attempt: Attempt,
        user: &str,
        issued_ms: Option<u64>,
        rechecks: &Rechecks,
    ) -> Result<Self, Unproven> {
        let asked = self.asked.max(rechecks.latest(user));
        check_token(issued_ms, asked)?;

        let covers = if attempt.is_renewal {
            self.covers
        } else {
            let known = self.asked.max(rechecks.latest_among(user, attempt.rechecks_known));
            known.max(attempt.began_ms.saturating_sub(CLOCK_SKEW_MS_MAX))
        };

        // A recheck that this gate has yet to receive must still revoke an older token.
        let covers = issued_ms.map_or(covers, |issued_ms| covers.min(issued_ms.saturating_sub(1)));
        let proof = Self { fingerprint: attempt.fingerprint, covers, asked };
        if proof.is_due() { Err(Unproven::Overtaken) } else { Ok(proof) }
    }
}

/// Rejects a token that may have been issued before the `latest` recheck.
pub(crate) fn check_token(issued_ms: Option<u64>, latest: Stamp) -> Result<(), Unproven> {
    let is_stale = latest > 0 && issued_ms.is_some_and(|issued_ms| issued_ms <= latest);
    if is_stale { Err(Unproven::StaleToken(latest)) } else { Ok(()) }
}
