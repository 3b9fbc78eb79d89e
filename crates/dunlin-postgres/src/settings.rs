//! Interprets a URL's values as servers, credentials and TLS checks. Does no I/O.
//!
//! Invariant: a security requirement is either met or rejected. Other unknown values, such as
//! `pgbouncer=true` or `schema=public`, are meant for other drivers and are ignored.

#[cfg(test)]
mod tests;

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode, TargetSessionAttrs};

use crate::error::UrlError;
use crate::tls::{Check, TlsSettings};
use crate::url::{Environment, Values};

const PORT: u16 = 5432;

/// Values that the driver reads itself.
const FOR_DRIVER: [&str; 11] = [
    "application_name",
    "channel_binding",
    "dbname",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "options",
    "sslnegotiation",
    "tcp_user_timeout",
    "user",
];

/// Parameters that the driver or rustls doesn't support, each with its harmless values.
const UNSUPPORTED: [(&str, &[&str]); 8] = [
    ("gssencmode", &["disable", "prefer"]),
    ("requirepeer", &[]),
    ("service", &[]),
    ("sslcertmode", &["allow"]),
    ("sslcrl", &[]),
    ("sslcrldir", &[]),
    ("sslidentity", &[]),
    ("sslpassword", &[]),
];

/// A database, and how to connect to it.
pub(crate) struct Settings {
    /// At least one.
    pub(crate) servers: Vec<Server>,
    /// The driver's configuration, except for the server.
    pub(crate) login: Config,
    pub(crate) tls: TlsSettings,
    /// The `.pgpass` for a login without a password.
    pub(crate) password_file: Option<PathBuf>,
    /// How long to wait before trying the next address.
    pub(crate) address_time: Option<Duration>,
    /// Whether a node starts with a random server.
    pub(crate) is_shuffled: bool,
    /// The pool size that the URL sets for other drivers.
    pub(crate) connections_max: Option<usize>,
}

/// One of the hosts of a URL. It is displayed as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Server {
    /// A name, an address, or the directory of a Unix socket.
    pub(crate) host: String,
    /// Bypasses name resolution.
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: u16,
}

impl Settings {
    pub(crate) fn parse(url: &str, environment: Environment<'_>) -> Result<Self, UrlError> {
        let values = &mut Values::parse(url, environment)?;
        for (name, harmless) in UNSUPPORTED {
            if values.take(name).is_some_and(|value| !harmless.contains(&&*value)) {
                return Err(UrlError::Unsupported(name));
            }
        }

        let servers = servers(values)?;
        let mut login = login(values)?;
        let (mode, tls) = tls(values)?;
        login.ssl_mode(mode);

        let address_time = match number::<i32>(values, "connect_timeout")? {
            Some(seconds @ 1..) => Some(Duration::from_secs(seconds.unsigned_abs().into())),
            _ => None,
        };
        let connections_max = match values.take("connection_limit").map(|limit| limit.parse()) {
            Some(Ok(limit @ 1..)) => Some(limit),
            _ => None,
        };
        let in_home = || environment("HOME").map(|home| PathBuf::from(home).join(".pgpass"));
        let settings = Self {
            servers,
            login,
            tls,
            password_file: values.take("passfile").map(PathBuf::from).or_else(in_home),
            address_time,
            is_shuffled: values.take("load_balance_hosts").is_some_and(|order| order == "random"),
            connections_max,
        };

        // A typo must not disable a check.
        let is_about_tls = |(name, value): (&str, &[u8])| {
            name.to_ascii_lowercase().starts_with("ssl")
                || value == b"require"
                || value.starts_with(b"verify-")
        };
        if values.rest().any(is_about_tls) {
            return Err(UrlError::Tls(
                "the supported TLS parameters are sslmode, sslrootcert, sslcert and sslkey",
            ));
        }
        Ok(settings)
    }

    pub(crate) fn database(&self) -> &str {
        self.login.get_dbname().or_else(|| self.login.get_user()).unwrap_or_default()
    }
}

impl Server {
    pub(crate) fn is_socket(&self) -> bool {
        self.address.is_none() && self.host.starts_with('/')
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

fn number<T: FromStr>(values: &mut Values, name: &'static str) -> Result<Option<T>, UrlError> {
    values.take(name).map(|text| text.parse().map_err(|_| UrlError::Value(name))).transpose()
}

/// The host, address and port lists must be the same length, except that a single port applies to all hosts.
fn servers(values: &mut Values) -> Result<Vec<Server>, UrlError> {
    let mut list = |name| -> Vec<String> {
        values.take(name).iter().flat_map(|text| text.split(',')).map(str::to_owned).collect()
    };
    let hosts = list("host");
    let addresses = list("hostaddr");
    let ports = list("port");

    let count = hosts.len().max(addresses.len());
    if count == 0 {
        return Err(UrlError::Form);
    }
    let fits = |list: &[String]| list.is_empty() || list.len() == count;
    if !fits(&hosts) || !fits(&addresses) || !(fits(&ports) || ports.len() == 1) {
        return Err(UrlError::Part("host, hostaddr and port are lists of different lengths".into()));
    }

    let server = |index: usize| {
        let at = |list: &[String]| match list.get(index).or(list.first()) {
            Some(text) if !text.is_empty() => Some(text.clone()),
            _ => None,
        };
        let address =
            at(&addresses).map(|text| text.parse().map_err(|_| UrlError::Value("hostaddr"))).transpose()?;
        let port = at(&ports)
            .map_or(Ok(PORT), |text| text.parse().map_err(|_| UrlError::Part("invalid port".into())))?;
        Ok(Server { host: at(&hosts).or_else(|| at(&addresses)).ok_or(UrlError::Form)?, address, port })
    };
    (0..count).map(server).collect()
}

fn login(values: &mut Values) -> Result<Config, UrlError> {
    let pairs = FOR_DRIVER.iter().filter_map(|name| {
        let value = values.take(name)?.replace('\\', "\\\\").replace('\'', "\\'");
        Some(format!("{name}='{value}' "))
    });
    let mut login: Config =
        pairs.collect::<String>().parse().map_err(|error| UrlError::Part(Box::new(error)))?;

    if let Some(password) = values.take_bytes("password") {
        login.password(password);
    }
    if let Some(count) = number(values, "keepalives_count")? {
        login.keepalives_retries(count);
    }
    if login.get_application_name().is_none() {
        login.application_name("dunlin");
    }

    login.target_session_attrs(match values.take("target_session_attrs").as_deref() {
        // Nodes need to write, so they can't use a standby.
        None | Some("read-write" | "primary" | "prefer-standby") => TargetSessionAttrs::ReadWrite,
        Some("read-only" | "standby") => TargetSessionAttrs::ReadOnly,
        Some("any") => TargetSessionAttrs::Any,
        Some(_) => return Err(UrlError::Value("target_session_attrs")),
    });

    if let Some(methods) = values.take("require_auth") {
        let has = |method| methods.split(',').any(|listed| listed == method);
        if !has("scram-sha-256") && (!methods.starts_with('!') || has("!scram-sha-256")) {
            return Err(UrlError::Unsupported("require_auth without scram-sha-256"));
        }
        // This is the only way to make the driver reject all other methods.
        login.channel_binding(ChannelBinding::Require);
    }
    Ok(login)
}

/// Returns whether TLS is needed, and its checks.
fn tls(values: &mut Values) -> Result<(SslMode, TlsSettings), UrlError> {
    let mut path = |name| values.take(name).map(PathBuf::from);
    let authorities = path("sslrootcert");
    let certificate = path("sslcert");
    let key = path("sslkey");
    let mut tls = TlsSettings { authorities, certificate, key, ..TlsSettings::default() };
    tls.needs_1_3 = is_1_3(values, "ssl_min_protocol_version")?.unwrap_or(false);
    tls.excludes_1_3 = !is_1_3(values, "ssl_max_protocol_version")?.unwrap_or(true);
    for harmless in ["sslcompression", "sslkeylogfile", "sslsni"] {
        values.take(harmless);
    }

    let mode = mode(values)?;
    let is_system = tls.authorities.as_ref().is_some_and(|path| path.as_os_str() == "system");
    if is_system {
        tls.authorities = None;
    }
    let has_file = tls.authorities.is_some();
    let (mode, check) = match mode.as_deref() {
        Some("disable") => (SslMode::Disable, Check::Nothing),
        None | Some("allow" | "prefer" | "require" | "verify-ca") if is_system => {
            (SslMode::Require, Check::Name)
        }
        None | Some("allow" | "prefer" | "require" | "verify-ca") if has_file => {
            (SslMode::Require, Check::Authority)
        }
        None | Some("allow" | "prefer") => (SslMode::Prefer, Check::Nothing),
        Some("require" | "no-verify") => (SslMode::Require, Check::Nothing),
        // Public CAs issue certificates to any domain owner.
        Some("verify-ca" | "verify-full") => (SslMode::Require, Check::Name),
        Some(_) => {
            return Err(UrlError::Tls(
                "sslmode must be disable, allow, prefer, require, verify-ca or verify-full",
            ));
        }
    };
    Ok((mode, TlsSettings { check, ..tls }))
}

/// Reads `sslmode`, or its equivalent in Prisma, other drivers and older versions of libpq.
fn mode(values: &mut Values) -> Result<Option<String>, UrlError> {
    let mode = values.take("sslmode");
    let ssl = values.take("ssl");
    let old = values.take("requiressl");
    let ssl = ssl.map(|ssl| match &*ssl {
        "true" | "1" => "verify-full".to_owned(),
        "false" | "0" => "disable".to_owned(),
        _ => ssl,
    });
    let old = if old.as_deref() == Some("1") { Some("require".to_owned()) } else { None };
    let mode = mode.or(ssl).or(old);
    match values.take("sslaccept").as_deref() {
        Some("strict") if mode.as_deref() != Some("disable") => Ok(Some("verify-full".to_owned())),
        None | Some("strict" | "accept_invalid_certs") => Ok(mode),
        Some(_) => Err(UrlError::Tls("sslaccept must be strict or accept_invalid_certs")),
    }
}

/// Whether a TLS version bound is 1.3. Older versions count as 1.2, the oldest that rustls supports.
fn is_1_3(values: &mut Values, name: &'static str) -> Result<Option<bool>, UrlError> {
    let is_1_3 = |version: String| match &*version.to_ascii_lowercase() {
        "tlsv1.3" => Ok(true),
        "tlsv1" | "tlsv1.1" | "tlsv1.2" => Ok(false),
        _ => Err(UrlError::Value(name)),
    };
    values.take(name).map(is_1_3).transpose()
}
