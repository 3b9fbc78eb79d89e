//! `[cluster.etcd]`: an existing etcd cluster as the registry, with the `etcd` feature.

use std::path::PathBuf;

use dunlin_api::values::{Secret, list, unless_empty};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An existing etcd cluster that stores the registry, instead of voters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EtcdSection {
    /// URLs of the etcd members, such as `http://10.0.0.1:2379`. If you use etcd, leave `cluster.voters` and
    /// `cluster.voter` unset.
    #[serde(default, deserialize_with = "list")]
    pub members: Vec<String>,
    /// Prefix for this cluster's keys. Clusters that share etcd need different prefixes.
    #[serde(default = "prefix")]
    pub(crate) prefix: String,
    /// The etcd username. The user needs read and write access to all keys under the prefix.
    #[serde(default)]
    pub(crate) user: Option<String>,
    /// File containing the etcd password. Reread for each login.
    #[serde(default)]
    pub(crate) password_file: Option<PathBuf>,
    /// Inline etcd password. Overrides `cluster.etcd.password_file`.
    #[serde(default, deserialize_with = "unless_empty")]
    pub(crate) password: Option<Secret>,
    /// Certificates for members with `https://` URLs, as PEM files. Reread for each connection.
    #[serde(default)]
    pub(crate) tls: Option<EtcdTlsSection>,
}

/// Certificates for members with `https://` URLs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct EtcdTlsSection {
    /// CA certificate for verifying the etcd members. Reread for each connection.
    pub(crate) authority: PathBuf,
    /// Client certificate chain, if etcd requires one. Reread for each connection.
    #[serde(default)]
    pub(crate) certificate: Option<PathBuf>,
    /// Private key for the client certificate.
    #[serde(default)]
    pub(crate) key: Option<PathBuf>,
}

fn prefix() -> String {
    "/dunlin/".to_owned()
}

#[cfg(feature = "etcd")]
pub(super) use with_feature::apply;

#[cfg(feature = "etcd")]
mod with_feature {
    use std::sync::Arc;

    use anyhow::Context as _;
    use dunlin::ClusterConfig;
    use dunlin_etcd::{EtcdError, EtcdRegistry, EtcdTls, check_url, read_password};
    use dunlin_files::chain;
    use dunlin_net::masked_url;

    use super::{EtcdSection, EtcdTlsSection};
    use crate::config::check::{Problem, of_certificates};
    use crate::config::sections::ClusterSection;

    /// Uses etcd as the cluster's registry, if configured.
    pub(in crate::config) fn apply(
        mut cluster: ClusterConfig,
        section: &ClusterSection,
    ) -> anyhow::Result<ClusterConfig> {
        if let Some(etcd) = &section.etcd {
            cluster.registry = Some(Arc::new(etcd.registry().context("cannot use etcd as the registry")?));
        }
        Ok(cluster)
    }

    impl EtcdSection {
        /// Creates an etcd client without connecting. Requires the `etcd` feature.
        ///
        /// # Errors
        ///
        /// When a URL is invalid or a file cannot be used.
        ///
        /// # Panics
        ///
        /// Panics if called outside a tokio runtime.
        pub fn registry(&self) -> Result<EtcdRegistry, EtcdError> {
            let registry = EtcdRegistry::new(self.members.iter().map(String::as_str))?;
            let mut registry = registry.with_prefix(self.prefix.clone())?;
            if let (Some(user), Some(password)) = (&self.user, &self.password) {
                registry = registry.with_user(user, password.expose());
            } else if let (Some(user), Some(path)) = (&self.user, &self.password_file) {
                registry = registry.with_password_file(user, path)?;
            }
            match &self.tls {
                Some(tls) => registry.with_tls_files(tls.files()),
                None => Ok(registry),
            }
        }

        /// Validates the section without connecting. Requires the `etcd` feature.
        pub fn problems(&self) -> Vec<Problem> {
            let mut found = Vec::new();
            let mut add = |key, message: String| found.push(Problem::error(key, message));

            if self.members.is_empty() {
                add(
                    "cluster.etcd.members",
                    "is empty; list at least one member, such as http://10.0.0.1:2379".to_owned(),
                );
            }
            for url in &self.members {
                if let Some(message) = url_problem(url, self.tls.is_some()) {
                    add("cluster.etcd.members", message.replace(url, &masked_url(url)));
                }
            }
            if self.prefix.is_empty() {
                add(
                    "cluster.etcd.prefix",
                    "is empty, so dunlin would own every key in the etcd cluster".to_owned(),
                );
            }

            match (&self.user, &self.password_file) {
                (Some(_), _) if self.password.is_some() => {}
                (None, _) if self.password.is_some() => {
                    add("cluster.etcd.user", "is required with cluster.etcd.password".to_owned());
                }
                (Some(_), None) => {
                    let message = "is required with cluster.etcd.user; or set cluster.etcd.password";
                    add("cluster.etcd.password_file", message.to_owned());
                }
                (None, Some(_)) => {
                    add("cluster.etcd.user", "is required with cluster.etcd.password_file".to_owned());
                }
                (Some(_), Some(path)) => {
                    if let Err(error) = read_password(path) {
                        add("cluster.etcd.password_file", chain(&error));
                    }
                }
                (None, None) => {}
            }

            match &self.tls {
                Some(tls) if tls.certificate.is_some() != tls.key.is_some() => {
                    add("cluster.etcd.tls", "needs both certificate and key, or neither".to_owned());
                }
                Some(tls) => found.extend(of_certificates("cluster.etcd.tls", tls.files().check())),
                None => {}
            }
            found
        }
    }

    impl EtcdTlsSection {
        fn files(&self) -> EtcdTls {
            let files = EtcdTls::new(&self.authority);
            match (&self.certificate, &self.key) {
                (Some(certificate), Some(key)) => files.identity(certificate, key),
                _ => files,
            }
        }
    }

    /// Validates a member's URL. URLs with user info aren't echoed, since they may contain a password.
    fn url_problem(url: &str, has_tls: bool) -> Option<String> {
        if url.contains('@') {
            return Some(
                "contains a URL with credentials; use cluster.etcd.user and cluster.etcd.password_file"
                    .to_owned(),
            );
        }

        let Some((scheme @ ("http" | "https"), addr)) = url.split_once("://") else {
            return Some(format!("`{url}` is not a URL, such as http://10.0.0.1:2379"));
        };
        if has_tls != (scheme == "https") {
            return Some(match has_tls {
                true => format!("`{url}` must begin with https://, because cluster.etcd.tls is set"),
                false => format!("`{url}` requires cluster.etcd.tls.authority"),
            });
        }
        if let Err(error) = check_url(url) {
            return Some(chain(&error));
        }

        let port = addr.trim_end_matches('/').rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if port.is_none() { Some(format!("`{url}` has no port, such as {url}:2379")) } else { None }
    }
}

#[cfg(test)]
#[cfg(feature = "etcd")]
mod tests {
    use super::*;

    fn message(text: &str) -> Vec<String> {
        let section: EtcdSection = toml::from_str(text).unwrap();
        section.problems().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn only_members_are_required_and_the_prefix_is_that_of_the_library() {
        assert_eq!(
            message("members = ['http://10.0.0.1:2379', 'http://etcd-2:2379/', 'http://[::1]:2379']"),
            [""; 0]
        );
        assert_eq!(toml::from_str::<EtcdSection>("").unwrap().prefix, dunlin_etcd::PREFIX);
    }

    #[test]
    fn problems_are_reported_by_their_keys() {
        for (text, key, why) in [
            ("members = []", "members", "list at least one"),
            ("members = ['10.0.0.1:2379']", "members", "not a URL"),
            ("members = ['http://10.0.0.1']", "members", "no port"),
            ("members = ['http://a b:2379']", "members", "not a valid URL"),
            ("members = ['https://10.0.0.1:2379']", "members", "requires cluster.etcd.tls.authority"),
            ("members = ['http://a:1']\nprefix = ''", "prefix", "is empty"),
            ("members = ['http://a:1']\nuser = 'game'", "password_file", "is required"),
            ("members = ['http://a:1']\npassword_file = 'x'", "user", "is required"),
            (
                "members = ['http://a:1']\nuser = 'game'\npassword_file = '/no/such'",
                "password_file",
                "/no/such",
            ),
            ("members = ['https://a:1']\ntls = { authority = '/no/such' }", "tls", "/no/such"),
            ("members = ['https://a:1']\ntls = { authority = 'x', key = 'y' }", "tls", "both"),
        ] {
            let message = message(text);
            assert!(
                message.len() == 1
                    && message[0].starts_with(&format!("`cluster.etcd.{key}`"))
                    && message[0].contains(why),
                "{text}: {message:#?}"
            );
        }
    }

    #[test]
    fn a_password_in_a_url_is_rejected_and_not_repeated() {
        let message = message("members = ['http://game:secret@10.0.0.1:2379']");
        assert!(message.len() == 1 && !message[0].contains("secret"), "{message:#?}");
    }
}
