//! Detects text that stands in for a secret until a vault's tool or a template engine replaces it.
//!
//! Such text is meant to be committed, so it must never become a key. Every pattern is long enough that a
//! random secret practically never matches.

use super::env_file::is_snake_case;

/// How references begin, in lowercase.
const PREFIXES: [&str; 28] = [
    "!vault",
    "$ansible_vault",
    "/run/secrets/",
    "@microsoft.keyvault(",
    "arn:aws",
    "aws:",
    "awskms:",
    "azurekv:",
    "enc(",
    "enc[",
    "encrypted:",
    "env(",
    "env:",
    "exec(",
    "file:",
    "gcp:",
    "kms:",
    "op(",
    "projects/",
    "ref+",
    "secret:",
    "secretref:",
    "secretsmanager:",
    "sops:",
    "ssm:",
    "varlock(",
    "vault:",
    "{cipher}",
];

/// The delimiters of placeholders that make up a whole value.
const DELIMITERS: [(&str, &str); 5] = [("$(", ")"), ("{{", "}}"), ("<", ">"), ("#{", "}"), ("%env(", ")%")];

/// Returns whether a value refers to a secret instead of being one, like `op://vault/item/field`,
/// `encrypted:…` or `${NAME}`.
#[must_use]
pub fn is_reference(value: &str) -> bool {
    let lowercase = value.to_ascii_lowercase();
    PREFIXES.iter().any(|prefix| lowercase.starts_with(prefix))
        || DELIMITERS.iter().any(|(open, close)| lowercase.starts_with(open) && lowercase.ends_with(close))
        || is_locator(&lowercase)
        || has_variable(value)
}

/// Whether a value is a URL. Only that of a database contains its secret.
fn is_locator(value: &str) -> bool {
    let Some((scheme, _)) = value.split_once("://") else { return false };
    scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-._".contains(&byte))
        && !scheme.starts_with("postgres")
}

/// Whether a value has `${NAME}` in it, or is `$NAME` or `%NAME%`.
fn has_variable(value: &str) -> bool {
    let is_name = |name: &str| {
        is_snake_case(name) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let has_braces = value.split("${").skip(1).any(|rest| {
        rest.contains('}')
            && rest.starts_with(|first: char| first.is_ascii_alphabetic() || "_{ ".contains(first))
    });
    has_braces
        || value.strip_prefix('$').is_some_and(is_name)
        || value.strip_prefix('%').and_then(|rest| rest.strip_suffix('%')).is_some_and(is_name)
}
