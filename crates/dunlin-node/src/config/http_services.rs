//! `[http_services.NAME]`: web applications that answer calls, with the feature `http-services`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::endpoint::{EmptyValues, NullUid, http_timeout, requests_max, waiting_max};
use super::lists::list;
use super::secrets::{Secret, unless_empty};
use super::sections::TlsSection;
use super::units::{Size, Time};

/// A service that a web application answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HttpServiceSection {
    /// URL of the service. The name of the method replaces `{method}` in it, or else is appended to the path: `Chat.join` is `POST` to `url/join`.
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
    /// Certificate of the authority that signed the application's certificate, unless it is a public one.
    #[serde(default)]
    pub authority: Option<PathBuf>,
    /// Certificate and key that the node shows to the application, as PEM files.
    #[serde(default)]
    pub tls: Option<TlsSection>,
    /// Time limit for an answer, waiting for a connection included. Must be shorter than `clients.request_timeout`.
    #[serde(default = "http_timeout")]
    pub timeout: Time,
    /// Maximum number of requests at the same time.
    #[serde(default = "requests_max")]
    pub requests_max: usize,
    /// Maximum number of calls that wait. Further ones are answered with code 529.
    #[serde(default = "waiting_max")]
    pub waiting_max: usize,
    /// Maximum length of an answer.
    #[serde(default = "response_max")]
    pub response_max: Size,
    /// Time after which an unused connection is closed. Must be shorter than that of the application's server.
    #[serde(default = "idle_timeout")]
    pub idle_timeout: Time,
    /// Methods whose calls of one session may overlap.
    #[serde(default, deserialize_with = "list")]
    pub concurrent: Vec<String>,
    /// Methods that the application may handle twice. Their calls are repeated after a failure.
    #[serde(default, deserialize_with = "list")]
    pub idempotent: Vec<String>,
    /// Meaning of `"uid": null` in a reply. With `auto` it logs out, except beside `logout` or unset fields.
    #[serde(default)]
    pub null_uid: NullUid,
    /// Meaning of an empty `uid`, `kick` or receiver in a reply. With `auto` it counts if it stands alone.
    #[serde(default)]
    pub empty_values: EmptyValues,
    /// A session stays in its groups when a reply logs it out.
    #[serde(default)]
    pub logout_keeps_groups: bool,
    /// A reply with `"body": null` answers `{}` instead of `null`.
    #[serde(default)]
    pub ignore_null_body: bool,
}

// The defaults are those of `dunlin-bridge`, which a program may not have.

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
    use dunlin_bridge::{HttpService, HttpServices as _};
    use dunlin_files::chain;

    use super::HttpServiceSection;
    use crate::config::check::Problem;
    use crate::config::endpoint::endpoint;
    use crate::config::sections::Config;

    impl HttpServiceSection {
        pub(super) fn service(&self) -> HttpService {
            endpoint!(self)
                .requests_max(self.requests_max)
                .waiting_max(self.waiting_max)
                .response_max(self.response_max.len())
                .idle_timeout(self.idle_timeout.0)
                .concurrent(&self.concurrent)
                .idempotent(&self.idempotent)
                .null_uid(self.null_uid.into())
                .empty_values(self.empty_values.into())
                .logout_keeps_groups(self.logout_keeps_groups)
                .ignore_null_body(self.ignore_null_body)
        }
    }

    /// Returns what cannot work in the sections, or hardly as intended.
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
                add("is not a valid name of a service");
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
    fn settings_for_the_replies_of_an_earlier_release_reach_the_service() {
        let settings = "url = 'http://a'\nsecret_file = 'a'\nnull_uid = 'logout'\nempty_values = 'literal'
            logout_keeps_groups = true\nignore_null_body = true";
        let section: HttpServiceSection = toml::from_str(settings).unwrap();
        let expected = dunlin_bridge::HttpService::new("http://a")
            .secret_file("a")
            .null_uid(dunlin_bridge::NullUid::Logout)
            .empty_values(dunlin_bridge::EmptyValues::Literal)
            .logout_keeps_groups(true)
            .ignore_null_body(true);
        assert_eq!(format!("{:?}", section.service()), format!("{expected:?}"));
    }

    #[test]
    fn defaults_are_those_of_the_library() {
        assert_eq!(http_timeout().0, dunlin_bridge::TIMEOUT_DEFAULT);
        assert_eq!(requests_max(), dunlin_bridge::REQUESTS_MAX_DEFAULT);
        assert_eq!(waiting_max(), dunlin_bridge::WAITING_MAX_DEFAULT);
        assert_eq!(response_max().len(), dunlin_bridge::RESPONSE_MAX_DEFAULT);
        assert_eq!(idle_timeout().0, dunlin_bridge::IDLE_TIMEOUT_DEFAULT);
        assert_eq!(dunlin_bridge::NullUid::from(NullUid::default()), dunlin_bridge::NullUid::default());
    }
}
