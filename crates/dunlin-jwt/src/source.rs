//! The source of the current keys: files that reload when they change, a URL, or a shared secret.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::Renewed;

use crate::algorithm::Algorithm;
use crate::error::KeyError;
use crate::fetched::FetchedKeys;
use crate::keys::KeySet;
use crate::refused::Refused;
use crate::url::{KeyUrl, is_url};

/// Minimum interval between checks for changed files. A connecting client triggers the check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Location {
    /// A file, a folder or a URL.
    pub(crate) path: PathBuf,
    /// A shared secret to use instead of `path`.
    pub(crate) secret: Option<String>,
    /// Additional certificate authorities to trust for a URL.
    pub(crate) authority: Option<PathBuf>,
    pub(crate) allows_plain_http: bool,
}

impl Location {
    pub(crate) fn check(&self, algorithms: &[Algorithm]) -> Result<(), KeyError> {
        match &self.secret {
            Some(secret) => KeySet::of_secret(&self.path, secret, algorithms).map(drop),
            None if is_url(&self.path) => KeyUrl::new(self, algorithms).map(drop),
            None => KeySet::read(&self.path, algorithms).map(drop),
        }
    }
}

/// Omits URLs, which may contain a password.
impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if is_url(&self.path) { Path::new("a URL") } else { &self.path }.fmt(f)
    }
}

pub(crate) enum KeySource {
    Files(PathBuf, Renewed<KeySet>),
    Url(FetchedKeys),
    Secret(Arc<KeySet>),
}

/// Omits the keys.
impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Files(path, _) => path.fmt(f),
            Self::Url(keys) => keys.fmt(f),
            Self::Secret(_) => f.write_str("a shared secret"),
        }
    }
}

impl KeySource {
    /// Reads the files, or starts fetching from the URL.
    pub(crate) fn open(location: Location, algorithms: &[Algorithm]) -> Result<Self, KeyError> {
        if let Some(secret) = &location.secret {
            return Ok(Self::Secret(Arc::new(KeySet::of_secret(&location.path, secret, algorithms)?)));
        }
        if is_url(&location.path) {
            return FetchedKeys::start(KeyUrl::new(&location, algorithms)?).map(Self::Url);
        }
        let path = location.path.clone();
        let algorithms = algorithms.to_vec();
        let read = move || KeySet::read(&path, &algorithms);
        let keys = Renewed::read("keys for tokens", vec![location.path.clone()], CHECK_INTERVAL, read)?;
        Ok(Self::Files(location.path, keys))
    }

    /// The keys, or `None` while their files are invalid or no recent fetch has succeeded. Older keys may
    /// have been revoked.
    pub(crate) fn latest(&self) -> Option<Arc<KeySet>> {
        match self {
            Self::Files(_, keys) => keys.latest_if_valid(),
            Self::Url(keys) => keys.latest(),
            Self::Secret(keys) => Some(keys.clone()),
        }
    }

    /// Reloads the files if they have changed.
    pub(crate) async fn check_files(&self) {
        if let Self::Files(_, keys) = self {
            keys.get().await;
        }
    }

    /// Refetches from the URL because a token names an unknown key. An error rejects that token.
    pub(crate) async fn fetch_again(&self) -> Result<(), Refused> {
        match self {
            Self::Files(..) if self.latest().is_none() => Err(Refused::KeyUnavailable),
            Self::Files(..) | Self::Secret(_) => Err(Refused::UnknownKey),
            Self::Url(keys) => {
                let is_fetched = keys.fetch_again().await;
                if is_fetched { Ok(()) } else { Err(Refused::KeyUnavailable) }
            }
        }
    }

    /// Reloads the files, even if they haven't changed.
    pub(crate) fn reload(&self, algorithms: &[Algorithm]) -> Result<(), KeyError> {
        match self {
            Self::Files(path, keys) => keys.read_again(|| KeySet::read(path, algorithms)),
            Self::Url(_) | Self::Secret(_) => Ok(()),
        }
    }
}
