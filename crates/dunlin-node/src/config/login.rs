//! `[clients.login]`: a web application that admits clients, with the `http-services` feature.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::endpoint::http_timeout;
use super::lists::list;
use super::secrets::{Secret, unless_empty};
use super::sections::TlsSection;
use super::units::Time;

/// Logins that your web app accepts or rejects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LoginSection {
    /// Exact URL to call when a client logs in, renews its login, or has to prove it again.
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
    /// CA certificate for verifying your web app. Not needed for a public CA.
    #[serde(default)]
    pub authority: Option<PathBuf>,
    /// Client certificate and key that the node presents to your web app, as PEM files.
    #[serde(default)]
    pub tls: Option<TlsSection>,
    /// Response timeout.
    #[serde(default = "http_timeout")]
    pub timeout: Time,
    /// Headers to forward from the client's WebSocket upgrade request, such as `cookie`. `cookie:NAME`
    /// forwards a single cookie.
    #[serde(default, deserialize_with = "list")]
    pub headers: Vec<String>,
}

#[cfg(feature = "http-services")]
pub(super) use with_feature::{apply, problems};

#[cfg(feature = "http-services")]
mod with_feature {
    use anyhow::Context as _;
    use dunlin::App;
    use dunlin_api::{HttpService, HttpServices as _};
    use dunlin_files::chain;

    use super::LoginSection;
    use crate::config::check::Problem;
    use crate::config::endpoint::endpoint;
    use crate::config::sections::Config;

    impl LoginSection {
        pub(in crate::config) fn service(&self) -> HttpService {
            endpoint!(self).login_headers(&self.headers)
        }
    }

    /// Reports settings in this section that are invalid.
    pub(in crate::config) fn problems(config: &Config) -> Vec<Problem> {
        let mut problems = Vec::new();
        let Some(login) = &config.clients.login else { return problems };
        if let Err(error) = login.service().check() {
            problems.push(Problem::error("clients.login", chain(&error)));
        }
        problems
    }

    /// Adds the login to an application.
    pub(in crate::config) fn apply(app: App, config: &Config) -> anyhow::Result<App> {
        let Some(login) = &config.clients.login else { return Ok(app) };
        app.http_login(login.service()).context("cannot set up the clients.login endpoint")
    }
}
