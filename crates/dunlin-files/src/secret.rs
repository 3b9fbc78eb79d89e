//! A secret file has one of two forms: the secret itself, or a `.env` file that sets a documented variable.
//! In both, blank lines and lines that begin with `#` are ignored.
//!
//! Invariant: a file that people or programs could read in two ways is rejected. A wrong reading can turn
//! guessable text into a key.

mod env_file;
mod reference;
#[cfg(test)]
mod tests;

pub use self::env_file::EnvFile;
use self::env_file::assignment;
pub use self::reference::is_reference;

/// Why a file or a value doesn't state a secret. It never quotes either.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecretFault {
    /// The file has only blank lines and comments.
    #[error("it contains no secret")]
    Empty,
    /// The file has several lines, and none is an assignment.
    #[error("it has several lines; write only the secret, or a .env file with {variable}='…'")]
    Several {
        /// The documented variable.
        variable: &'static str,
    },
    /// A `.env` file lacks the documented variable.
    #[error(
        "it has a line like NAME=value, so it is a .env file, but it doesn't set {variable}; write \
         {variable}='…' with the secret in the quotes"
    )]
    Unset {
        /// The documented variable.
        variable: &'static str,
    },
    /// It isn't clear where the secret begins or ends.
    #[error(
        "it is unclear which part of line {line} is the secret; write {variable}='…' on one line, with only \
         the secret in the quotes"
    )]
    Ambiguous {
        /// The line number, starting at 1.
        line: usize,
        /// The documented variable.
        variable: &'static str,
    },
    /// The value only says where the secret is.
    #[error(
        "found a placeholder or a reference, such as op://…, encrypted:… or ${{…}}, which dunlin doesn't \
         resolve; write the secret itself, or let your vault's tool set the variable of the setting"
    )]
    Reference,
}

/// Returns the only secret in a file's text. In a `.env` file, that is the value of `variable`.
///
/// # Errors
///
/// [`SecretFault`] unless the text clearly states one secret.
pub fn secret_in(text: &str, variable: &'static str) -> Result<String, SecretFault> {
    let secrets = <[String; 1]>::try_from(secrets_in(text, variable)?);
    secrets.map(|[secret]| secret).map_err(|_| SecretFault::Several { variable })
}

/// Returns the secrets in a file's text: one per line, or in a `.env` file the value of `variable`.
///
/// # Errors
///
/// [`SecretFault`] unless the text clearly states at least one secret.
pub fn secrets_in(text: &str, variable: &'static str) -> Result<Vec<String>, SecretFault> {
    if let Some(file) = EnvFile::parse(text) {
        return Ok(vec![file.required_secret(variable)?.to_owned()]);
    }

    let mut secrets = Vec::new();
    for (number, line) in secret_lines(text) {
        let secret = unquoted(line);
        if is_reference(secret) {
            return Err(SecretFault::Reference);
        }
        if is_ambiguous(line) {
            return Err(SecretFault::Ambiguous { line: number, variable });
        }
        secrets.push(secret.to_owned());
    }
    if secrets.is_empty() { Err(SecretFault::Empty) } else { Ok(secrets) }
}

/// Returns a file's trimmed lines with their numbers, except for blank lines and comments.
pub fn secret_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(lines(text)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Splits text into trimmed lines, with any system's line ends.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r')).map(str::trim)
}

/// Strips the quotes that Windows' `echo "secret" > file` writes.
fn unquoted(line: &str) -> &str {
    let inner = ['"', '\''].into_iter().find_map(|quote| line.strip_prefix(quote)?.strip_suffix(quote));
    inner.unwrap_or(line)
}

/// Whether a line may have a label, a comment or padding beside the secret.
fn is_ambiguous(line: &str) -> bool {
    let secret = unquoted(line);
    let has_label = secret.contains(": ") || (secret.contains('=') && secret.contains(' '));
    let has_comment = secret.contains(" #") || secret.starts_with('#');
    let has_inner_quote = secret != line && line.chars().next().is_some_and(|quote| secret.contains(quote));
    has_label || has_comment || has_inner_quote || assignment(secret).is_some() || !is_visible(secret)
}

/// Whether an editor shows every character of a secret.
fn is_visible(secret: &str) -> bool {
    secret.trim() == secret
        && !secret.contains(|character: char| character.is_control() || character == '\u{feff}')
}
