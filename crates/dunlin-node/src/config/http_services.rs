//! `[http_services.NAME]`: web applications that handle calls. Requires the `http-services` feature.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::endpoint::{http_timeout, requests_max, waiting_max};
use super::lists::list;
use super::secrets::{Secret, unless_empty};
use super::sections::TlsSection;
use super::units::{Size, Time};

/// A service whose calls your web app handles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HttpServiceSection {
    /// The service's URL. The method name replaces `{method}`, or is appended to the path if there is no
    /// placeholder: `Chat.join` becomes a `POST` to `url/join`.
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
    /// Response timeout, including the wait for a connection. Must be shorter than `clients.request_timeout`.
    #[serde(default = "http_timeout")]
    pub timeout: Time,
    /// Maximum concurrent requests.
    #[serde(default = "requests_max")]
    pub requests_max: usize,
    /// Maximum queued calls. Additional calls fail with code 529.
    #[serde(default = "waiting_max")]
    pub waiting_max: usize,
    /// Maximum response size.
    #[serde(default = "response_max")]
    pub response_max: Size,
    /// How long to keep an idle connection open. Must be shorter than your web server's keep-alive timeout.
    #[serde(default = "idle_timeout")]
    pub idle_timeout: Time,
    /// Methods that one session may call concurrently.
    #[serde(default, deserialize_with = "list")]
    pub concurrent: Vec<String>,
    /// Methods that your web app can safely handle twice. The node retries them after a failure.
    #[serde(default, deserialize_with = "list")]
    pub idempotent: Vec<String>,
}

// These defaults mirror `dunlin-api`, which is an optional dependency.

const fn response_max() -> Size {
    Size(1 << 20)
}

const fn idle_timeout() -> Time {
    Time(Duration::from_millis(1_500))
}

#[cfg(feature = "http-services")]
pub(super) use with_feature::{apply, problems};

#[cfg(feature = "http-services")]
mod with_feature {
    use anyhow::Context as _;
    use dunlin::App;
    use dunlin_api::{HttpService, HttpServices as _};
    use dunlin_files::chain;

    use super::HttpServiceSection;
    use crate::config::check::Problem;
    use crate::config::endpoint::endpoint;
    use crate::config::sections::Config;

    impl HttpServiceSection {
        pub(in crate::config) fn service(&self) -> HttpService {
            endpoint!(self)
                .requests_max(self.requests_max)
                .waiting_max(self.waiting_max)
                .response_max(self.response_max.len())
                .idle_timeout(self.idle_timeout.0)
                .concurrent(&self.concurrent)
                .idempotent(&self.idempotent)
        }
    }

    /// Reports settings in these sections that are invalid or probably unintended.
    pub(in crate::config) fn problems(config: &Config) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (name, section) in &config.http_services {
            for method in section.service().unmatched_methods() {
                let advice =
                    "`concurrent` and `idempotent` list methods without their service, such as `history`";
                problems.push(Problem::warning(
                    "http_services",
                    format!("{name}: `{method}` matches no call; {advice}"),
                ));
            }
            let mut add =
                |message: &str| problems.push(Problem::error("http_services", format!("{name}: {message}")));
            if name.is_empty() || name.contains(['.', '$']) {
                add("is not a valid service name");
            }
            if section.timeout.0 >= config.clients.request_timeout.0 {
                add("timeout must be shorter than clients.request_timeout");
            }
            if let Err(error) = section.service().check() {
                add(&chain(&error));
            }
        }
        problems
    }

    /// Adds the services to an application.
    pub(in crate::config) fn apply(app: App, config: &Config) -> anyhow::Result<App> {
        config.http_services.iter().try_fold(app, |app, (name, section)| {
            let added = app.http_service(name, section.service());
            added.with_context(|| format!("cannot set up the HTTP service {name}"))
        })
    }
}

#[cfg(test)]
#[cfg(feature = "http-services")]
mod tests {
    use super::*;

    #[test]
    fn a_section_without_options_equals_a_new_service() {
        let section: HttpServiceSection = toml::from_str("url = 'http://a'\nsecret_file = 'a'").unwrap();
        let expected = dunlin_api::HttpService::new("http://a").secret_file("a");
        assert_eq!(format!("{:?}", section.service()), format!("{expected:?}"));
    }

    #[test]
    fn defaults_are_those_of_the_library() {
        assert_eq!(http_timeout().0, dunlin_api::TIMEOUT_DEFAULT);
        assert_eq!(requests_max(), dunlin_api::REQUESTS_MAX_DEFAULT);
        assert_eq!(waiting_max(), dunlin_api::WAITING_MAX_DEFAULT);
        assert_eq!(response_max().len(), dunlin_api::RESPONSE_MAX_DEFAULT);
        assert_eq!(idle_timeout().0, dunlin_api::IDLE_TIMEOUT_DEFAULT);
    }
}
