//! Merges settings from a file, the environment and flags, in increasing order of precedence.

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

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use dunlin_api::values::Size;

    use super::*;

    fn file(text: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn an_invalid_value_is_reported_with_its_own_line() {
        for (text, expected) in [
            (
                "[clients]\nlisten = [\n'a:1',\n5]",
                ":4: `clients.listen`: invalid type: integer, expected a string",
            ),
            ("\n[clients.tls]\nkey = 'a.pem'", ":2: `clients.tls`: missing field `certificate`"),
            ("[log]\n\nformat = 5", ":3: `log.format`: expected a word in quotes"),
        ] {
            let file = file(text);
            let sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
            let error = sources.load().unwrap_err().to_string();
            assert!(error.ends_with(expected), "{error}");
        }
    }

    #[test]
    fn the_environment_wins_over_the_file_and_the_command_line_over_both() {
        let file = file("[node]\nname = \"a\"\n[clients]\nlisten = [\"127.0.0.1:1\"]\nunanswered_max = 5\n");
        let mut sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
        assert_eq!(sources.load().unwrap().node.name.as_deref(), Some("a"));
        sources.environment = pairs(&[
            ("DUNLIN_NODE__NAME", "42"),
            ("DUNLIN_CLIENTS__UNANSWERED_MAX", "6"),
            ("DUNLIN_CLIENTS__PACKET_BODY_IN_MAX", "1MiB"),
            ("DUNLIN_AT", "http://elsewhere"),
            ("PATH", "/bin"),
        ]);
        sources.set = pairs(&[
            ("clients.unanswered_max", "7"),
            ("clients.listen", "0.0.0.0:1, 0.0.0.0:2"),
            ("cluster.voters.1", "http://10.0.0.1:7001"),
        ]);
        let config = sources.load().unwrap();
        assert_eq!(config.node.name.as_deref(), Some("42"), "text stays text");
        assert_eq!(config.clients.unanswered_max, 7);
        assert_eq!(config.clients.packet_body_in_max, Size(1 << 20));
        assert_eq!(config.clients.listen, ["0.0.0.0:1", "0.0.0.0:2"]);
        assert_eq!(config.cluster.voters["1"], "http://10.0.0.1:7001");
    }

    #[test]
    fn the_environment_completes_a_section_of_the_file() {
        let file = file("[cluster]\nvoter = { dir = \"log\" }\n");
        let mut sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
        assert!(sources.load().unwrap_err().to_string().contains("missing field `id`"));
        sources.environment = pairs(&[("DUNLIN_CLUSTER__VOTER__ID", "2")]);
        assert_eq!(sources.load().unwrap().cluster.voter.unwrap().id, 2);
    }

    #[test]
    fn a_section_that_variables_leave_incomplete_is_named_and_a_variable_unsets_the_stop_delay() {
        let environment = pairs(&[("DUNLIN_PUSHER__KEY", "a"), ("DUNLIN_PUSHER__SECRET", "b")]);
        let text = Sources { environment, ..Sources::default() }.load().unwrap_err().to_string();
        assert!(text.ends_with("`pusher`: missing field `app_id`"), "{text}");
        let file = file("node.stop_delay = '2s'");
        for (value, is_set) in [("", false), ("none", false), ("1s", true)] {
            let environment = pairs(&[("DUNLIN_NODE__STOP_DELAY", value)]);
            let sources = Sources { file: Some(file.path().to_owned()), environment, ..Sources::default() };
            assert_eq!(sources.load().unwrap().node.stop_delay.is_some(), is_set);
        }
    }

    #[test]
    fn an_unknown_key_is_reported_with_its_line_and_a_suggestion() {
        let file = file("[clients]\nlisten = []\n\nlisen = []\n");
        let error = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
        let text = error.to_string();
        assert!(
            text.contains(".toml:4: there is no setting `clients.lisen`; did you mean `clients.listen`?"),
            "{text}"
        );
        let set = Sources { set: pairs(&[("log.levle", "debug")]), ..Sources::default() };
        let text = set.load().unwrap_err().to_string();
        assert_eq!(text, "--set log.levle: there is no setting `log.levle`; did you mean `log.level`?");
    }

    #[test]
    fn a_value_of_the_wrong_type_is_reported_with_its_source() {
        let file = file("[clients]\nheartbeat_interval = 30\n");
        let error = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
        let text = error.to_string();
        assert!(text.contains(".toml:2: `clients.heartbeat_interval`: invalid type"), "{text}");
        assert!(text.contains("such as \"500ms\""), "{text}");
        let variable = pairs(&[("DUNLIN_CLIENTS__UNANSWERED_MAX", "many")]);
        let text = Sources { environment: variable, ..Sources::default() }.load().unwrap_err().to_string();
        assert!(
            text.starts_with(
                "the variable DUNLIN_CLIENTS__UNANSWERED_MAX: `clients.unanswered_max`: invalid"
            ),
            "{text}"
        );
    }

    #[test]
    fn errors_name_quoted_numbers_and_characters_that_were_pasted_from_a_page() {
        for (text, cause) in [
            ("node.shards = \"2\"", "invalid type: string, expected a whole number without quotes or sign"),
            ("[node]\nname\u{a0}= \"a\"", "the line contains a no-break space"),
            ("clients.api_versions = 1.2.3", "a version or an address needs quotes"),
            ("node.name = “a”", "the line contains typographic quotes"),
        ] {
            let file = file(text);
            let error =
                Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }

    #[test]
    fn empty_variables_are_empty_lists_and_one_value_is_a_list() {
        let file = file("[clients]\nlisten = \"0.0.0.0:1\"\norigins = [\"https://a.example\"]\n");
        let sources = Sources {
            file: Some(file.path().to_owned()),
            environment: pairs(&[
                ("DUNLIN_CLIENTS__ORIGINS", ""),
                ("DUNLIN_CLIENTS__JWT__KEYS", "keys.json"),
                ("DUNLIN_CLIENTS__JWT__AUDIENCES", " "),
                ("DUNLIN_CLIENTS__JWT__ISSUERS", "42"),
                ("DUNLIN_CLUSTER__VOTERS", ""),
                ("DUNLIN_CLIENTS__SEND_QUEUE_BYTES_MAX", "1MiB"),
                ("DUNLIN_CLIENTS__CONNECTIONS_MAX", "none"),
                ("DUNLIN_CLIENTS__COMPRESS_FROM", "none"),
                ("DUNLIN_CLUSTER__VOTER__ID", "1"),
                ("DUNLIN_CLUSTER__VOTER__DIR", "log"),
                ("DUNLIN_CLUSTER__VOTER__JOIN", "True"),
            ]),
            ..Sources::default()
        };
        let config = sources.load().unwrap();
        assert_eq!(config.clients.listen, ["0.0.0.0:1"]);
        assert_eq!(config.clients.origins, [""; 0]);
        let jwt = config.clients.jwt.unwrap();
        assert_eq!((jwt.audiences, jwt.issuers), (Vec::new(), vec!["42".to_owned()]));
        assert!(config.cluster.voters.is_empty() && config.cluster.voter.unwrap().join);
        assert_eq!(config.clients.send_queue_bytes_max, Size(1 << 20));
        assert_eq!((config.clients.connections_max.0, config.clients.compress_from), (None, None));
    }

    #[test]
    fn a_variable_that_comes_from_a_secret_or_a_file_has_the_same_value() {
        let settings = [
            ("DUNLIN_NODE__NAME", "gate-1"),
            ("DUNLIN_NODE__SHARDS", "3"),
            ("DUNLIN_NODE__STOP_TIMEOUT", "15s"),
            ("DUNLIN_CLIENTS__LISTEN", "127.0.0.1:3250,127.0.0.1:3251"),
            ("DUNLIN_CLIENTS__CONNECTIONS_MAX", "5000"),
            ("DUNLIN_CLIENTS__PACKET_BODY_IN_MAX", "128KiB"),
            ("DUNLIN_CLUSTER__VOTERS__1", "http://10.0.0.1:7001"),
            ("DUNLIN_CLUSTER__VOTER__ID", "1"),
            ("DUNLIN_CLUSTER__VOTER__DIR", "/var/lib/dunlin"),
            ("DUNLIN_CLUSTER__VOTER__JOIN", "true"),
            ("DUNLIN_CLUSTER__ETCD__PASSWORD_FILE", "/etc/dunlin/password"),
            ("DUNLIN_ADMIN__TOKEN_FILE", "/etc/dunlin/token"),
            ("DUNLIN_LOG__FORMAT", "json"),
            ("DUNLIN_LOG__LEVEL", "debug"),
        ];
        let load = |change: &dyn Fn(&str) -> String| {
            let environment = settings.map(|(name, value)| (name.to_owned(), change(value))).into();
            Sources { environment, ..Sources::default() }.load().unwrap()
        };
        let expected = load(&str::to_owned);
        assert_eq!((expected.node.name.as_deref(), expected.node.shards), (Some("gate-1"), 3));
        for (before, after) in
            [("", "\n"), ("", "\r\n"), ("", "\r"), (" ", "\n \n"), ("\u{feff}", ""), ("\"", "\"")]
        {
            assert_eq!(load(&|value| format!("{before}{value}{after}")), expected, "{before:?} {after:?}");
        }
    }

    #[test]
    fn names_in_variables_keep_their_case_unless_they_are_all_in_capitals() {
        let environment = pairs(&[
            ("DUNLIN_HTTP_SERVICES__CHAT__SECRET_FILE", "a.secret"),
            ("DUNLIN_HTTP_SERVICES__Chat__URL", "http://app/chat"),
            ("DUNLIN_HTTP_SERVICES__SHOP__SECRET_FILE", "a.secret"),
            ("DUNLIN_HTTP_SERVICES__SHOP__URL", "http://app/shop"),
            ("DUNLIN_Clients__Jwt__Keys", "keys.json"),
            ("DUNLIN_CLIENTS__JWT__CLAIMS__tenantId", "7"),
        ]);
        let config = Sources { environment, ..Sources::default() }.load().unwrap();
        assert_eq!(Vec::from_iter(config.http_services.keys()), ["Chat", "shop"]);
        assert_eq!(config.clients.jwt.unwrap().claims["tenantId"], ["7"]);
    }

    #[test]
    fn claims_are_texts_numbers_booleans_or_lists_and_their_names_can_have_dots() {
        let file = file(
            "[clients.jwt]\nkeys = 'keys.json'\nclaims = { verified = true, level = [1, 'a'], Tid = 'a' }\n",
        );
        let sources = Sources {
            file: Some(file.path().to_owned()),
            environment: pairs(&[("DUNLIN_CLIENTS__JWT__CLAIMS__TID", "b")]),
            set: pairs(&[("clients.jwt.claims.https://game.example/role", "a, b")]),
            ..Sources::default()
        };
        assert_eq!(
            serde_json::json!(sources.load().unwrap().clients.jwt.unwrap().claims),
            serde_json::json!({ "verified": ["true"], "level": ["1", "a"], "Tid": ["b"], "https://game.example/role": ["a", "b"] })
        );
    }

    #[test]
    fn each_setting_is_found_where_it_is_set() {
        let file =
            file("[clients.tls]\nkey = \"a\"\n\n[admin]\ntls.key = \"b\"\n[cluster]\nlisten = \"x\"\n");
        let path = file.path().display();
        let sources = Sources {
            file: Some(file.path().to_owned()),
            environment: pairs(&[("DUNLIN_CLUSTER__VOTERS__1", "http://a:1")]),
            set: pairs(&[("log.level", "info")]),
            ..Sources::default()
        };
        sources.load().unwrap_err();
        let place = |key| sources.place(key).unwrap_or_default();
        assert_eq!(place("clients.tls.key"), format!("{path}:2"));
        assert_eq!(place("admin.tls.key"), format!("{path}:5"));
        assert_eq!(place("cluster.advertise"), format!("{path}:6"), "its section");
        assert_eq!(place("cluster.voters"), "the variable DUNLIN_CLUSTER__VOTERS__1");
        assert_eq!((place("log.level"), place("node.name")), ("--set log.level".to_owned(), String::new()));
    }

    #[test]
    fn files_in_encodings_of_windows_are_read_and_no_error_shows_a_private_key() {
        let text = "[node]\r\nname = \"né\"\r\n";
        let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [format!("\u{feff}{text}").into_bytes(), utf16] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(file.path(), bytes).unwrap();
            let sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
            assert_eq!(sources.load().unwrap().node.name.as_deref(), Some("né"));
        }
        let key = "-----BEGIN PRIVATE KEY-----\\nhunter2";
        let in_place = file(key);
        let text = format!("clients.tls = '{key}'\n");
        let as_value = file(&text);
        for file in [in_place, as_value] {
            let error =
                Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
            let message = format!("{error} {error:?}");
            assert!(message.contains(":1") && !message.contains("hunter2"), "{message}");
        }
    }
}
