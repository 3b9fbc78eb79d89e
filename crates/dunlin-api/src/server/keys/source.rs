//! Where the keys come from: a file, or values in the settings.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dunlin_files::is_reference;

use super::file::KeysFile;
use super::{Keys, KeysError, digest_of, hex};

/// Minimum length of an operator-chosen key.
const VALUE_LEN_MIN: usize = 32;

/// The configured keys. For keys passed by value, only the digests are stored.
#[derive(Debug, Clone)]
pub(crate) enum KeySource {
    File(PathBuf),
    /// The equivalent key file contents; `None` if any key is guessable.
    Values(Option<String>),
}

/// The keys of a running API.
pub(crate) enum CurrentKeys {
    File(KeysFile),
    Fixed(Arc<Keys>),
}

impl KeySource {
    pub(crate) fn values<'a>(keys: impl IntoIterator<Item = &'a str>, may: &[String]) -> Self {
        let mut text = String::new();
        let may = serde_json::Value::from(may);
        for (number, key) in (1_u32..).zip(keys) {
            let is_printable = key.bytes().all(|byte| byte.is_ascii_graphic());
            if key.len() < VALUE_LEN_MIN || !is_printable || is_reference(key) {
                return Self::Values(None);
            }
            // Writing to a string does not fail.
            write!(text, "[key-{number}]\nsha256 = \"{}\"\nmay = {may}\n", hex(digest_of(key).as_ref())).ok();
        }
        Self::Values(Some(text))
    }

    pub(crate) fn open(&self) -> Result<CurrentKeys, KeysError> {
        match self {
            Self::File(path) => KeysFile::read(path.clone()).map(CurrentKeys::File),
            Self::Values(Some(text)) => {
                Ok(CurrentKeys::Fixed(Arc::new(Keys::parse(Path::new("the settings"), text)?)))
            }
            Self::Values(None) => Err(KeysError::Weak { len_min: VALUE_LEN_MIN }),
        }
    }
}

impl CurrentKeys {
    /// The keys; `None` while their file cannot be used.
    pub(crate) async fn current(&self) -> Option<Arc<Keys>> {
        match self {
            Self::File(file) => file.current().await,
            Self::Fixed(keys) => Some(keys.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_given_key_is_valid_and_a_short_one_is_rejected() {
        let (old, new, may) = ("a".repeat(32), "b".repeat(40), ["publish".to_owned()]);
        let source = KeySource::values([&*old, &*new], &may);
        assert!(!format!("{source:?}").contains(&old));
        let keys = source.open().ok().unwrap().current().await.unwrap();
        assert!(keys.by_text(&old).is_some() && keys.by_text(&new).is_some());
        assert!(keys.by_text(&"c".repeat(32)).is_none());
        for weak in ["short", "op://Production/my-web-app/dunlin/api-key"] {
            assert!(matches!(KeySource::values([&*old, weak], &may).open(), Err(KeysError::Weak { .. })));
        }
    }
}
