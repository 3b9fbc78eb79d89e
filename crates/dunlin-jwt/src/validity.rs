//! Checks the registered claims of RFC 7519 that say when and where a token is valid. It reads no clock.
//!
//! jsonwebtoken checks them only together with the signature, for which `signature.rs` doesn't use it.

use serde_json::{Map, Value};

use crate::refused::Refused;

pub(crate) struct Validity {
    /// If there are none, any issuer is accepted.
    pub(crate) issuers: Vec<String>,
    /// If there are none, a token must name no audience (RFC 7519, 4.1.3).
    pub(crate) audiences: Vec<String>,
    pub(crate) leeway_secs: u64,
}

impl Validity {
    /// `now_secs` is in Unix time.
    pub(crate) fn check(&self, claims: &Map<String, Value>, now_secs: u64) -> Result<(), Refused> {
        if claims.get("sub").is_some_and(|subject| subject.is_object() || subject.is_array()) {
            return Err(Refused::Invalid);
        }

        let lacks = |claim: &str| Refused::Claim { claim: claim.to_owned() };
        let expires_at = claims.get("exp").and_then(seconds).ok_or_else(|| lacks("exp"))?;
        let issuers = claims.get("iss").and_then(names);
        let audiences = claims.get("aud").and_then(names);
        if issuers.is_none() && !self.issuers.is_empty() {
            return Err(lacks("iss"));
        }
        if audiences.is_none() && !self.audiences.is_empty() {
            return Err(lacks("aud"));
        }

        let valid_from = claims.get("nbf").map_or(Some(0), seconds).ok_or(Refused::Invalid)?;
        if expires_at < now_secs.saturating_sub(self.leeway_secs) {
            return Err(Refused::Expired);
        }
        if valid_from > now_secs.saturating_add(self.leeway_secs) {
            return Err(Refused::TooEarly);
        }

        if !self.issuers.is_empty() && !issuers.is_some_and(|named| has_any(&named, &self.issuers)) {
            return Err(Refused::Issuer);
        }
        match audiences {
            Some(named) if has_any(&named, &self.audiences) => Ok(()),
            Some(_) => Err(Refused::Audience),
            None if claims.get("aud").is_none_or(Value::is_null) => Ok(()),
            None => Err(Refused::Invalid),
        }
    }
}

/// Reads a time, which may have a fraction.
fn seconds(claim: &Value) -> Option<u64> {
    let rounded = claim.as_f64().filter(|secs| (0.0..u64::MAX as f64).contains(secs));
    claim.as_u64().or_else(|| rounded.map(|secs| secs.round() as u64))
}

/// Reads a string or a list of strings.
fn names(claim: &Value) -> Option<Vec<&str>> {
    match claim {
        Value::String(name) => Some(vec![name.as_str()]),
        Value::Array(names) => names.iter().map(Value::as_str).collect(),
        _ => None,
    }
}

fn has_any(named: &[&str], accepted: &[String]) -> bool {
    accepted.iter().any(|name| named.contains(&name.as_str()))
}
