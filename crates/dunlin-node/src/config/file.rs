//! Reads the configuration file and maps settings to line numbers.

use std::ops::Range;
use std::path::{Path, PathBuf};

use dunlin_files::read_text;
use serde_path_to_error::Segment;
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use super::keys::{find, is_section};
use super::sources::{ConfigError, from_table, message};
use super::spelling::suggestion;

/// A TOML file in which all keys are known.
#[derive(Debug, Clone)]
pub(crate) struct ConfigFile {
    path: PathBuf,
    text: String,
    pub(super) table: Table,
}

impl ConfigFile {
    /// Reads the file and checks its keys. Its values are checked later, together with those of the other
    /// sources, which may complete them.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] when the file cannot be read, is not TOML, or has an unknown key.
    pub(super) fn read(path: &Path) -> Result<Self, ConfigError> {
        let text = read_text(path)?;
        let parsed: Result<Table, _> = toml::from_str(&text);
        let table = parsed.map_err(|error| {
            let span = error.span().unwrap_or_default();
            let message = format!("{}{}", message(&error), pasted_character(&text, span.start));
            ConfigError::Syntax { place: place(path, &text, span), message }
        })?;
        let file = Self { path: path.to_owned(), text, table };

        let is_list = |key: &&str| file.table.get(*key).is_some_and(Value::is_array);
        if let Some(key) = ["pusher", "pusher_apps"].into_iter().find(is_list) {
            let from = file.place(key).unwrap_or_else(|| path.display().to_string());
            let message =
                "is not a list; write [pusher], and [pusher_apps.NAME] for each additional application";
            return Err(ConfigError::Value { from, key: key.to_owned(), message: message.to_owned() });
        }

        match unknown("", &file.table) {
            Some(key) => {
                let from = file.place(&key).unwrap_or_else(|| path.display().to_string());
                Err(ConfigError::Unknown { from, suggestion: suggestion(&key), key })
            }
            None => Ok(file),
        }
    }

    /// Checks the values of the file alone.
    ///
    /// # Errors
    ///
    /// [`ConfigError::Value`] for the first invalid one.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let Err(error) = from_table(self.table.clone()) else { return Ok(()) };
        let (key, span) = locate(&self.text, error.path()).unwrap_or_else(|| ("a setting".to_owned(), 0..0));
        Err(ConfigError::Value {
            from: place(&self.path, &self.text, span),
            key,
            message: message(error.inner()),
        })
    }

    /// File and line of a key, or else of its section.
    pub(super) fn place(&self, key: &str) -> Option<String> {
        let table = DeTable::parse(&self.text).ok()?;
        let mut table = table.get_ref();
        let mut span = None;
        for name in key.split('.') {
            let Some((name, value)) = table.get_key_value(name) else { break };
            span = Some(name.span());
            let Some(inner) = value.get_ref().as_table() else { break };
            table = inner;
        }
        span.map(|span| place(&self.path, &self.text, span))
    }
}

/// The key of the value at `path`, and the position of that value in the text.
fn locate(text: &str, path: &serde_path_to_error::Path) -> Option<(String, Range<usize>)> {
    let root = DeValue::Table(DeTable::parse(text).ok()?.into_inner());
    let mut value = &root;
    let mut span = None;
    let mut names = Vec::new();
    for segment in path {
        let inner = match segment {
            Segment::Map { key } => {
                names.push(key.as_str());
                value.get(key.as_str())?
            }
            Segment::Seq { index } => value.get(*index)?,
            Segment::Enum { .. } | Segment::Unknown => break,
        };
        value = inner.get_ref();
        span = Some(inner.span());
    }
    Some((names.join("."), span?))
}

fn place(path: &Path, text: &str, span: Range<usize>) -> String {
    format!("{}:{}", path.display(), line_index(text, span.start) + 1)
}

fn line_index(text: &str, at: usize) -> usize {
    text.bytes().take(at).filter(|byte| *byte == b'\n').count()
}

/// Identifies a lookalike character, typically pasted from a web page, on the line with a syntax error.
fn pasted_character(text: &str, at: usize) -> &'static str {
    let line = text.lines().nth(line_index(text, at)).unwrap_or_default();
    if line.contains(|character: char| character.is_whitespace() && !character.is_ascii()) {
        "; the line contains a no-break space or similar character, so replace it with a plain space"
    } else if line.contains(['“', '”', '‘', '’']) {
        "; the line contains typographic quotes, so replace them with straight ones"
    } else {
        ""
    }
}

/// Returns the first key of a table that is not a setting.
fn unknown(path: &str, table: &Table) -> Option<String> {
    table.iter().find_map(|(name, value)| {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        match value {
            _ if find(&path).is_some() => None,
            Value::Table(inner) if is_section(&path) => unknown(&path, inner),
            // Deserialization later rejects a section that isn't a table.
            _ if is_section(&path) => None,
            _ => Some(path),
        }
    })
}
