//! `.env` files, read by a port of Node's `util.parseEnv`.
//!
//! Parsers of this format disagree about a `#` without quotes, escapes, backticks and inner quotes. This
//! module only adds a check that a secret's line has none of those, so that the web app reads the same value.
//!
//! `dotenvy` would read other keys than Node does. It replaces `$b` in `a$b` with a variable of the process,
//! and its errors quote the line.

use std::collections::BTreeMap;
use std::fmt;

use super::{SecretFault, is_reference, is_visible, lines, secret_lines};

/// Node also takes backticks for quotes, but Compose and shells don't.
const QUOTES: [char; 2] = ['"', '\''];

/// The variables of a `.env` file. The last assignment of a name counts, and nothing is expanded.
pub struct EnvFile<'a> {
    text: &'a str,
    values: BTreeMap<String, String>,
}

impl<'a> EnvFile<'a> {
    /// Parses a file's text, and skips its invalid lines. Returns `None` if no line assigns a variable, which
    /// is the only rule that tells the two forms of a secret file apart.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        assignments(text).next()?;

        // Node would take the next line for the value of `NAME= `, which has a trailing space.
        let trimmed = lines(text).collect::<Vec<_>>().join("\n");
        let mut values = BTreeMap::new();
        deno_dotenv::parse_env_content_hook(&trimmed, |name, value| {
            values.insert(name.to_owned(), value.to_owned());
        });
        Some(Self { text, values })
    }

    /// Returns the name on each line that assigns a variable.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        assignments(self.text).map(|assignment| assignment.name)
    }

    /// Returns a variable's value without the checks of [`secret`](Self::secret).
    #[must_use]
    pub fn value(&self, variable: &str) -> Option<&str> {
        self.values.get(variable).map(String::as_str)
    }

    /// Returns a variable's value, or `None` if no line sets it.
    ///
    /// # Errors
    ///
    /// [`SecretFault`] if the value is a reference, or another parser could read another one.
    pub fn secret(&self, variable: &'static str) -> Result<Option<&str>, SecretFault> {
        let last = assignments(self.text).filter(|assignment| assignment.name == variable).last();
        let Some(Assignment { line, written, .. }) = last else {
            return Ok(None);
        };

        match self.value(variable) {
            // Compose, Laravel and Next.js expand variables.
            Some(value) if value.starts_with('$') || value.contains("${") || is_reference(value) => {
                Err(SecretFault::Reference)
            }
            Some(value) if is_visible(value) && is_literal(written, value) => Ok(Some(value)),
            _ => Err(SecretFault::Ambiguous { line, variable }),
        }
    }

    /// Like [`secret`](Self::secret), for the variable that the file must set.
    ///
    /// # Errors
    ///
    /// Also [`SecretFault::Unset`].
    pub fn required_secret(&self, variable: &'static str) -> Result<&str, SecretFault> {
        self.secret(variable)?.ok_or(SecretFault::Unset { variable })
    }
}

/// Omits the values.
impl fmt::Debug for EnvFile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EnvFile").finish_non_exhaustive()
    }
}

/// A line that assigns a variable.
struct Assignment<'a> {
    line: usize,
    name: &'a str,
    /// All that follows the `=`, with its quotes and comment.
    written: &'a str,
}

fn assignments(text: &str) -> impl Iterator<Item = Assignment<'_>> {
    secret_lines(text).filter_map(|(line, text)| {
        let (name, written) = assignment(text)?;
        Some(Assignment { line, name, written })
    })
}

/// Splits a line like `export NAME=value` at its `=`. The padding of base64 makes no assignment.
pub(super) fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, written) = line.split_once('=')?;
    let name = name.trim_start_matches("export ").trim_start_matches("export\t").trim();
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte));
    let is_padding = written.bytes().all(|byte| byte == b'=') && !is_snake_case(name);
    if is_name && !is_padding { Some((name, written)) } else { None }
}

/// Whether a word is written like `JWT_SECRET` or `jwt_secret`, as random text is not.
pub(super) fn is_snake_case(word: &str) -> bool {
    word.contains('_') && !(word.contains(char::is_lowercase) && word.contains(char::is_uppercase))
}

/// Whether the text after a `=` is exactly `value`, apart from its quotes and a comment.
fn is_literal(written: &str, value: &str) -> bool {
    // For Compose and shells, a `#` begins a comment only after a space.
    let start = written.trim_start();
    if let Some(quote) = start.chars().next().filter(|first| QUOTES.contains(first)) {
        let is_comment = |rest: &str| rest.starts_with([' ', '\t']) && rest.trim_start().starts_with('#');
        let rest = start.strip_prefix(&format!("{quote}{value}{quote}"));
        return !value.contains(quote) && rest.is_some_and(|rest| rest.is_empty() || is_comment(rest));
    }

    let (before, _) = written.split_once('#').unwrap_or((written, ""));
    before.trim() == value && (before == written || before.ends_with([' ', '\t']))
}
