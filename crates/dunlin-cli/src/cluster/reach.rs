//! Connects to a cluster's registry: its voters (in plaintext or over mutual TLS), its etcd cluster, or its
//! database.

use anyhow::{Context, Result, bail};
use dunlin::TlsConfig;
use dunlin::internal::registry_over_tls;
use dunlin_etcd::EtcdRegistry;
use dunlin_net::masked_url;
use dunlin_node::config::{Config, ConfigArgs};
use dunlin_registry::LogRegistry;
use dunlin_registry::grpc::RemoteRegistry;

use super::args::{DEFAULT_AT, RegistryArgs, RegistryTlsArgs};

/// A registry client.
pub(super) enum RegistryClient {
    Voters(RemoteRegistry),
    Etcd(EtcdRegistry),
    Postgres(LogRegistry),
}

/// Creates a client for the registry that the flags select. Also returns its URLs and the nodes' TLS files.
pub(super) fn registry_client(at: &RegistryArgs) -> Result<(RegistryClient, Vec<String>, Option<TlsConfig>)> {
    let Some(Config { cluster, store, .. }) = settings(at)? else {
        return Ok((RegistryClient::Voters(registry(at)?), at.at.clone(), tls(at)?));
    };
    let tls = cluster.tls.as_ref().map(|tls| tls.files());

    if cluster.registry.is_some() {
        let postgres = store.postgres()?;
        let postgres =
            postgres.context("cluster.registry needs store.postgres_url or store.postgres_url_file")?;
        let registry = postgres.registry(&cluster.name).without_expiry().with_timeout(at.timeout);
        return Ok((RegistryClient::Postgres(registry), vec![postgres.to_string()], tls));
    }

    if let Some(etcd) = &cluster.etcd {
        if let Some(problem) = etcd.problems().first() {
            bail!("{problem}");
        }
        let registry = etcd.registry().context("cannot connect to etcd")?.with_timeout(at.timeout);
        return Ok((RegistryClient::Etcd(registry), etcd.members.clone(), tls));
    }

    let urls: Vec<String> = cluster.voters.values().cloned().collect();
    let registry = voters(&urls, tls.as_ref()).with_context(|| match &at.config {
        Some(file) => format!("{} does not configure a registry", file.display()),
        None => "the settings do not configure a registry".to_owned(),
    })?;
    Ok((RegistryClient::Voters(registry.with_timeout(at.timeout)), urls, tls))
}

/// Returns the settings that the flags select, if they are those of a single server.
pub(super) fn single_server(at: &RegistryArgs) -> Result<Option<Config>> {
    // An operator's file may name a registry without being any node's file.
    let is_single = |Config { cluster, .. }: &Config| {
        cluster.listen.is_none()
            && cluster.registry.is_none()
            && cluster.etcd.is_none()
            && cluster.voters.is_empty()
    };
    Ok(settings(at)?.filter(is_single))
}

/// Loads the settings of the node whose registry to use. In a container, they may come entirely from the
/// environment.
fn settings(at: &RegistryArgs) -> Result<Option<Config>> {
    let is_in_environment =
        || at.at == [DEFAULT_AT] && std::env::var_os("DUNLIN_CLUSTER__REGISTRY").is_some();
    let file = at.config.clone().or_else(|| std::env::var_os("DUNLIN_CONFIG").map(Into::into));
    if !at.has_settings() && !is_in_environment() {
        return Ok(None);
    }

    let sources = file.map_or_else(ConfigArgs::default, ConfigArgs::from_file);
    Ok(Some(sources.with_overrides(at.set.clone()).load()?))
}

/// Creates a client for the voters that the flags select.
pub(super) fn registry(at: &RegistryArgs) -> Result<RemoteRegistry> {
    Ok(voters(&at.at, tls(at)?.as_ref()).context("invalid --at")?.with_timeout(at.timeout))
}

/// Formats URLs for an error message.
pub(super) fn listed(urls: &[String]) -> String {
    urls.iter().map(|url| masked_url(url)).collect::<Vec<_>>().join(", ")
}

/// Creates a client for the voters at these URLs.
pub(super) fn voters(urls: &[String], tls: Option<&TlsConfig>) -> Result<RemoteRegistry> {
    let urls = urls.iter().map(String::as_str);
    Ok(match tls {
        None => RemoteRegistry::new(urls)?,
        Some(tls) => registry_over_tls(urls, tls)?,
    })
}

/// Returns the TLS files if the URLs need them. Rejects TLS files without https URLs, and a mix of plaintext
/// and TLS.
fn tls(at: &RegistryArgs) -> Result<Option<TlsConfig>> {
    let RegistryTlsArgs { tls_authority, tls_certificate, tls_key } = &at.tls;
    let secure = at.at.iter().filter(|url| url.starts_with("https://")).count();
    match (secure, tls_authority, tls_certificate, tls_key) {
        (0, None, None, None) => Ok(None),
        (0, ..) => bail!("the TLS flags need https:// URLs, not {}", listed(&at.at)),
        (_, Some(authority), Some(certificate), Some(key)) if secure == at.at.len() => {
            Ok(Some(TlsConfig::new(authority, certificate, key)))
        }
        (_, Some(_), Some(_), Some(_)) => {
            bail!("cannot mix http:// and https:// voters; use https:// for each URL")
        }
        _ => bail!(
            "https:// requires --tls-authority, --tls-certificate and --tls-key; `dunlin certs` creates such files for development"
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dunlin::{App, ClusterConfig, VoterConfig};
    use dunlin_registry::{Consistency, RegistryExt as _};

    use super::*;
    use crate::certs::{CertsArgs, create};

    fn at(urls: &[&str], files: [Option<&str>; 3]) -> RegistryArgs {
        let [tls_authority, tls_certificate, tls_key] = files.map(|file| file.map(Into::into));
        RegistryArgs {
            at: urls.iter().map(|url| (*url).to_owned()).collect(),
            config: None,
            set: Vec::new(),
            timeout: Duration::from_secs(30),
            json: false,
            tls: RegistryTlsArgs { tls_authority, tls_certificate, tls_key },
        }
    }

    fn certificates() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let args = CertsArgs { dir: dir.path().to_owned(), san: Vec::new(), days: 1, force: false };
        create(&args).unwrap();
        dir
    }

    #[test]
    fn files_and_urls_that_contradict_each_other_are_rejected() {
        let all = [Some("ca.pem"), Some("node.pem"), Some("node.key")];
        let rejected = |urls: &[&str], files| format!("{:#}", tls(&at(urls, files)).unwrap_err());
        assert!(rejected(&["http://a:1"], all).contains("need https://"));
        assert!(rejected(&["https://a:1"], [None; 3]).contains("--tls-authority"));
        assert!(rejected(&["https://a:1"], [Some("ca.pem"), None, None]).contains("--tls-key"));
        assert!(rejected(&["https://a:1", "http://b:1"], all).contains("for each URL"));
        assert_eq!(tls(&at(&["http://a:1"], [None; 3])).unwrap(), None);
        assert!(tls(&at(&["https://a:1"], all)).unwrap().is_some());
    }

    #[tokio::test]
    async fn the_registry_of_a_nodes_settings_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("node.toml");
        let mut at = at(&["http://elsewhere:1"], [None; 3]);
        at.config = Some(file.clone());
        let registry_client = |text: &str| {
            std::fs::write(&file, text).unwrap();
            registry_client(&at)
        };
        let (voters, asked, _) = registry_client("cluster.voters = { 1 = 'http://10.0.0.1:7001' }").unwrap();
        assert!(
            matches!(voters, RegistryClient::Voters(_)) && asked == ["http://10.0.0.1:7001"],
            "{asked:?}"
        );
        let (etcd, asked, _) = registry_client("cluster.etcd.members = ['http://10.0.0.5:2379']").unwrap();
        assert!(matches!(etcd, RegistryClient::Etcd(_)) && asked == ["http://10.0.0.5:2379"], "{asked:?}");
        let database =
            "cluster.registry = 'postgres'\nstore.postgres_url = 'postgres://a:secret@10.0.0.6/app'";
        let (postgres, asked, _) = registry_client(database).unwrap();
        assert!(
            matches!(postgres, RegistryClient::Postgres(_)) && asked == ["10.0.0.6:5432/app"],
            "{asked:?}"
        );
        for (text, why) in [
            ("cluster.registry = 'postgres'", "needs store.postgres_url"),
            ("clients.listen = []", "node.toml does not configure a registry"),
            ("cluster.etcd.members = ['10.0.0.5']", "not a URL"),
        ] {
            let rejected = registry_client(text).map(drop).unwrap_err();
            assert!(format!("{rejected:#}").contains(why), "{rejected:#}");
        }
    }

    #[tokio::test]
    async fn overrides_select_the_registry_with_or_without_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("node.toml");
        std::fs::write(&file, "cluster.voters = { 1 = 'http://127.0.0.1:1' }").unwrap();

        for config in [None, Some(file)] {
            let set = vec![("cluster.voters.1".to_owned(), "http://127.0.0.1:2".to_owned())];
            let args = RegistryArgs { config, set, ..at(&[DEFAULT_AT], [None; 3]) };

            let (_, urls, _) = registry_client(&args).unwrap();
            assert_eq!(urls, ["http://127.0.0.1:2"]);
        }
    }

    #[tokio::test]
    async fn a_node_with_mutual_tls_serves_only_clients_with_a_certificate() {
        let dir = certificates();
        let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
        let tls = TlsConfig::new(path("ca.pem"), path("node.pem"), path("node.key"));
        let addr = dunlin_test_ports::reserve().unwrap();
        let url = format!("https://{addr}");
        let cluster = ClusterConfig::new("alone", addr.to_string())
            .voters([(1, url.as_str())])
            .voter(VoterConfig::new(1, path("voter")))
            .tls(tls);
        let node = App::for_tests().cluster(cluster).start().await.unwrap();

        let (authority, certificate, key) = (path("ca.pem"), path("node.pem"), path("node.key"));
        let known = at(&[&url], [Some(&authority), Some(&certificate), Some(&key)]);
        let registry = registry(&known).unwrap();
        registry.put("motd", "hello", 0).await.unwrap();
        assert!(registry.get("motd", Consistency::Linearizable).await.unwrap().is_some());

        let other = certificates();
        let other_path = |name: &str| other.path().join(name).to_str().unwrap().to_owned();
        let (certificate, key) = (other_path("node.pem"), other_path("node.key"));
        let mut unknown = at(&[&url], [Some(&authority), Some(&certificate), Some(&key)]);
        unknown.timeout = Duration::from_millis(500);
        let registry = self::registry(&unknown).unwrap();
        registry.put("motd", "goodbye", 0).await.unwrap_err();
        node.stop().await;
    }
}
