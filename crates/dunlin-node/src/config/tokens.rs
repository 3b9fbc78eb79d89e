//! `[clients.jwt]`: validation of clients by tokens, with the feature `jwt`.

use dunlin::App;

use super::check::Problem;
use super::sections::JwtSection;

/// Returns what cannot work in the section.
#[cfg(not(feature = "jwt"))]
pub(super) fn problem(_: &JwtSection) -> Option<Problem> {
    Some(Problem::error("clients.jwt", "needs a program built with `--features jwt`"))
}

/// Fails, so that no node starts without the configured validation.
#[cfg(not(feature = "jwt"))]
pub(super) fn apply(_: App, _: &JwtSection) -> anyhow::Result<App> {
    anyhow::bail!("`clients.jwt` needs a program built with `--features jwt`")
}

#[cfg(feature = "jwt")]
pub(super) use with_feature::{apply, problem};

#[cfg(feature = "jwt")]
mod with_feature {
    use anyhow::Context as _;
    use dunlin_jwt::{Algorithm, JwtAuth};

    use super::{App, JwtSection, Problem};

    /// Returns what cannot work in the section.
    pub(in super::super) fn problem(section: &JwtSection) -> Option<Problem> {
        let error = auth(section).err()?;
        Some(Problem::error("clients.jwt", format!("{error:#}")))
    }

    /// Adds the validation of tokens, before the program's own validator.
    pub(in super::super) fn apply(app: App, section: &JwtSection) -> anyhow::Result<App> {
        Ok(app.validate_first(auth(section)?.validator()))
    }

    fn auth(section: &JwtSection) -> anyhow::Result<JwtAuth> {
        let mut builder = JwtAuth::builder(&section.keys);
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
        if section.ends_sessions {
            builder = builder.ends_sessions();
        }
        builder.build().context("cannot use the keys for tokens")
    }
}
