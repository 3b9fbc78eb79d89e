//! `[webhooks.NAME]`: web applications that receive events, with the `http-services` feature.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::lists::list;
use super::secrets::{Secret, unless_empty};
use super::sections::TlsSection;
use super::units::Time;

/// A web app that receives events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WebhookSection {
    /// Exact URL that receives the events.
    pub url: String,
    /// File of request-signing secrets, one per line. Reloaded when it changes.
    #[serde(default)]
    pub secret_file: PathBuf,
    /// Inline signing secrets, separated by commas. Overrides `secret_file`. One of the two is required.
    #[serde(default, deserialize_with = "unless_empty")]
    pub secret: Option<Secret>,
    /// Unix socket to connect to instead of the URL's host.
    #[serde(default)]
    pub unix_socket: Option<PathBuf>,
    /// Headers to add to every request, such as `host` or `x-forwarded-proto`. Put secrets in
    /// `fixed_header_files`.
    #[serde(default)]
    pub fixed_headers: BTreeMap<String, String>,
    /// Like `fixed_headers`, but each value is read from a file. Reloaded when the files change.
    #[serde(default)]
    pub fixed_header_files: BTreeMap<String, PathBuf>,
    /// Events to send, such as `session.closed`. Default: all.
    #[serde(default, deserialize_with = "list")]
    pub events: Vec<String>,
    /// CA certificate for verifying your web app. Not needed for a public CA.
    #[serde(default)]
    pub authority: Option<PathBuf>,
    /// Client certificate and key that the node presents to your web app, as PEM files.
    #[serde(default)]
    pub tls: Option<TlsSection>,
    /// Timeout for each delivery attempt.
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
    use dunlin_api::{Webhook, Webhooks as _};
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

    /// Validates these sections.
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
