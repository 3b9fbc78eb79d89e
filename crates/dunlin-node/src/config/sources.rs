//! Merges settings from a file, the environment and flags, in increasing order of precedence.

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::OnceLock;

use dunlin_files::FileError;
use toml::{Table, Value};

use super::addresses;
use super::file::ConfigFile;
use super::inherit::Inherited;
use super::keys::find;
use super::program::Program;
use super::secrets::hide_misplaced;
use super::sections::Config;
use super::spelling::suggestion;
use super::variables::{Misspelled, misspelled, path_of, variable_of};
use crate::cli::trimmed;

/// The sources of settings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sources {
    /// Path of the TOML file.
    pub(crate) file: Option<PathBuf>,
    /// The settings that stand in for a missing `file`.
    pub(crate) fallback: Table,
    /// Environment variables. Those that begin with `DUNLIN_` and name a section are settings.
    pub(crate) environment: Vec<(String, String)>,
    /// Keys and values of `--set`.
    pub(crate) set: Vec<(String, String)>,
    /// What the program has configured in Rust.
    pub(crate) program: Program,
    /// The file as it was read, since a pipe can be read only once.
    pub(crate) read: OnceLock<ConfigFile>,
}

/// An error loading settings. Errors never quote the file, since a file passed by mistake could contain a
/// key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is not TOML.
    #[error("{place}: {message}")]
    Syntax {
        /// File and line.
        place: String,
        /// The cause.
        message: String,
    },
    /// There is no such setting.
    #[error("{from}: there is no setting `{key}`{}", meant(suggestion.as_deref()))]
    Unknown {
        /// File and line, or flag.
        from: String,
        /// The unknown key.
        key: String,
        /// A similar key that exists.
        suggestion: Option<String>,
    },
    /// A variable looks like a setting, but isn't one.
    #[error("the variable {name} is not a setting; {}", fix(suggestion.as_deref()))]
    Variable {
        /// Its name.
        name: String,
        /// A similar variable that is a setting.
        suggestion: Option<String>,
    },
    /// A value of the wrong type.
    #[error("{from}: `{key}`: {message}")]
    Value {
        /// File and line, variable or flag.
        from: String,
        /// The setting.
        key: String,
        /// The cause, and what to write instead.
        message: String,
    },
}

fn meant(suggestion: Option<&str>) -> String {
    suggestion.map(|key| format!("; did you mean `{key}`?")).unwrap_or_default()
}

fn fix(suggestion: Option<&str>) -> String {
    match suggestion {
        Some(variable) => format!("write {variable} instead, or unset it"),
        None => {
            "unset it, or find the setting with `check-config --keys`, and write each dot as __".to_owned()
        }
    }
}

impl Sources {
    /// Reads and merges all sources.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] for the first source that cannot be used.
    pub(crate) fn load(&self) -> Result<Config, ConfigError> {
        let file = match &self.file {
            Some(path) => {
                let file = ConfigFile::read(path)?;
                Some(self.read.get_or_init(|| file))
            }
            None => None,
        };

        let table = file.map_or(&self.fallback, |file| &file.table).clone();
        let overrides = self.overrides();

        let error = match self.merge(&table, &overrides, None)? {
            Ok(config) => {
                self.check_spelling(&table, &config)?;
                return Ok(config);
            }
            Err(error) => error,
        };

        if let Some(file) = file {
            file.check()?;
        }

        // An override is invalid if the settings are valid without it.
        let is_invalid = |at: &usize| matches!(self.merge(&table, &overrides, Some(*at)), Ok(Ok(_)));
        let (from, key) = match (0..overrides.len()).find(is_invalid) {
            Some(at) => (overrides[at].from.clone(), overrides[at].path.clone()),
            None => {
                let key = error.path().to_string();
                let is_from_code = self.program.values.contains_key(&*key);
                let unplaced = if is_from_code { "your code" } else { "the configuration" };
                (self.place(&key).unwrap_or_else(|| unplaced.to_owned()), key)
            }
        };
        Err(ConfigError::Value { from, key, message: message(error.inner()) })
    }

    /// Merges the table of the file with the overrides, except for the one at position `without`.
    fn merge(
        &self,
        file: &Table,
        overrides: &[Override<'_>],
        without: Option<usize>,
    ) -> Result<Result<Config, ValueError>, ConfigError> {
        let mut table = file.clone();
        for (at, one) in overrides.iter().enumerate() {
            if without != Some(at) {
                put(&mut table, &one.path, one.text).map_err(|error| error.into_config_error(one))?;
            }
        }

        hide_misplaced(&mut table);
        addresses::resolve(&mut table, &self.environment).map_err(|(key, message)| {
            let from = self.place(&key).unwrap_or_else(|| "the configuration".to_owned());
            ConfigError::Value { from, key, message }
        })?;
        let inherited = Inherited::fill(&mut table, &self.program);
        Ok(from_table(table).map(|config| Config { inherited, ..config }))
    }

    /// Where a setting or a section is set: variables, flags, or a line of the file that [`load`](Self::load)
    /// has read. `None` for defaults.
    pub(crate) fn place(&self, key: &str) -> Option<String> {
        let is_within = |inner: &str, outer: &str| {
            inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let overrides = self.overrides();
        if let Some(last) = overrides.iter().rfind(|one| is_within(key, &one.path)) {
            return Some(last.from.clone());
        }
        let within = overrides.iter().filter(|one| is_within(&one.path, key)).map(|one| &*one.from);
        match within.collect::<Vec<_>>() {
            none if none.is_empty() => self.read.get()?.place(key),
            several => Some(several.join(", ")),
        }
    }

    /// Rejects a variable that was meant as a setting, unless `config` has that value anyway.
    fn check_spelling(&self, file: &Table, config: &Config) -> Result<(), ConfigError> {
        for (name, text) in &self.environment {
            let Some(Misspelled { meant }) = misspelled(name, text, config) else { continue };
            if let Some(path) = &meant {
                let mut overrides = self.overrides();
                overrides.push(Override::of_variable(name, path.clone(), text));
                if matches!(self.merge(file, &overrides, None), Ok(Ok(corrected)) if corrected == *config) {
                    continue;
                }
            }
            return Err(ConfigError::Variable {
                name: name.clone(),
                suggestion: meant.as_deref().map(variable_of),
            });
        }
        Ok(())
    }

    /// Overrides from variables and flags, in increasing order of precedence.
    fn overrides(&self) -> Vec<Override<'_>> {
        let variables = self.environment.iter();
        let variables = variables
            .filter_map(|(name, text)| Some(Override::of_variable(name, path_of(name, text)?, text)));
        // The first variable of a service determines its name, so those that spell it out come first.
        let mut variables: Vec<_> = variables.collect();
        variables.sort_by_key(|variable| !variable.path.contains(char::is_uppercase));
        let flags = self.set.iter().map(|(key, text)| Override {
            from: format!("--set {key}"),
            variable: None,
            path: key.clone(),
            text: trimmed(text),
        });
        variables.into_iter().chain(flags).collect()
    }
}

/// A single setting from a variable or a flag.
struct Override<'a> {
    from: String,
    variable: Option<&'a str>,
    path: String,
    text: &'a str,
}

impl<'a> Override<'a> {
    fn of_variable(name: &'a str, path: String, text: &'a str) -> Self {
        Self { from: format!("the variable {name}"), variable: Some(name), path, text: trimmed(text) }
    }
}

/// An invalid value, with the path of its setting.
pub(super) type ValueError = serde_path_to_error::Error<toml::de::Error>;

/// The only place that deserializes the settings, because each extra deserializer would monomorphize every
/// section again.
pub(super) fn from_table(table: Table) -> Result<Config, ValueError> {
    serde_path_to_error::deserialize(Value::Table(table))
}

/// Parses settings that are known to be valid.
#[cfg(test)]
pub(crate) fn from_text(text: &str) -> Config {
    from_table(text.parse().unwrap()).unwrap()
}

/// Formats a value error. Never quotes a mistyped value, a URL or a PEM file, since they may contain secrets.
pub(super) fn message(error: &toml::de::Error) -> String {
    let message = error.message();
    if message.contains("-----BEGIN ") {
        return "expected a file path, found the contents of a PEM file".to_owned();
    }

    let quoted = message.find(['`', '"']).and_then(|at| message.split_at_checked(at));
    let line = match quoted {
        Some((before, rest)) if before.starts_with("invalid ") || rest.contains(['@', '?']) => {
            let after =
                rest.rfind(", expected").or_else(|| rest.rfind(" is not ")).and_then(|at| rest.get(at..));
            let before = if before.is_empty() { "the value" } else { before.trim_end() };
            after.map_or_else(|| message.to_owned(), |after| format!("{before}{after}"))
        }
        _ => message.to_owned(),
    };

    let line = line.lines().next().unwrap_or_default();
    match line.rsplit_once("expected ") {
        Some((before, "u16")) => format!("{before}expected a number from 0 to {} without quotes", u16::MAX),
        Some((before, "u32" | "u64" | "usize")) => {
            format!("{before}expected a whole number without quotes or sign")
        }
        Some(("invalid float, ", "nothing")) => {
            "invalid number; a version or an address needs quotes".to_owned()
        }
        Some((_, "string only")) => "expected a word in quotes".to_owned(),
        _ => line.to_owned(),
    }
}

/// Why an override cannot be merged.
enum PutError {
    /// There is no such setting.
    Unknown,
    /// The setting's parent is not a section.
    NotASection,
    /// The value had bytes that aren't UTF-8.
    NotText,
}

impl PutError {
    fn into_config_error(self, failed: &Override<'_>) -> ConfigError {
        let from = failed.from.clone();
        let key = failed.path.clone();
        let message = match (self, failed.variable) {
            (Self::Unknown, None) => return ConfigError::Unknown { suggestion: suggestion(&key), from, key },
            (Self::Unknown, Some(name)) => {
                let meant = suggestion(&key).filter(|path| find(path).is_some());
                return ConfigError::Variable {
                    name: name.to_owned(),
                    suggestion: meant.as_deref().map(variable_of),
                };
            }
            (Self::NotASection, _) => "is nested under a setting that is not a section",
            (Self::NotText, _) => "is not UTF-8 text",
        };
        ConfigError::Value { from, key, message: message.to_owned() }
    }
}

/// Inserts a setting into a table, parsing the value according to the setting's type.
fn put(table: &mut Table, path: &str, text: &str) -> Result<(), PutError> {
    let key = find(path).ok_or(PutError::Unknown)?;
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(PutError::NotText);
    }

    let depth = key.path.split('.').count();
    let parsed = || toml::from_str::<Table>(&format!("value = {text}")).ok()?.remove("value");
    let value = match (&*key.kind, parsed()) {
        _ if key.is_text() || path.split('.').count() > depth => Value::String(text.to_owned()),
        ("list", Some(list @ Value::Array(_))) => list,
        ("list", _) => Value::String(text.to_owned()),
        ("table", _) if text.trim().is_empty() => Value::Table(Table::new()),
        (_, Some(value)) => value,
        (_, None) => match text.to_lowercase().parse() {
            // Some languages write `True`.
            Ok(is_set) => Value::Boolean(is_set),
            Err(_) => Value::String(text.to_owned()),
        },
    };
    let mut table = table;
    // Table keys, such as claim and label names, can contain dots.
    let mut names = path.splitn(depth + usize::from(key.is_table()), '.').peekable();
    while let Some(name) = names.next() {
        // An uppercase variable matches names case-insensitively.
        let known = table.keys().find(|known| known.eq_ignore_ascii_case(name));
        let name = match known {
            Some(known) if !table.contains_key(name) => known.clone(),
            _ => name.to_owned(),
        };
        if names.peek().is_none() {
            table.insert(name, value);
            break;
        }
        let inner = table.entry(name).or_insert_with(|| Value::Table(Table::new()));
        table = inner.as_table_mut().ok_or(PutError::NotASection)?;
    }
    Ok(())
}
