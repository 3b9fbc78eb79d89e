//! Channel names, which have the form `namespace:key`.

use dunlin::Result;

use crate::limits::{KEY_LEN_MAX, NAMESPACE_LEN_MAX};
use crate::rejection;

/// The prefix that turns a namespace into the name of its room service.
pub const SERVICE_PREFIX: &str = "$channel:";

/// The error for an invalid namespace name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid channel namespace {name:?}: use 1 to {NAMESPACE_LEN_MAX} ASCII letters, digits, `_` and `-`"
)]
pub struct NamespaceError {
    name: String,
}

/// Validates a namespace name.
///
/// # Errors
///
/// [`NamespaceError`] unless the name consists of 1 to 32 ASCII letters, digits, `_` and `-`.
pub fn check_namespace(name: &str) -> Result<(), NamespaceError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    let is_valid = (1..=NAMESPACE_LEN_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
    if is_valid { Ok(()) } else { Err(NamespaceError { name: name.to_owned() }) }
}

/// Splits a channel name at its first colon into namespace and key.
///
/// # Errors
///
/// 400 if either part is missing or invalid.
pub fn split_name(name: &str) -> Result<(&str, &str)> {
    let (namespace, key) = name.split_once(':').ok_or_else(rejection::bad_name)?;
    if check_namespace(namespace).is_err() {
        return Err(rejection::bad_name());
    }
    check_label("key of a channel", key, KEY_LEN_MAX)?;
    Ok((namespace, key))
}

/// Returns the prefixes that a wildcard can follow: those that end with a separator in the key. So `org:7*`
/// can't reach tenant 77, and a user who names a room `*` can't reach the whole namespace.
pub(crate) fn wildcard_prefixes(name: &str) -> impl Iterator<Item = &str> {
    let key = name.bytes().enumerate().skip_while(|(_, byte)| *byte != b':').skip(1);
    key.filter(|(_, byte)| byte.is_ascii_punctuation()).map(move |(index, _)| &name[..=index])
}

/// Returns `org:acme/` for `org:acme/*`, and `None` for a name without a wildcard.
pub(crate) fn strip_wildcard(name: &str) -> Option<&str> {
    let prefix = name.strip_suffix('*')?;
    if wildcard_prefixes(prefix).last() == Some(prefix) { Some(prefix) } else { None }
}

/// Returns `org:acme` for `org:acme/*`, and `None` for a name without a wildcard or with no key before it.
pub(crate) fn wildcard_root(name: &str) -> Option<&str> {
    let root = strip_wildcard(name)?.strip_suffix(|last: char| last.is_ascii_punctuation())?;
    if split_name(root).is_ok() { Some(root) } else { None }
}

/// Rejects an empty or overlong string, and control characters, which databases and logs might alter.
pub(crate) fn check_label(what: &str, text: &str, len_max: usize) -> Result<()> {
    let is_valid = (1..=len_max).contains(&text.len()) && !text.bytes().any(|byte| byte.is_ascii_control());
    if is_valid { Ok(()) } else { Err(rejection::bad_label(what, len_max)) }
}

pub(crate) fn route(namespace: &str, method: &str) -> String {
    [SERVICE_PREFIX, namespace, ".", method].concat()
}
