//! `[scripts]`: rooms in TypeScript and their page, with the feature `scripts`. `crate::scripts` loads them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use dunlin_api::values::{Size, Time, list};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Rooms in TypeScript, and their page.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScriptsSection {
    /// TypeScript or JavaScript file that exports your `Room` classes. Requires the `scripts` feature.
    pub(crate) main: Option<PathBuf>,
    /// Command that runs the rooms on Node 26 or later, such as `["node", "--import", "tsx"]`. By default,
    /// they run on the built-in QuickJS.
    #[serde(deserialize_with = "list")]
    pub(crate) node: Vec<String>,
    /// How long the Node process has for `onShutdown` and its other cleanup, after its rooms have left.
    /// Default: 5s.
    pub(crate) shutdown_timeout: Option<Time>,
    /// Maximum size of a request body for the web app that `scripts.main` exports as `app`. Default:
    /// `100MiB`.
    pub(crate) app_body_max: Option<Size>,
    /// How long a request to the exported `app` may wait for it, or for its client, without any progress.
    /// Default: 60s.
    pub(crate) app_timeout: Option<Time>,
    /// Tells the exported `app` that all clients use HTTPS. Set it behind a load balancer that terminates TLS
    /// without adding `X-Forwarded-Proto`.
    pub(crate) app_https: bool,
    /// Directory to serve on the client port, with `.ts` files stripped of their types. Anyone can read it.
    pub(crate) public: Option<PathBuf>,
    /// Set in development and for checks, where a bundler may not have written `public` yet.
    #[serde(skip)]
    pub(crate) is_public_optional: bool,
    /// Maximum total size of the files in `scripts.public`, which each node keeps in memory. Default:
    /// `64MiB`.
    pub(crate) public_size_max: Option<Size>,
    /// Further file types to serve from `scripts.public`, as a map from extension to content type.
    pub(crate) content_types: BTreeMap<String, String>,
    /// Headers to add to the responses for all files in `scripts.public`.
    pub(crate) headers: BTreeMap<String, String>,
    /// Like `headers`, by the start of the URL's path, such as `/assets/`. The longest match wins.
    pub(crate) path_headers: BTreeMap<String, BTreeMap<String, String>>,
    /// HTML file in `scripts.public` to serve when a browser navigates to an unknown path, for a single-page
    /// app.
    pub(crate) fallback: Option<String>,
    /// `Content-Security-Policy` header for `scripts.public`. Default: none, because most game engines need
    /// inline scripts or WebAssembly.
    pub(crate) content_security_policy: Option<String>,
    /// CA certificate for verifying the servers that scripts `fetch` from. Not needed for a public CA.
    pub(crate) authority: Option<PathBuf>,
}

impl super::Config {
    /// Adjusts the settings for `check-config` and `dev`, which often run before the page's build.
    pub(crate) fn with_optional_page(mut self) -> Self {
        self.scripts.is_public_optional = self.scripts.public.is_some();
        self
    }
}

#[cfg(feature = "scripts")]
impl super::Config {
    /// Returns the values of all inline secrets.
    pub(crate) fn inline_secrets(&self) -> Vec<String> {
        let mut secrets = Vec::new();
        super::keys::visit_texts(&mut toml::Table::try_from(self).unwrap_or_default(), &mut |key, text| {
            if key.is_secret() && !text.is_empty() {
                secrets.push(text.clone());
            }
        });
        secrets
    }
}

/// Returns an error if the public directory would expose the server's code, secrets or data.
#[cfg(feature = "scripts")]
pub(super) fn problem(config: &super::Config) -> Option<super::Problem> {
    let public = config.scripts.public.as_ref()?.canonicalize().ok()?;
    let mut exposed = None;
    super::keys::visit_texts(&mut toml::Table::try_from(config).ok()?, &mut |key, text| {
        let is_private = key.names_secret_file() || matches!(&*key.path, "scripts.main" | "store.directory");
        if is_private && std::fs::canonicalize(text.as_str()).is_ok_and(|path| path.starts_with(&public)) {
            exposed = Some(key.path.as_str());
        }
    });
    let message =
        format!("contains `{}`, which must stay private; give the page its own directory", exposed?);
    Some(super::Problem::error("scripts.public", message))
}
