//! `[webhooks.NAME]`: web applications that receive events, with the feature `http-services`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::lists::list;
use super::secrets::{Secret, unless_empty};
use super::sections::TlsSection;
use super::units::Time;

/// A web application that receives events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WebhookSection {
    /// URL that receives the events, used as it is.
    pub url: String,
    /// File with the secrets that sign requests, one a line. Read again when it changes.
    #[serde(default)]
    pub secret_file: PathBuf,
    /// Those secrets as a value, separated by commas. Overrides `secret_file`; one of the two is required.
    #[serde(default, deserialize_with = "unless_empty")]
    pub secret: Option<Secret>,
    /// Unix socket to connect to, instead of the URL's host.
    #[serde(default)]
    pub unix_socket: Option<PathBuf>,
    /// Headers of each request, such as `host` or `x-forwarded-proto`. Secrets belong into `fixed_header_files`.
    #[serde(default)]
    pub fixed_headers: BTreeMap<String, String>,
    /// Headers of each request, with the files that have their values. Read again when they change.
    #[serde(default)]
    pub fixed_header_files: BTreeMap<String, PathBuf>,
    /// Names of the events, such as `session.closed`. All unless set.
    #[serde(default, deserialize_with = "list")]
    pub events: Vec<String>,
    /// Certificate of the authority that signed the application's certificate, unless it is a public one.
    #[serde(default)]
    pub authority: Option<PathBuf>,
    /// Certificate and key that the node shows to the application, as PEM files.
    #[serde(default)]
    pub tls: Option<TlsSection>,
    /// Time limit for an attempt.
    #[serde(default = "webhook_timeout")]
    pub timeout: Time,
}

fn webhook_timeout() -> Time {
    Time(Duration::from_secs(10))
}

#[cfg(feature = "http-services")]
pub(super) use with_feature::{apply, problems};

#[cfg(feature = "http-services")]
mod with_feature {
    use anyhow::Context as _;
    use dunlin::App;
    use dunlin_bridge::{Webhook, Webhooks as _};
    use dunlin_files::chain;

    use super::WebhookSection;
    use crate::config::check::Problem;
    use crate::config::endpoint::endpoint;
    use crate::config::sections::Config;

    impl WebhookSection {
        fn webhook(&self) -> Webhook {
            Webhook::new(endpoint!(self)).events(&self.events)
        }
    }

    /// Returns what cannot work in the sections.
    pub(in crate::config) fn problems(config: &Config) -> Vec<Problem> {
        let problem = |(name, section): (&String, &WebhookSection)| {
            let error = section.webhook().check().err()?;
            Some(Problem::error("webhooks", format!("{name}: {}", chain(&error))))
        };
        config.webhooks.iter().filter_map(problem).collect()
    }

    /// Adds the webhooks to an application.
    pub(in crate::config) fn apply(app: App, config: &Config) -> anyhow::Result<App> {
        if config.webhooks.is_empty() {
            return Ok(app);
        }
        let webhooks = config.webhooks.iter().map(|(name, section)| (name.clone(), section.webhook()));
        app.webhooks(&config.name(), webhooks).context("cannot set up the webhooks")
    }
}
