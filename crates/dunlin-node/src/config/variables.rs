//! Tells which setting an environment variable names, or was meant to name.
//!
//! Others use our prefix too: the command line (`DUNLIN_AT`), the user's web app (`DUNLIN_URL`), and
//! platforms that describe a service called `dunlin` (`DUNLIN_PORT`). So an unknown variable is only a
//! mistake if it resembles a setting.

use super::keys::find;
use super::sections::Config;
use super::spelling::respelled;

/// Prefix of environment variables with settings.
const PREFIX: &str = "DUNLIN_";

/// The section separator in variable names.
const SEPARATOR: &str = "__";

/// Credentials that a web app holds under these names. A node without them admits no caller.
const APP_SETTINGS: [&str; 4] = ["api.key", "pusher.app_id", "pusher.key", "pusher.secret"];

/// Beginnings of names that can only be meant for a node.
const NODE_SECTIONS: [&str; 2] = ["CLIENTS_", "CLUSTER_TLS_"];

/// A variable that sets nothing, but looks as if it should.
pub(super) struct Misspelled {
    /// The path of the setting that it resembles.
    pub(super) meant: Option<String>,
}

/// Returns the path that a variable sets, which may be unknown.
pub(super) fn path_of(name: &str, value: &str) -> Option<String> {
    let name = name.strip_prefix(PREFIX)?;
    let key = find(&name.to_lowercase().replace(SEPARATOR, "."));
    if key.is_none() && is_injected(name, value) {
        return None;
    }

    // Operator-chosen names keep their case unless they are all uppercase.
    let names = name.split(SEPARATOR).enumerate().map(|(position, name)| {
        let is_kept =
            name.contains(char::is_lowercase) && key.is_some_and(|key| key.has_free_name_at(position));
        if is_kept { name.to_owned() } else { name.to_lowercase() }
    });
    Some(names.collect::<Vec<_>>().join(".")).filter(|path| path.contains('.'))
}

/// Returns the variable that sets a path.
pub(super) fn variable_of(path: &str) -> String {
    let names = path
        .split('.')
        .map(|name| if name.contains(char::is_uppercase) { name.to_owned() } else { name.to_uppercase() });
    format!("{PREFIX}{}", names.collect::<Vec<_>>().join(SEPARATOR))
}

/// Judges a variable for a node whose other sources result in `config`.
pub(super) fn misspelled(name: &str, value: &str, config: &Config) -> Option<Misspelled> {
    let (first, rest) = name.split_once('_')?;
    let is_ours = strsim::osa_distance(&format!("{}_", first.to_uppercase()), PREFIX) <= 1;
    if !is_ours || path_of(name, value).is_some() || is_injected(rest, value) {
        return None;
    }

    let rest = if rest.contains(char::is_uppercase) && rest.contains(char::is_lowercase) {
        rest.to_owned()
    } else {
        rest.to_lowercase()
    };
    let meant = respelled(&rest).or_else(|| missing_login(&rest, config));
    let is_for_node = match &meant {
        Some(path) => !may_be_for_app(path, config),
        None => NODE_SECTIONS.iter().any(|section| rest.to_uppercase().starts_with(section)),
    };
    if is_for_node { Some(Misspelled { meant }) } else { None }
}

/// Finds the setting for a name such as `JWT_SECRET`, which lacks its section. If the node has logins, the
/// variable is taken for the web app's.
fn missing_login(name: &str, config: &Config) -> Option<String> {
    let path = respelled(&format!("clients_{name}"))?;
    let is_login = path.starts_with("clients.jwt.") || path.starts_with("clients.login.");
    if is_login && config.clients.jwt.is_none() && config.clients.login.is_none() { Some(path) } else { None }
}

/// Whether others need this setting's value too, and the node is closed without it.
fn may_be_for_app(path: &str, config: &Config) -> bool {
    let has_admin_token = config.admin.token.is_some() || config.admin.token_file.is_some();
    APP_SETTINGS.contains(&path) || (path == "admin.token" && has_admin_token)
}

/// Whether Kubernetes or a Docker link sets this variable for a service whose name begins with `dunlin`.
/// `name` lacks the prefix.
fn is_injected(name: &str, value: &str) -> bool {
    let name = format!("_{name}");
    let is_endpoint = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let has_port_number = name.split("_PORT_").skip(1).any(|rest| rest.starts_with(char::is_numeric));
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.ends_with("_PORT") && is_endpoint)
        || has_port_number
        // A link passes on the container's path and its variables.
        || (name.ends_with("_NAME") && value.starts_with('/'))
        || name.split_once("_ENV_").is_some_and(|(alias, _)| !alias.contains(SEPARATOR))
}

#[cfg(test)]
mod tests {
    use crate::config::Sources;

    fn load(settings: &str, variables: &str) -> Result<(), String> {
        let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap_or((pair, "x")));
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let sources = Sources { fallback: settings.parse().unwrap(), environment, ..Sources::default() };
        sources.load().map(drop).map_err(|error| error.to_string())
    }

    #[test]
    fn a_misspelled_variable_is_an_error_that_names_the_right_one() {
        for (name, meant) in [
            ("DUNLIN_CLIENTS_JWT_SECRET", "DUNLIN_CLIENTS__JWT__SECRET"),
            ("DUNLIN_CLIENT_JWT_SECERT", "DUNLIN_CLIENTS__JWT__SECRET"),
            ("DUNLIN_CLIENTS__JWT_SECRET", "DUNLIN_CLIENTS__JWT__SECRET"),
            ("DUNLIN__CLIENTS__JWT__SECRET", "DUNLIN_CLIENTS__JWT__SECRET"),
            ("DUNLN_CLIENTS__JWT__SECRET", "DUNLIN_CLIENTS__JWT__SECRET"),
            ("dunlin_clients__jwt__secret", "DUNLIN_CLIENTS__JWT__SECRET"),
            ("DUNLIN_JWT_SECRET", "DUNLIN_CLIENTS__JWT__SECRET"),
            ("DUNLIN_LOGIN_URL", "DUNLIN_CLIENTS__LOGIN__URL"),
            ("DUNLIN_ADMIN_TOKEN", "DUNLIN_ADMIN__TOKEN"),
            ("DUNLIN_LOG_LEVEL", "DUNLIN_LOG__LEVEL"),
            ("DUNLIN_CHANNELS_TEAM_CHAT_ALLOW", "DUNLIN_CHANNELS__TEAM_CHAT__ALLOW"),
            ("DUNLIN_HTTP_SERVICES_Chat_URL", "DUNLIN_HTTP_SERVICES__Chat__URL"),
        ] {
            let expected =
                format!("the variable {name} is not a setting; write {meant} instead, or unset it");
            assert_eq!(load("", &format!("{name}=hunter2")), Err(expected));
        }
        for name in ["DUNLIN_CLIENTS_JWKS_URL", "DUNLIN_CLUSTER_TLS_CERT", "DUNLIN_NODE__DEFAULTS"] {
            let error = load("", name).unwrap_err();
            assert!(error.starts_with(&format!("the variable {name} is not a setting; unset it")), "{error}");
        }
    }

    #[test]
    fn a_misspelled_variable_is_harmless_only_if_its_setting_has_the_same_value() {
        let settings = "clients.jwt.secret = 'development'";
        assert!(load(settings, "DUNLIN_CLIENTS_JWT_SECRET=production").is_err());
        assert_eq!(load(settings, "DUNLIN_CLIENTS_JWT_SECRET=development"), Ok(()));
    }

    #[test]
    fn variables_of_platforms_are_ignored_for_any_service_name() {
        for service in ["", "_GATE", "_CLIENTS", "_NODE", "_CLUSTER", "_API", "_CLUSTER_TLS", "_A__B", "__1"]
        {
            let variables = "@_PORT=tcp://10.0.0.1:3250 @_SERVICE_HOST @_SERVICE_PORT @_SERVICE_PORT_CLIENTS \
                @_PORT_3250_TCP @_PORT_3250_TCP_ADDR @_PORT_3250_TCP_PORT @_PORT_3250_TCP_PROTO \
                @_NAME=/web/dunlin DUNLIN_ENV_DUNLIN_CLIENTS__LISTEN DUNLIN_CLIENTS_ENV_PATH";
            assert_eq!(load("", &variables.replace('@', &format!("DUNLIN{service}"))), Ok(()), "{service}");
        }
    }

    #[test]
    fn variables_of_our_tools_and_of_web_apps_are_ignored() {
        let names = "API AT CERTIFICATE CHAT CI_CACHE CLUSTER COMMIT CONFIG ETCD ID KEY PAGE_VERSION SECRET \
            TLS TLS_AUTHORITY TLS_CERTIFICATE TLS_KEY TOKEN TEST_NODE URL WS_URL HOST PORT API_KEY API_URL \
            ADMIN_URL CLIENT_URL PUSHER_KEY PUSHER_SECRET PUSHER_APP_ID WEBHOOK_SECRET VERSION NODE_URL";
        let variables: Vec<_> = names.split_whitespace().map(|name| format!("DUNLIN_{name}")).collect();
        assert_eq!(load("", &variables.join(" ")), Ok(()));
        let closed = "clients.jwt.keys = 'jwt.secret'\nadmin.token_file = 'admin.token'";
        assert_eq!(load(closed, "DUNLIN_JWT_SECRET DUNLIN_ADMIN_TOKEN"), Ok(()));
    }

    #[test]
    fn a_value_that_is_not_text_is_an_error() {
        let error = load("", "DUNLIN_CLIENTS__JWT__SECRET=a\u{fffd}").unwrap_err();
        assert!(error.ends_with("`clients.jwt.secret`: is not UTF-8 text"), "{error}");
    }
}
