//! Parses a URL, or libpq's keyword form `host=db dbname=app`, into named values. Does no I/O. `settings.rs`
//! interprets the values.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use dunlin_files::{EnvFile, SecretFault, is_reference, trimmed};
use percent_encoding::percent_decode_str;

use crate::error::UrlError;

/// The variable that holds the URL in a `.env` file.
const URL_VARIABLE: &str = "DATABASE_URL";

/// libpq variables used as fallbacks for the password and security requirements.
const VARIABLES: [(&str, &str); 17] = [
    ("channel_binding", "PGCHANNELBINDING"),
    ("gssencmode", "PGGSSENCMODE"),
    ("passfile", "PGPASSFILE"),
    ("password", "PGPASSWORD"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("requiressl", "PGREQUIRESSL"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("sslcert", "PGSSLCERT"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslkey", "PGSSLKEY"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
];

/// Variables that select the database. They only apply to URLs without a host, so that the environment
/// cannot redirect a URL that names its server.
const PLACE_VARIABLES: [(&str, &str); 5] = [
    ("dbname", "PGDATABASE"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
];

/// Returns the value of an environment variable.
pub(crate) type Environment<'a> = &'a dyn Fn(&'static str) -> Option<String>;

/// Nonempty values, keyed by libpq parameter name. Stored as bytes, because a password need not be text.
#[derive(Default)]
pub(crate) struct Values(BTreeMap<String, Vec<u8>>);

impl Values {
    pub(crate) fn parse(text: &str, environment: Environment<'_>) -> Result<Self, UrlError> {
        // The keyword form has assignments too, but its names are lowercase, and none has `url` in it.
        let is_variable = |name: &str| name.contains(char::is_uppercase) || name.contains("url");
        match EnvFile::parse(text) {
            Some(file) if file.names().any(is_variable) => Self::parse_env_file(&file, environment),
            _ => Self::parse_url(text, environment),
        }
    }

    fn parse_url(text: &str, environment: Environment<'_>) -> Result<Self, UrlError> {
        let file = without_comments(text);
        let text = trimmed(&file);
        let mut values = Self::default();
        match text.split_once("://") {
            _ if text.is_empty() => return Err(UrlError::Syntax("it is empty")),
            // A vault's URL is rejected below, like that of another database.
            None if is_reference(text) => return Err(SecretFault::Reference.into()),
            Some(_) if text.contains('\n') => {
                return Err(SecretFault::Several { variable: URL_VARIABLE }.into());
            }
            // SQLAlchemy appends its driver name after a plus sign.
            Some((scheme, rest)) if matches!(scheme.split('+').next(), Some("postgres" | "postgresql")) => {
                values.read_url(rest);
            }
            _ => values.read_pairs(text)?,
        }

        // Most other values can appear in errors, including the server's.
        let has_password =
            |value: &[u8]| value.windows(9).any(|part| part.eq_ignore_ascii_case(b"password="));
        if values.0.iter().any(|(name, value)| name != "password" && has_password(value)) {
            return Err(UrlError::Syntax("`password=` follows a wrong separator or an empty value"));
        }

        let has_host = values.0.contains_key("host") || values.0.contains_key("hostaddr");
        // Other drivers spell `sslmode` as `ssl`.
        let names_mode = values.0.contains_key("ssl");
        let demands_tls = values.has("requiressl", "1") || values.has("sslaccept", "strict");
        for (name, variable) in VARIABLES.iter().chain(PLACE_VARIABLES.iter().filter(|_| !has_host)) {
            if values.0.contains_key(*name) {
                continue;
            }
            let Some(value) = environment(variable) else { continue };
            // A variable may strengthen the URL's TLS requirement, but never weaken it.
            let is_overruled = *name == "sslmode"
                && (names_mode || (demands_tls && matches!(&*value, "disable" | "allow" | "prefer")));
            if !is_overruled {
                values.set(name, value.into_bytes());
            }
        }
        Ok(values)
    }

    /// Parses the `DATABASE_URL` of a whole `.env` file. The file's libpq variables count too, because
    /// ignoring its `PGSSLMODE` would weaken TLS. As with dotenv, those of the process take precedence.
    fn parse_env_file(file: &EnvFile<'_>, environment: Environment<'_>) -> Result<Self, UrlError> {
        let url = file.required_secret(URL_VARIABLE)?;

        // An unclear variable is an error only if the URL needs it.
        let fault = OnceCell::new();
        let from_file = |name: &'static str| {
            let value = file.secret(name).map_err(|error| fault.set(error)).ok()?;
            value.map(str::to_owned)
        };
        let values = Self::parse_url(url, &|name| environment(name).or_else(|| from_file(name)))?;
        fault.into_inner().map_or(Ok(values), |fault| Err(fault.into()))
    }

    /// Removes a value.
    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.take_bytes(name).map(|value| String::from_utf8_lossy(&value).into_owned())
    }

    pub(crate) fn take_bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        self.0.remove(name)
    }

    /// The values that were not taken, with their names.
    pub(crate) fn rest(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    fn has(&self, name: &str, value: &str) -> bool {
        self.0.get(name).is_some_and(|found| found == value.as_bytes())
    }

    fn set(&mut self, name: &str, value: Vec<u8>) {
        if !value.is_empty() {
            self.0.insert(name.to_owned(), value);
        }
    }

    /// Parses everything after the scheme. Query parameters override the equivalent URL components.
    fn read_url(&mut self, rest: &str) {
        let mut set = |name: &str, encoded: &str| self.set(name, percent_decode_str(encoded).collect());
        let (login, rest) = split_login(rest);
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (servers, database) = place.split_once('/').unwrap_or((place, ""));
        let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(split_port).unzip();
        set("user", user);
        set("password", password);
        set("host", &hosts.join(","));
        set("port", &ports.join(","));
        set("dbname", database);
        for (name, value) in query.split('&').filter_map(|parameter| parameter.split_once('=')) {
            set(name, value);
        }
    }

    /// Parses one or more `name=value` pairs. Values with spaces are single-quoted, and backslash is the
    /// escape character.
    fn read_pairs(&mut self, mut text: &str) -> Result<(), UrlError> {
        loop {
            let (name, rest) = text.split_once('=').ok_or(UrlError::Form)?;
            let name = name.trim_end();
            let rest = rest.trim_start();
            if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_') {
                return Err(UrlError::Form);
            }

            let is_quoted = rest.starts_with('\'');
            let mut characters = rest.strip_prefix('\'').unwrap_or(rest).chars();
            let mut value = String::new();
            loop {
                match characters.next() {
                    Some('\\') => value.extend(characters.next()),
                    Some('\'') if is_quoted => break,
                    Some(character) if is_quoted || !character.is_whitespace() => value.push(character),
                    None if is_quoted => return Err(UrlError::Syntax("a quote is not closed")),
                    _ => break,
                }
            }

            self.set(name, value.into_bytes());
            text = characters.as_str().trim_start();
            if text.is_empty() {
                return Ok(());
            }
        }
    }
}

/// Splits at the last `@` before the parameters, so that no part of an unencoded password is displayed as the
/// host.
fn split_login(rest: &str) -> (&str, &str) {
    let has_parameter = |text: &str| {
        let query = text.split_once('/').and_then(|(_, path)| path.split_once('?'));
        query.is_some_and(|(_, query)| query.contains('='))
    };
    let mut parts =
        rest.rmatch_indices('@').filter_map(|(index, _)| rest.get(..index).zip(rest.get(index + 1..)));
    parts.find(|(login, _)| !has_parameter(login)).unwrap_or(("", rest))
}

/// Removes comment lines, and a comment after a URL.
fn without_comments(text: &str) -> String {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.map(without_trailing_comment).collect::<Vec<_>>().join("\n")
}

/// A `#` that precedes the URL's `@` belongs to a password that lacks its percent-encoding.
fn without_trailing_comment(line: &str) -> &str {
    let is_comment = |(url, rest): &(&str, &str)| {
        url.contains("://") && url.ends_with([' ', '\t']) && (url.contains('@') || !rest.contains('@'))
    };
    line.match_indices('#')
        .map(|(index, _)| line.split_at(index))
        .find(is_comment)
        .map_or(line, |(url, _)| url)
}

/// Splits `HOST:PORT` or `[ADDRESS]:PORT`. The port may be empty.
fn split_port(server: &str) -> (&str, &str) {
    match server.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, rest)) => (address, rest.strip_prefix(':').unwrap_or(rest)),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}

/// The password in the first line of a `.pgpass` whose fields match host, port, database and user.
pub(crate) fn password_in(file: &str, wanted: [&str; 4]) -> Option<String> {
    file.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let mut fields = vec![String::new()];
        let mut characters = line.chars();
        while let Some(character) = characters.next() {
            match character {
                ':' => fields.push(String::new()),
                '\\' => fields.last_mut()?.extend(characters.next()),
                _ => fields.last_mut()?.push(character),
            }
        }
        let matches = fields.iter().zip(wanted).all(|(field, wanted)| field == "*" || field == wanted);
        if matches { fields.into_iter().nth(wanted.len()) } else { None }
    })
}
