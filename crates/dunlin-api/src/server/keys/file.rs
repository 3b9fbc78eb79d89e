//! Reloads the key file while a node runs.
//!
//! Invariant: requests are checked against file contents that are at most [`CHECK_INTERVAL`] old. We
//! therefore compare contents instead of modification times, and treat an unreadable or invalid file as
//! having no keys: its last valid version may include a key that has since been revoked.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::{chain, read_text};
use tokio::sync::RwLock;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::{Keys, KeysError};

/// How old the cached keys can get before a request rereads the file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for reading the file, which may be on a network file system.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A key file that is reloaded as requests arrive.
pub(crate) struct KeysFile {
    path: PathBuf,
    /// Requests wait for this lock while one of them reads the file. With a mutex, requests on different
    /// threads would contend for it the rest of the time too.
    last: RwLock<Check>,
}

/// The result of reading the file: its contents or an error message.
struct Check {
    at: Instant,
    content: Result<Content, String>,
}

struct Content {
    text: String,
    keys: Arc<Keys>,
}

impl KeysFile {
    /// Reads the file for the first time.
    pub(crate) fn read(path: PathBuf) -> Result<Self, KeysError> {
        let text = read_text(&path)?;
        let content = Ok(Content::parse(&path, text)?);
        Ok(Self { path, last: RwLock::new(Check { at: Instant::now(), content }) })
    }

    /// The keys; `None` while the file cannot be used.
    pub(crate) async fn current(&self) -> Option<Arc<Keys>> {
        let last = self.last.read().await;
        if last.is_fresh() {
            return last.keys();
        }
        drop(last);
        Box::pin(self.check()).await
    }

    /// Rereads the file, unless another request just did.
    async fn check(&self) -> Option<Arc<Keys>> {
        let mut last = self.last.write().await;
        if !last.is_fresh() {
            let text = self.read_again().await;
            last.at = Instant::now();
            // If the file is unchanged, keep the keys and their rate limit state.
            if !matches!((&last.content, &text), (Ok(content), Ok(text)) if content.text == *text) {
                let content =
                    text.and_then(|text| Content::parse(&self.path, text).map_err(|error| chain(&error)));
                self.log_change(&last.content, &content);
                last.content = content;
            }
        }
        last.keys()
    }

    async fn read_again(&self) -> Result<String, String> {
        let path = self.path.clone();
        match timeout(READ_TIMEOUT, spawn_blocking(move || read_text(&path))).await {
            Ok(Ok(text)) => text.map_err(|error| chain(&error)),
            Ok(Err(_)) | Err(_) => {
                Err(format!("cannot read {} within {READ_TIMEOUT:?}", self.path.display()))
            }
        }
    }

    fn log_change(&self, before: &Result<Content, String>, after: &Result<Content, String>) {
        match after {
            Ok(Content { keys, .. }) => {
                let file = self.path.display();
                let keys = keys.by_name.len();
                tracing::info!(%file, keys, "reloaded the server API keys");
            }
            Err(error) if before.as_ref().err() == Some(error) => {}
            Err(error) => tracing::error!(
                error,
                "cannot load the key file; the server API rejects all requests until it is fixed"
            ),
        }
    }
}

impl Content {
    fn parse(path: &Path, text: String) -> Result<Self, KeysError> {
        let keys = Keys::parse(path, &text)?;
        if keys.by_name.is_empty() {
            tracing::warn!(
                file = %path.display(),
                "the key file has no keys, so the server API rejects all requests; add one with `dunlin key`"
            );
        }
        Ok(Self { text, keys: Arc::new(keys) })
    }
}

impl Check {
    fn is_fresh(&self) -> bool {
        self.at.elapsed() < CHECK_INTERVAL
    }

    fn keys(&self) -> Option<Arc<Keys>> {
        self.content.as_ref().ok().map(|content| content.keys.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn key_is_not_valid_after_its_file_became_invalid_or_unreadable_or_changed_with_the_same_time_and_length()
     {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys.toml");
        fs::write(&path, "[shop]\nmay = []").unwrap();
        let file = KeysFile::read(path.clone()).unwrap();
        let has_shop = async || {
            sleep(CHECK_INTERVAL).await;
            file.current().await.map(|keys| keys.by_name("shop").is_some())
        };
        let time = path.metadata().unwrap().modified().unwrap();
        fs::write(&path, "[jobs]\nmay = []").unwrap();
        fs::File::open(&path).unwrap().set_modified(time).unwrap();
        assert_eq!(has_shop().await, Some(false));
        for damage in [|path| fs::write(path, "may = []"), |path| fs::remove_file(path)] {
            fs::write(&path, "[shop]\nmay = []").unwrap();
            assert_eq!(has_shop().await, Some(true));
            damage(&path).unwrap();
            assert_eq!(has_shop().await, None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn key_of_an_unchanged_file_keeps_its_count_of_commands() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys.toml");
        fs::write(&path, "[shop]\nmay = []\ncalls_per_second_max = 1").unwrap();
        let file = KeysFile::read(path).unwrap();
        file.current().await.unwrap().by_name("shop").unwrap().count(100).unwrap();
        sleep(2 * CHECK_INTERVAL).await;
        assert!(file.current().await.unwrap().by_name("shop").unwrap().count(1).is_err());
    }
}
