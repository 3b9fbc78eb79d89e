//! `[store]`: where saved rooms and stored channels are kept. PostgreSQL needs the `postgres` feature.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::Context as _;
use dunlin::{App, ClusterConfig, FileStore, FileStoreError};
use dunlin_api::values::{Size, unless_empty};
use dunlin_channels::WithChannels as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::Problem;
use super::sections::Config;

/// The store for saved rooms and stored channels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct StoreSection {
    /// Directory for stored rooms and stored channels on a standalone node. Created if it does not exist.
    #[serde(deserialize_with = "unless_empty")]
    pub(crate) directory: Option<PathBuf>,
    /// File containing a PostgreSQL URL, as an alternative to a directory. Every node must use the same
    /// database. Reread for each new connection.
    #[serde(deserialize_with = "unless_empty")]
    pub(crate) postgres_url_file: Option<PathBuf>,
    /// Inline PostgreSQL URL, for platforms that provide it in an environment variable.
    #[serde(deserialize_with = "unless_empty")]
    pub(crate) postgres_url: Option<String>,
    /// Maximum database connections per node. Default: 8, or the URL's `connection_limit` if that is lower.
    pub(crate) postgres_connections_max: Option<NonZeroUsize>,
    /// Migrate the database schema at startup. If false, the node only checks the schema.
    pub(crate) migrate: bool,
    /// Memory budget for all channel histories on the node. When it is exceeded, the longest histories are
    /// trimmed. Default: 256MiB.
    pub(crate) history_memory_max: Option<Size>,
}

impl Default for StoreSection {
    fn default() -> Self {
        Self {
            directory: None,
            postgres_url_file: None,
            postgres_url: None,
            postgres_connections_max: None,
            migrate: true,
            history_memory_max: None,
        }
    }
}

impl StoreSection {
    pub(crate) const fn is_set(&self) -> bool {
        self.directory.is_some() || self.postgres_url_file.is_some() || self.postgres_url.is_some()
    }
}

/// Validates the section without opening anything, since a running node may be using the directory.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let store = &config.store;
    let kinds = [store.directory.is_some(), store.postgres_url_file.is_some(), store.postgres_url.is_some()];
    if kinds.into_iter().filter(|is_set| *is_set).count() > 1 {
        let message =
            "set only one of directory, postgres_url_file and postgres_url; an empty value unsets one";
        return vec![Problem::error("store", message)];
    }

    if config.cluster.registry.is_some() && !store.is_set() {
        let message = "needs a database; set store.postgres_url or store.postgres_url_file";
        return vec![Problem::error("cluster.registry", message)];
    }

    let message = match &store.directory {
        Some(path) if path.to_string_lossy().contains("://") => {
            "is a URL; save it in a file, and set store.postgres_url_file to that file's path"
        }
        Some(_) if config.cluster.listen.is_some() => {
            "cannot be used in a cluster; set store.postgres_url_file instead, and copy the rooms with \
             `dunlin store copy`"
        }
        Some(path) if path.exists() && !path.is_dir() => "is not a directory",
        #[cfg(feature = "postgres")]
        None => return with_feature::problem(store).into_iter().collect(),
        _ => return Vec::new(),
    };
    vec![Problem::error("store.directory", message)]
}

/// Replaces the application's store with the configured one, and sets up the cluster's registry in it.
#[cfg_attr(not(feature = "postgres"), expect(unused_variables, reason = "only a database is shared"))]
pub(super) async fn apply(
    app: App,
    config: &Config,
    name: &str,
    cluster: Option<&mut ClusterConfig>,
) -> anyhow::Result<App> {
    let store = &config.store;
    let app = match store.history_memory_max {
        Some(size) => app.history_memory_max(size.len()),
        None => app,
    };
    #[cfg(feature = "postgres")]
    if let Some(postgres) = store.postgres()? {
        let mut cluster = cluster;
        check_protocol(cluster.as_deref()).await?;
        let prepared = postgres.prepare_or_retry(store.migrate).await;
        prepared.with_context(|| format!("cannot use the database {postgres}"))?;

        if let Some(cluster) = cluster.as_deref_mut()
            && config.cluster.registry.is_some()
        {
            super::registry::apply(cluster, &postgres).await?;
            check_protocol(Some(cluster)).await?;
        }
        postgres.warn_of_other_servers(name, cluster.as_ref().map(|cluster| &*cluster.cluster));
        return Ok(app.room_store(postgres.clone()).history_store(postgres));
    }
    let Some(directory) = &store.directory else { return Ok(app) };
    let opened = FileStore::open(directory);
    let context = match &opened {
        Err(FileStoreError::InUse { .. }) => {
            "cannot open store.directory; stop the other node, or remove `FileStore::open` from this program"
        }
        _ => "cannot open store.directory",
    };
    Ok(app.room_store(opened.context(context)?))
}

/// Keeps a node from writing to the database of a cluster that it can't join.
#[cfg(feature = "postgres")]
async fn check_protocol(cluster: Option<&ClusterConfig>) -> anyhow::Result<()> {
    let Some(cluster) = cluster else { return Ok(()) };
    dunlin::internal::check_protocol(cluster).await.context("cannot join the cluster")
}

#[cfg(feature = "postgres")]
mod with_feature {
    use dunlin_postgres::{Postgres, PostgresConfig, UrlError};

    use super::StoreSection;
    use crate::config::check::{Problem, is_any_pipe};

    impl StoreSection {
        /// Returns the configured database, if any, without connecting. Requires the `postgres` feature.
        ///
        /// # Errors
        ///
        /// [`UrlError`].
        pub fn postgres(&self) -> Result<Option<Postgres>, UrlError> {
            let from_file = self.postgres_url_file.as_ref().map(PostgresConfig::url_file);
            let Some(config) = from_file.or_else(|| self.postgres_url.as_ref().map(PostgresConfig::url))
            else {
                return Ok(None);
            };
            let config = match self.postgres_connections_max {
                Some(count) => config.connections_max(count),
                None => config,
            };
            Postgres::with_config(config).map(Some)
        }
    }

    pub(super) fn problem(store: &StoreSection) -> Option<Problem> {
        let key = match &store.postgres_url_file {
            Some(path) if is_any_pipe([path]) => return None,
            Some(_) => "store.postgres_url_file",
            None => "store.postgres_url",
        };
        store.postgres().err().map(|error| Problem::error(key, dunlin_files::chain(&error)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;
    use crate::config::from_text;

    fn check(settings: &str) -> Vec<String> {
        problems(&from_text(settings)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_directory_is_for_one_node_and_excludes_a_database() {
        assert_eq!(check("store.directory = 'no/such'"), [""; 0]);
        for (settings, text) in [
            (
                "store.directory = 'a'\ncluster.listen = 'a:1'",
                "`store.directory`: cannot be used in a cluster",
            ),
            ("store.directory = 'Cargo.toml'", "`store.directory`: is not a directory"),
            ("store.directory = 'postgres://db/app'", "`store.directory`: is a URL"),
            ("store = { directory = 'a', postgres_url_file = 'b' }", "`store`: set only one"),
            ("store = { postgres_url = 'a', postgres_url_file = 'b' }", "`store`: set only one"),
        ] {
            let found = check(settings);
            assert!(found.len() == 1 && found[0].starts_with(text), "{found:?}");
        }
    }

    #[test]
    fn variables_replace_the_directory_of_a_file_by_a_database() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "store.directory = 'data'").unwrap();
        let environment =
            [("DUNLIN_STORE__DIRECTORY", ""), ("DUNLIN_STORE__POSTGRES_URL", "postgres://db/a\n")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let sources = Sources { file: Some(file.path().to_owned()), environment, ..Sources::default() };
        let store = sources.load().unwrap().store;
        assert_eq!((store.directory, store.postgres_url.as_deref()), (None, Some("postgres://db/a")));
    }

    #[test]
    #[cfg(feature = "postgres")]
    fn the_file_with_the_url_is_read_as_editors_and_shells_save_it() {
        let (file, url) = (tempfile::NamedTempFile::new().unwrap(), "postgres://app:hunter2@db:5433/shop");
        let store =
            StoreSection { postgres_url_file: Some(file.path().to_owned()), ..StoreSection::default() };
        let utf16 = format!("\u{feff}{url}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [format!("{url}\n"), format!("\u{feff}{url}\r\n"), format!("\"{url}\" \n\n")];
        for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(store.postgres().unwrap().unwrap().to_string(), "db:5433/shop");
        }
        for text in ["", "hunter2", "mysql://app:hunter2@db/shop"] {
            std::fs::write(&file, text).unwrap();
            let problem = with_feature::problem(&store).unwrap();
            assert!(
                problem.key == "store.postgres_url_file" && !problem.message.contains("hunter2"),
                "{problem}"
            );
        }
    }
}
