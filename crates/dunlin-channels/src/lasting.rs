//! Removals that keep a user out, as records of the node's revocation log.
//!
//! A record denies the user whatever the login's age, unless a claim or an attribute may have granted the
//! channel. Then a newer login decides again. `lasting/stored.rs` keeps the log in a history store.
//!
//! Invariant: a node admits a login from before its start only after it has read the log.

mod stored;

use dunlin::internal::revocations::{Revocation, Revocations, Span};
use dunlin::{Result, Session};

pub(crate) use self::stored::{InHistoryStore, KeepsNoRemovals};
use crate::name::strip_wildcard;
use crate::rejection;
use crate::removal::{Removal, Scope};
use crate::rules::{Basis, RemovalTime};
use crate::shared::{Namespace, microseconds};
use crate::token::{TokenLimits, TokenTimes};

/// What precedes the name in a record's subject. Both are stored formats.
const LITERAL: &str = "remove=";
const WILDCARD: &str = "remove-all=";

/// The open channels that a record of the log applies to.
pub(crate) enum Reach<'a> {
    Channel(&'a str),
    Prefix(&'a str),
}

impl<'a> Reach<'a> {
    /// Returns `None` unless the record is a removal.
    pub(crate) fn of(record: &'a Revocation) -> Option<Self> {
        match record.subject.strip_prefix(WILDCARD) {
            Some(name) => strip_wildcard(name).map(Self::Prefix),
            None => record.subject.strip_prefix(LITERAL).map(Self::Channel),
        }
    }
}

fn subject(channel: &str, scope: Scope) -> String {
    match scope {
        Scope::Literal => [LITERAL, channel].concat(),
        Scope::Wildcard => [WILDCARD, channel].concat(),
    }
}

impl Namespace {
    /// Returns the record for a removal that happens now. `None` if the namespace's removals don't last.
    pub(crate) fn record_of(&self, log: &Revocations, removal: &Removal, scope: Scope) -> Option<Revocation> {
        // If the issuer's clock is ahead, its most recent tokens would seem newer than the removal.
        let from_us = self.issuer_clock.estimate_us(self.shared.now_us());
        let end_us = match self.rules.removal_time()? {
            RemovalTime::OfTokens => log.tokens_expire_us(from_us),
            RemovalTime::Fixed(time) => from_us.saturating_add(microseconds(time)),
        };
        let span = Span { from_us, until_us: end_us.saturating_add(microseconds(self.rules.leeway)) };
        Some(Revocation { subject: subject(&removal.channel, scope), uid: removal.uid.clone(), span })
    }

    /// Returns the times of the session's login, if a newer login can lift a removal from this channel.
    pub(crate) fn deciding_login(&self, session: &Session, channel: &str) -> Option<TokenTimes> {
        let token = TokenTimes::of(session);
        match &self.rules.patterns {
            Some(patterns) if patterns.grants_by_value(session, channel) => {
                Some(token.or_login_time(session, patterns))
            }
            // The check may read a token's claims. Without a token, a mere reconnect would undo the removal.
            None if self.rules.basis == Basis::Application => Some(token),
            _ => None,
        }
    }

    /// Fails if the user was removed, or may have been. `login` is from [`Self::deciding_login`].
    pub(crate) fn check_removals(
        &self,
        log: &Revocations,
        session: &Session,
        channel: &str,
        login: Option<TokenTimes>,
    ) -> Result<()> {
        let Some(time) = self.rules.removal_time() else { return Ok(()) };
        if login.is_some() {
            let token = TokenTimes::of(session);
            self.check_token(token, TokenLimits::of(time, self.rules.leeway, token, self.now()), channel)?;
        }

        // Releases before 0.2 kept a cluster's removals in its database, but only with `removal_lasts`.
        let is_loaded = if time == RemovalTime::OfTokens { log.is_loaded() } else { log.has_loaded_all() };
        let is_older = login.is_none_or(|login| login.predates(self.shared.started_us()));
        if !is_loaded && is_older && session.uid().is_some() {
            return Err(rejection::no_store("the node has not read the stored removals yet"));
        }
        if self.is_removed(log, session, channel, login) { Err(rejection::removed()) } else { Ok(()) }
    }

    pub(crate) fn is_removed(
        &self,
        log: &Revocations,
        session: &Session,
        channel: &str,
        login: Option<TokenTimes>,
    ) -> bool {
        let Some(uid) = session.uid() else { return false };
        if self.rules.removal_time().is_none() {
            return false;
        }
        let applies = |span: Span| {
            span.until_us > self.shared.now_us() && login.is_none_or(|login| login.predates(span.from_us))
        };
        let has = |name: &str, scope| log.find(&subject(name, scope), &uid).is_some_and(applies);

        has(channel, Scope::Literal)
            || Removal::new(channel, &uid).covering().any(|wider| has(&wider.channel, Scope::Wildcard))
    }
}
