//! API keys, with their permissions and rate limits.
//!
//! The key file contains one table per key, which stores the key's SHA-256 instead of the key itself. Errors
//! never quote the file. `keys/file.rs` reloads it when it changes.

mod file;
mod source;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base16ct::lower::encode_string as hex;
use dunlin::{Error, Result as CallResult};
use dunlin_channels::{check_namespace, split_name};
use dunlin_files::{FileError, read_text, replace_secret};
use dunlin_net::TokenBucket;
use parking_lot::Mutex;
use ring::digest::{Digest, SHA256, SHA256_OUTPUT_LEN, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::Deserialize;
use tokio::time::Instant;

pub(crate) use self::source::{CurrentKeys, KeySource};
use crate::server::command::Command;
use crate::server::meter::Meter;

/// The prefix of every key, which lets secret scanners detect leaked keys.
const PREFIX: &str = "dunlin_key_";
/// Number of random bytes in a key.
const KEY_LEN: usize = 32;
/// A key's default rate limit, in commands per second.
const CALLS_PER_SECOND_MAX_DEFAULT: u32 = 1_000;

/// Permissions that a key with `namespaces` can use.
const CHANNEL_PERMISSIONS: [&str; 8] =
    ["*", "publish", "pass", "erase", "history", "position", "members", "leave"];
/// The remaining permissions, apart from `call:` followed by a route.
const OTHER_PERMISSIONS: [&str; 10] =
    ["push", "kick", "recheck", "join", "set", "online", "groups", "sessions", "rooms", "call"];

/// An error loading or updating a key file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeysError {
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file cannot be written.
    #[error("cannot write {}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file contains a syntax error.
    #[error(
        "line {line} of {} is invalid: expected a table for each key, with `sha256`, `may`, `namespaces` and `calls_per_second_max`",
        path.display()
    )]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// A key cannot be used.
    #[error("key `{name}` in {}: {fault}", path.display())]
    Key {
        /// The file.
        path: PathBuf,
        /// Name of the key.
        name: String,
        /// A description of the problem.
        fault: &'static str,
    },
    /// A key passed by value is guessable or cannot be sent in a header.
    #[error(
        "a key needs at least {len_min} printable ASCII characters without spaces, and can't be a reference \
         such as op://…; `openssl rand -hex 32` creates one"
    )]
    Weak {
        /// The minimum length.
        len_min: usize,
    },
}

/// A key's table in the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeySection {
    sha256: Option<String>,
    may: Vec<String>,
    namespaces: Option<Vec<String>>,
    #[serde(default = "calls_per_second_max")]
    calls_per_second_max: u32,
}

impl KeySection {
    fn check(&self) -> Result<(), &'static str> {
        if !self.may.iter().all(|may| is_permission(may)) {
            return Err(
                "`may` allows push, kick, recheck, join, leave, set, online, members, groups, sessions, rooms, publish, pass, erase, history, position, call, call:ROUTE and *",
            );
        }
        if self.namespaces.is_some() && !self.may.iter().all(|may| CHANNEL_PERMISSIONS.contains(&&**may)) {
            return Err(
                "with `namespaces`, `may` allows only publish, pass, erase, history, position, members, leave and *",
            );
        }
        if self.namespaces.iter().flatten().any(|name| check_namespace(name).is_err()) {
            return Err("`namespaces` lists the parts of channel names before the colon, such as `chat`");
        }
        if self.calls_per_second_max == 0 {
            return Err("`calls_per_second_max` must be at least 1");
        }
        Ok(())
    }
}

const fn calls_per_second_max() -> u32 {
    CALLS_PER_SECOND_MAX_DEFAULT
}

/// A key, without its secret text.
pub(crate) struct Key {
    pub(crate) name: String,
    may: Vec<String>,
    /// If set, restricts the key to channel commands in these namespaces. Other commands, such as `call` or
    /// `kick`, could affect any channel.
    namespaces: Option<Vec<String>>,
    calls_per_second_max: u32,
    bucket: Mutex<TokenBucket>,
    pub(crate) meter: Meter,
}

/// The keys in a file.
pub(crate) struct Keys {
    by_digest: HashMap<Vec<u8>, Arc<Key>>,
    by_name: HashMap<String, Arc<Key>>,
}

impl Key {
    /// Checks whether the key allows a command.
    pub(crate) fn check(&self, command: &Command) -> CallResult<()> {
        if let Some(namespaces) = &self.namespaces {
            // An invalid name reaches no channel, and gets its own error.
            let is_foreign = |name: &String| {
                split_name(name).is_ok_and(|(namespace, _)| !namespaces.iter().any(|own| own == namespace))
            };
            if command.channels().is_none_or(|names| names.iter().any(is_foreign)) {
                let name = &self.name;
                let list = namespaces.join(", ");
                return Err(Error::forbidden(format!(
                    "the key `{name}` is restricted to channels in the namespaces [{list}]"
                )));
            }
        }

        let method = command.method();
        let route = if let Command::Call(call) = command { Some(&*call.route) } else { None };
        let allows = |may: &String| match may.strip_prefix("call:") {
            None => may == "*" || may == method,
            Some(pattern) => route.is_some_and(|route| match pattern.strip_suffix('*') {
                Some(start) => route.starts_with(start),
                None => route == pattern,
            }),
        };
        if self.may.iter().any(allows) {
            return Ok(());
        }

        let needed = route.map_or_else(|| method.to_owned(), |route| format!("call:{route}"));
        Err(Error::forbidden(format!("the key `{}` lacks the permission `{needed}`", self.name)))
    }

    /// Charges commands to the key's rate limit, and rejects them if it is exceeded.
    pub(crate) fn count(&self, commands: usize) -> CallResult<()> {
        let commands = u32::try_from(commands).unwrap_or(u32::MAX);
        let max = self.calls_per_second_max;
        let mut bucket = self.bucket.lock();
        if bucket.take(Instant::now(), commands, max, Duration::from_secs(1)) {
            return Ok(());
        }
        Err(Error::rate_limited(format!("more than {max} commands per second")))
    }
}

impl Keys {
    fn parse(path: &Path, text: &str) -> Result<Self, KeysError> {
        let sections: HashMap<String, KeySection> = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            KeysError::Syntax { path: path.to_owned(), line: before.matches('\n').count() + 1 }
        })?;

        let mut keys = Self { by_digest: HashMap::new(), by_name: HashMap::new() };
        for (name, section) in sections {
            let invalid = |fault| KeysError::Key { path: path.to_owned(), name: name.clone(), fault };
            section.check().map_err(invalid)?;

            let KeySection { sha256, may, namespaces, calls_per_second_max } = section;
            let bucket = Mutex::new(TokenBucket::full(Instant::now()));
            let key = Arc::new(Key {
                name: name.clone(),
                may,
                namespaces,
                calls_per_second_max,
                bucket,
                meter: Meter::default(),
            });

            if let Some(sha256) = sha256 {
                let digest = match base16ct::mixed::decode_vec(&sha256) {
                    Ok(digest) if digest.len() == SHA256_OUTPUT_LEN => digest,
                    _ => return Err(invalid("`sha256` must have 64 hexadecimal digits")),
                };
                if keys.by_digest.insert(digest, key.clone()).is_some() {
                    return Err(invalid("another key has the same `sha256`"));
                }
            }
            keys.by_name.insert(name, key);
        }
        Ok(keys)
    }

    /// Looks up a key by its text. The comparison uses the digest, whose digits a caller cannot choose.
    pub(crate) fn by_text(&self, text: &str) -> Option<Arc<Key>> {
        self.by_digest.get(digest_of(text).as_ref()).cloned()
    }

    /// The key for a client certificate with this common name.
    pub(crate) fn by_name(&self, name: &str) -> Option<Arc<Key>> {
        self.by_name.get(name).cloned()
    }
}

/// Generates a key and adds its table to a file, creating the file if needed. Returns the key's text, which
/// is not stored anywhere. An existing file's mode and owner are preserved, as is a symbolic link to it.
///
/// With `namespaces`, the key is restricted to channel commands in them.
///
/// # Errors
///
/// [`KeysError`] if the file is invalid or already contains a key with this name, a permission is unknown or
/// doesn't fit the restriction, a namespace is invalid, or the file cannot be replaced.
pub fn add_key(
    path: &Path,
    name: &str,
    may: &[String],
    namespaces: Option<&[String]>,
) -> Result<String, KeysError> {
    let write_error = |source| KeysError::Write { path: path.to_owned(), source };
    let mut text = if path.exists() { read_text(path)? } else { String::new() };
    if Keys::parse(path, &text)?.by_name.contains_key(name) {
        return Err(KeysError::Key {
            path: path.to_owned(),
            name: name.to_owned(),
            fault: "it already exists",
        });
    }

    let mut bytes = [0; KEY_LEN];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| write_error(io::Error::other("the system's random number generator failed")))?;
    let key = format!("{PREFIX}{}", hex(&bytes));

    if !text.is_empty() {
        text.push_str(if text.ends_with('\n') { "\n" } else { "\n\n" });
    }
    // TOML strings accept JSON escapes.
    let quoted = serde_json::Value::from(name);
    let may = serde_json::Value::from(may);
    // Writing to a string does not fail.
    writeln!(text, "[{quoted}]\nsha256 = \"{}\"\nmay = {may}", hex(digest_of(&key).as_ref())).ok();
    if let Some(namespaces) = namespaces {
        writeln!(text, "namespaces = {}", serde_json::Value::from(namespaces)).ok();
    }

    // Parse the result first, so that an invalid entry never reaches the file.
    Keys::parse(path, &text)?;
    replace_secret(path, text.as_bytes()).map_err(write_error)?;
    Ok(key)
}

fn is_permission(may: &str) -> bool {
    CHANNEL_PERMISSIONS.contains(&may)
        || OTHER_PERMISSIONS.contains(&may)
        || may.strip_prefix("call:").is_some_and(|route| !route.is_empty())
}

fn digest_of(text: &str) -> Digest {
    digest(&SHA256, text.as_bytes())
}
