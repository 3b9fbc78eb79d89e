//! URLs of databases as hosting providers and web frameworks write them. The driver parses what remains without the parameters for TLS.

use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use crate::error::UrlError;
use crate::limits::ADDRESS_TIME;
use crate::tls::{Check, TlsSettings};

/// Parameters that the driver gets. Others are for other drivers, such as `pgbouncer=true` or `schema=public`.
const DRIVER_PARAMETERS: [&str; 18] = [
    "application_name",
    "channel_binding",
    "connect_timeout",
    "dbname",
    "host",
    "hostaddr",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "load_balance_hosts",
    "options",
    "password",
    "port",
    "sslnegotiation",
    "target_session_attrs",
    "tcp_user_timeout",
    "user",
];

pub(crate) fn parse(url: &str) -> Result<(Config, TlsSettings), UrlError> {
    let (scheme, rest) = url.trim().split_once("://").ok_or(UrlError::Form)?;
    // SQLAlchemy names its driver after a plus.
    if !matches!(scheme.split('+').next(), Some("postgres" | "postgresql")) {
        return Err(UrlError::Form);
    }
    let (login, rest) = split_login(rest);
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (mut kept, mut mode, mut tls) = (Vec::new(), None, TlsSettings::default());
    for parameter in query.split('&') {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let value = percent_decode_str(value).decode_utf8_lossy().into_owned();
        match (name, &*value) {
            (_, "") | ("sslcompression" | "sslsni", _) => {}
            ("sslmode", _) => mode = Some(value),
            ("ssl", "true" | "1") => mode = mode.or_else(|| Some("verify-full".to_owned())),
            ("ssl", "false" | "0") => mode = mode.or_else(|| Some("disable".to_owned())),
            ("ssl", _) => mode = mode.or(Some(value)),
            ("sslrootcert", _) => tls.authorities = Some(PathBuf::from(value)),
            ("sslcert", _) => tls.certificate = Some(PathBuf::from(value)),
            ("sslkey", _) => tls.key = Some(PathBuf::from(value)),
            _ if DRIVER_PARAMETERS.contains(&name) => kept.push(parameter.replace('@', "%40")),
            // A typing error must not turn a check off.
            _ if name.to_ascii_lowercase().starts_with("ssl") => {
                return Err(UrlError::Tls(
                    "the parameters for TLS are sslmode, sslrootcert, sslcert and sslkey",
                ));
            }
            _ => {}
        }
    }
    let login = login.map(|login| login.replace('@', "%40") + "@").unwrap_or_default();
    let config = format!("postgres://{login}{place}?{}", kept.join("&")).parse();
    let mut config: Config = config.map_err(|error| UrlError::Part(Box::new(error)))?;
    if config.get_hosts().is_empty() {
        return Err(UrlError::Form);
    }
    config.ssl_mode(apply_mode(mode.as_deref(), &mut tls)?);
    if config.get_application_name().is_none() {
        config.application_name("dunlin");
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(ADDRESS_TIME);
    }
    Ok((config, tls))
}

/// Splits at the last `@` before the parameters, so that no part of a password that lacks its percent-encoding is shown as the host.
fn split_login(rest: &str) -> (Option<&str>, &str) {
    let has_parameter = |text: &str| {
        let query = text.split_once('/').and_then(|(_, path)| path.split_once('?'));
        query.is_some_and(|(_, query)| query.contains('='))
    };
    let mut parts =
        rest.rmatch_indices('@').filter_map(|(index, _)| rest.get(..index).zip(rest.get(index + 1..)));
    parts.find(|(login, _)| !has_parameter(login)).map_or((None, rest), |(login, rest)| (Some(login), rest))
}

/// Sets the check of `sslmode` as libpq does, and returns whether TLS is needed.
fn apply_mode(mode: Option<&str>, tls: &mut TlsSettings) -> Result<SslMode, UrlError> {
    let is_system = tls.authorities.take_if(|path| path.as_os_str() == "system").is_some();
    let has_file = tls.authorities.is_some();
    let (mode, check) = match mode {
        Some("disable") => (SslMode::Disable, Check::Nothing),
        None | Some("allow" | "prefer" | "require" | "verify-ca") if is_system => {
            (SslMode::Require, Check::Name)
        }
        None | Some("allow" | "prefer" | "require" | "verify-ca") if has_file => {
            (SslMode::Require, Check::Authority)
        }
        None | Some("allow" | "prefer") => (SslMode::Prefer, Check::Nothing),
        Some("require" | "no-verify") => (SslMode::Require, Check::Nothing),
        // Public authorities sign a certificate for any owner of a name.
        Some("verify-ca" | "verify-full") => (SslMode::Require, Check::Name),
        Some(_) => {
            return Err(UrlError::Tls(
                "sslmode is disable, allow, prefer, require, verify-ca or verify-full",
            ));
        }
    };
    tls.check = check;
    Ok(mode)
}

/// The first host with its port, and the database.
pub(crate) fn server(config: &Config) -> String {
    let host = config.get_hosts().first().map(|host| match host {
        Host::Tcp(name) if name.contains(':') => format!("[{name}]"),
        Host::Tcp(name) => name.clone(),
        Host::Unix(path) => path.display().to_string(),
    });
    let (port, database) =
        (config.get_ports().first().unwrap_or(&5432), config.get_dbname().or_else(|| config.get_user()));
    format!("{}:{port}/{}", host.unwrap_or_default(), database.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use dunlin_files::chain;

    use super::*;

    #[test]
    fn urls_of_providers_and_frameworks_are_accepted() {
        use {Check::*, SslMode::*};
        for (url, place, mode, check) in [
            ("postgres://u:p@db/app\r\n", "db:5432/app", Prefer, Nothing),
            (
                "postgresql://u:p@db/app?sslmode=require&channel_binding=require",
                "db:5432/app",
                Require,
                Nothing,
            ),
            (
                "postgres://u.ref:p@db:6543/app?pgbouncer=true&supa=base-pooler.x&",
                "db:6543/app",
                Prefer,
                Nothing,
            ),
            ("postgresql+psycopg://u:p@[::1]/app?sslmode=disable", "[::1]:5432/app", Disable, Nothing),
            ("postgres://db/app?user=u@server&password=p&ssl=true", "db:5432/app", Require, Name),
            ("postgres://u:p@db/app?sslmode=require&sslrootcert=ca.pem", "db:5432/app", Require, Authority),
            ("postgres://u:p@db/app?sslrootcert=system", "db:5432/app", Require, Name),
            ("postgres://u:p@db/app?sslmode=verify-ca", "db:5432/app", Require, Name),
            ("postgres://u:p@/app?host=/run/postgresql", "/run/postgresql:5432/app", Prefer, Nothing),
        ] {
            let (config, tls) = parse(url).unwrap_or_else(|error| panic!("{url}: {error}"));
            assert_eq!((&*server(&config), config.get_ssl_mode(), tls.check), (place, mode, check), "{url}");
            assert_eq!(config.get_password(), Some(&b"p"[..]), "{url}");
        }
    }

    #[test]
    fn a_password_may_have_special_characters_and_is_never_shown() {
        for password in ["hunter2@x", "x@hunter2", "x/hunter2?y", "x?hunter2=y", "x:hunter2#y"] {
            let (config, _) = parse(&format!("postgres://u:{password}@db/app?sslmode=require")).unwrap();
            assert_eq!(
                (config.get_password(), &*server(&config)),
                (Some(password.as_bytes()), "db:5432/app")
            );
        }
        for url in [
            "",
            "host=db password=hunter2",
            "mysql://u:hunter2@db/app",
            "postgres://u:hunter2/app",
            "postgres://u:hunter2@/app",
            "postgres://u:hunter2@db/app?sslmode=hunter2",
            "postgres://u:hunter2@db/app?sslmod=require",
            "postgres://u:hunter2@db/app?sslMode=require",
        ] {
            let Err(error) = parse(url) else { panic!("{url} is accepted") };
            assert!(!format!("{} {error:?}", chain(&error)).contains("hunter2"), "{error:?}");
        }
    }
}
