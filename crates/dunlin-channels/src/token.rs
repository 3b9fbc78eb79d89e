//! A login token's timestamps, and whether a removal could deny the token. This module reads no clock.
//!
//! A removal denies the tokens that were issued before it, and then expires. That revokes
//! access only if a token's `iat` is truthful, and the token expires first.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dunlin::Session;
use dunlin::internal::revocations::{KEEP_TIME, TOKEN_LIFETIME_MAX};

use crate::limits::ISSUER_LEAD_DECAY;
use crate::patterns::{Patterns, claim};
use crate::rules::RemovalTime;

/// The `iat` and `exp` claims, in Unix time. A login without a token, such as a cookie, has neither.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TokenTimes {
    pub(crate) issued: Option<Duration>,
    expires: Option<Duration>,
}

/// Why a removal couldn't deny a token.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Irrevocable {
    #[error(
        "a removal could not deny this token: its `iat` is {ahead_s} s in the future; \
         use Unix time in seconds (UTC), and check the issuer's clock"
    )]
    FutureIat { ahead_s: u64 },
    #[error(
        "a removal could not deny this token: its lifetime of {lifetime_s} s exceeds that of a removal; \
         raise `removal_lasts`, or issue shorter-lived tokens"
    )]
    LongLifetime { lifetime_s: u64 },
    #[error(
        "a removal could not deny this token: its age of {age_s} s exceeds the lifetime of a removal; \
         renew the login"
    )]
    TooOld { age_s: u64 },
}

/// What a namespace's removals can cover.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TokenLimits {
    removal_lasts: Duration,
    leeway: Duration,
}

impl TokenLimits {
    pub(crate) fn of(time: RemovalTime, leeway: Duration, token: TokenTimes, now: Duration) -> Self {
        let removal_lasts = match time {
            RemovalTime::Fixed(time) => time,
            // The token's gate has extended the time for which the log keeps its records.
            RemovalTime::OfTokens => token.lifetime(now).clamp(KEEP_TIME, TOKEN_LIFETIME_MAX),
        };
        Self { removal_lasts, leeway }
    }

    /// How long after its `iat` a token may be used.
    const fn age_max(self) -> Duration {
        self.removal_lasts.saturating_add(self.leeway)
    }
}

impl TokenTimes {
    pub(crate) fn of(session: &Session) -> Self {
        let time = |name| Duration::try_from_secs_f64(claim(session, name)?.as_f64()?).ok();
        Self { issued: time("iat"), expires: time("exp") }
    }

    /// Dates a login without a token by the time at which the application approved it. A token without `iat`
    /// stays undated, because its holder can present it again.
    pub(crate) fn or_login_time(self, session: &Session, patterns: &Patterns) -> Self {
        if self.issued.is_some() || self.expires.is_some() {
            return self;
        }

        Self { issued: session.approved_at(&|name| patterns.reads_attribute(name)), ..self }
    }

    /// Whether the token may have been issued at or before this time.
    pub(crate) fn predates(self, time_us: u64) -> bool {
        self.issued.is_none_or(|issued| issued <= Duration::from_micros(time_us))
    }

    /// Without `iat`, only the remaining lifetime is known.
    fn lifetime(self, now: Duration) -> Duration {
        self.expires.unwrap_or_default().saturating_sub(self.issued.unwrap_or(now))
    }

    pub(crate) fn check_revocable(self, now: Duration, limits: TokenLimits) -> Result<(), Irrevocable> {
        let issued = self.issued.unwrap_or(now);

        let ahead = issued.saturating_sub(now);
        if ahead > limits.leeway {
            return Err(Irrevocable::FutureIat { ahead_s: ahead.as_secs() });
        }

        let lifetime = self.lifetime(now);
        if lifetime > limits.age_max() {
            return Err(Irrevocable::LongLifetime { lifetime_s: lifetime.as_secs() });
        }

        // A session can outlive its token, and a custom validator may not require `exp`.
        let age = now.saturating_sub(issued);
        if age > limits.age_max() {
            return Err(Irrevocable::TooOld { age_s: age.as_secs() });
        }
        Ok(())
    }
}

/// Estimates the time on the token issuer's clock, which may be ahead of this node's.
///
/// Each `iat` is a lower bound for that clock. The estimate continues from the highest bound, slightly slower
/// than real time, so that it forgets a lead that has been corrected.
#[derive(Debug, Default)]
pub(crate) struct IssuerClock {
    /// The largest difference between an `iat` and the [`slowed`] time at which it was seen.
    offset_us: AtomicU64,
}

impl IssuerClock {
    pub(crate) fn observe(&self, issued_us: u64, now_us: u64) {
        self.offset_us.fetch_max(issued_us.saturating_sub(slowed(now_us)), Ordering::Relaxed);
    }

    /// The result is never before `now_us`, or before an observed `iat`.
    pub(crate) fn estimate_us(&self, now_us: u64) -> u64 {
        let offset_us = self.offset_us.load(Ordering::Relaxed);
        slowed(now_us).saturating_add(offset_us).max(now_us)
    }
}

const fn slowed(time_us: u64) -> u64 {
    time_us - time_us / ISSUER_LEAD_DECAY
}
