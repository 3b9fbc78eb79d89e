//! `[clients.jwt]`: token-based client authentication. Requires the `jwt` feature.

use std::collections::BTreeMap;
use std::path::PathBuf;

use dunlin_api::values::{Secret, Time, list, unless_empty};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::lists::lists_by_name;

/// Client authentication with JSON Web Tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct JwtSection {
    /// Keys for verifying tokens: the `https://` URL of a key set (JWKS); a file with a key set, PEM public
    /// keys or a shared secret; or a directory of PEM files named after their `kid`. Changes are picked up
    /// automatically.
    #[serde(default)]
    pub(crate) keys: PathBuf,
    /// Inline shared secret for `HS256` tokens. Overrides `clients.jwt.keys`. One of the two is required.
    #[serde(default, deserialize_with = "unless_empty")]
    pub(crate) secret: Option<Secret>,
    /// CA certificate for verifying the key set's URL. Not needed for a public CA.
    #[serde(default)]
    pub(crate) authority: Option<PathBuf>,
    /// Allow an `http://` key set URL on another machine. An attacker who can modify that traffic can log in
    /// as any user.
    #[serde(default)]
    pub(crate) allow_plain_http: bool,
    /// Accepted signature algorithms. Default: `RS256`, `ES256` and `EdDSA`.
    #[serde(default, deserialize_with = "list")]
    pub(crate) algorithms: Vec<String>,
    /// Accepted issuers (`iss`). Required if `keys` is a URL.
    #[serde(default, deserialize_with = "list")]
    pub(crate) issuers: Vec<String>,
    /// Accepted audiences (`aud`). By default, only tokens without an audience are accepted.
    #[serde(default, deserialize_with = "list")]
    pub(crate) audiences: Vec<String>,
    /// Required claims, each with an accepted value or a list of values, such as
    /// `{ client_id = "web", email_verified = true }`.
    #[serde(default, deserialize_with = "lists_by_name")]
    pub(crate) claims: BTreeMap<String, Vec<String>>,
    /// Path to the token in the handshake's `user` object, such as `auth.token`. Default: `token`.
    #[serde(default)]
    pub(crate) token_at: Option<String>,
    /// Claim that contains the user ID. Default: `sub`.
    #[serde(default)]
    pub(crate) uid_claim: Option<String>,
    /// Close a session when its token expires, unless the client renews its login in time. Turn this off for
    /// clients that can't renew, such as nano's.
    #[serde(default = "yes")]
    pub(crate) ends_sessions: bool,
    /// Allowed clock skew between the issuer and the node. Default: 10s.
    #[serde(default)]
    pub(crate) leeway: Option<Time>,
}

const fn yes() -> bool {
    true
}

#[cfg(feature = "jwt")]
pub(super) use with_feature::{apply, problem};

#[cfg(feature = "jwt")]
mod with_feature {
    use anyhow::Context as _;
    use dunlin::App;
    use dunlin_jwt::{Algorithm, Builder, JwtAuth};

    use super::JwtSection;
    use crate::config::check::Problem;

    const UNUSABLE_KEYS: &str = "cannot load the JWT keys";

    /// Validates the section.
    pub(in crate::config) fn problem(section: &JwtSection) -> Option<Problem> {
        let error = builder(section).and_then(|builder| builder.check().context(UNUSABLE_KEYS)).err()?;
        Some(Problem::error("clients.jwt", format!("{error:#}")))
    }

    /// Adds token validation ahead of the program's own validator.
    pub(in crate::config) fn apply(app: App, section: &JwtSection) -> anyhow::Result<App> {
        Ok(app.validate_first(builder(section)?.build().context(UNUSABLE_KEYS)?.validator()))
    }

    pub(in crate::config) fn builder(section: &JwtSection) -> anyhow::Result<Builder> {
        let mut builder = match &section.secret {
            Some(secret) => JwtAuth::with_secret(secret.expose()),
            None if section.keys.as_os_str().is_empty() => anyhow::bail!("needs `keys` or `secret`"),
            None => JwtAuth::builder(&section.keys),
        };
        if let Some(authority) = &section.authority {
            builder = builder.authority(authority);
        }
        if section.allow_plain_http {
            builder = builder.allow_plain_http();
        }

        for (claim, values) in &section.claims {
            anyhow::ensure!(
                !values.is_empty(),
                "the claim `{claim}` has no accepted value, so all tokens would be rejected"
            );
            builder = builder.claim(claim, values);
        }
        if !section.algorithms.is_empty() {
            let named = section.algorithms.iter().map(|name| name.parse());
            builder = builder.algorithms(named.collect::<Result<Vec<Algorithm>, _>>()?);
        }
        for issuer in &section.issuers {
            builder = builder.issuer(issuer);
        }
        for audience in &section.audiences {
            builder = builder.audience(audience);
        }

        if let Some(place) = &section.token_at {
            builder = builder.token_at(place);
        }
        if let Some(claim) = &section.uid_claim {
            builder = builder.uid_claim(claim);
        }
        if let Some(leeway) = section.leeway {
            builder = builder.leeway(leeway.0);
        }
        Ok(if section.ends_sessions { builder } else { builder.keeps_sessions() })
    }
}

#[cfg(test)]
#[cfg(feature = "jwt")]
mod tests;
