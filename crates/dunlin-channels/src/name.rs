//! Names of channels: a namespace, a colon and a key.

use dunlin::Result;

use crate::limits::{KEY_LEN_MAX, NAMESPACE_LEN_MAX};
use crate::refusal;

/// The service of a namespace has this before its name.
pub const SERVICE_PREFIX: &str = "$channel:";

/// A text cannot be the name of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid namespace of channels {name:?}: use 1 to {NAMESPACE_LEN_MAX} ASCII letters, digits, `_` and `-`"
)]
pub struct NamespaceError {
    name: String,
}

/// Checks the name of a namespace.
///
/// # Errors
///
/// [`NamespaceError`].
pub fn check_namespace(name: &str) -> Result<(), NamespaceError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    let is_valid = (1..=NAMESPACE_LEN_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
    if is_valid { Ok(()) } else { Err(NamespaceError { name: name.to_owned() }) }
}

/// Splits the name of a channel at its first colon, into namespace and key.
///
/// # Errors
///
/// Code 400 if one of them is missing or invalid.
pub fn split_name(name: &str) -> Result<(&str, &str)> {
    let parts = name.split_once(':').filter(|(namespace, _)| check_namespace(namespace).is_ok());
    let (namespace, key) = parts.ok_or_else(refusal::bad_name)?;
    check_label("key of a channel", key, KEY_LEN_MAX)?;
    Ok((namespace, key))
}

/// Checks a text that databases and logs can hold unchanged.
pub(crate) fn check_label(what: &str, text: &str, len_max: usize) -> Result<()> {
    let is_valid = (1..=len_max).contains(&text.len()) && !text.bytes().any(|byte| byte.is_ascii_control());
    if is_valid { Ok(()) } else { Err(refusal::bad_label(what, len_max)) }
}

/// The route of a method of a namespace's service.
pub(crate) fn route(namespace: &str, method: &str) -> String {
    [SERVICE_PREFIX, namespace, ".", method].concat()
}
