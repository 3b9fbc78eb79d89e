//! Settings that require a crate feature. Their types are always compiled, so the error can name the missing
//! feature.

use super::check::Problem;
use super::scripts::ScriptsSection;
use super::sections::Config;

/// The features, and whether the program has each.
const FEATURES: [(&str, bool); 10] = [
    ("api", cfg!(feature = "api")),
    ("etcd", cfg!(feature = "etcd")),
    ("http-services", cfg!(feature = "http-services")),
    ("jwt", cfg!(feature = "jwt")),
    ("nano", cfg!(feature = "nano")),
    ("otel", cfg!(feature = "otel")),
    ("postgres", cfg!(feature = "postgres")),
    ("pusher", cfg!(feature = "pusher")),
    ("scripts", cfg!(feature = "scripts")),
    ("sse", cfg!(feature = "sse")),
];

/// Returns an error for each setting whose feature is off. Other code ignores such a setting.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    problems_with(config, &FEATURES)
}

fn problems_with(config: &Config, features: &[(&str, bool)]) -> Vec<Problem> {
    let Config { clients, cluster, log, store, .. } = config;
    let settings = [
        ("api", config.api.is_some(), "api"),
        ("channels", config.channels.values().any(|section| section.url.is_some()), "http-services"),
        ("clients.guests", clients.guests, "scripts"),
        ("clients.jwt", clients.jwt.is_some(), "jwt"),
        ("clients.login", clients.login.is_some(), "http-services"),
        ("cluster.etcd", cluster.etcd.is_some(), "etcd"),
        ("cluster.nano_master", cluster.nano_master.is_some(), "nano"),
        ("cluster.registry", cluster.registry.is_some(), "postgres"),
        ("http_services", !config.http_services.is_empty(), "http-services"),
        ("log.traces", log.traces.is_some(), "otel"),
        ("pusher", config.pusher.is_some(), "pusher"),
        ("pusher_apps", !config.pusher_apps.is_empty(), "pusher"),
        ("scripts", config.scripts != ScriptsSection::default(), "scripts"),
        ("sse", config.sse.is_some(), "sse"),
        ("store.postgres_url", store.postgres_url.is_some(), "postgres"),
        ("store.postgres_url_file", store.postgres_url_file.is_some(), "postgres"),
        ("webhooks", !config.webhooks.is_empty(), "http-services"),
    ];

    let missing =
        settings.into_iter().filter(|(_, is_set, name)| *is_set && !features.contains(&(name, true)));
    missing.map(|(key, _, name)| Problem::error(key, advice(name))).collect()
}

fn advice(name: &str) -> String {
    format!(
        "needs the feature `{name}` of dunlin-node; add it in Cargo.toml, or build with `--features dunlin-node/{name}`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::from_text;

    #[test]
    fn clients_clusters_channels_files_and_the_admin_port_need_no_feature() {
        let settings = "
            admin.listen = '127.0.0.1:0'
            channels.news.allow = 'anyone'
            clients = { listen = '127.0.0.1:0', resume_grace = '1m', tls = { certificate = 'a', key = 'a' } }
            cluster = { listen = '127.0.0.1:0', voter = { id = 1, dir = 'a' } }
            store.directory = 'a'";
        assert_eq!(problems_with(&from_text(settings), &[]), []);
    }

    #[test]
    fn setting_whose_feature_is_off_is_an_error_that_names_the_feature() {
        for (setting, name) in [
            ("api = {}", "api"),
            ("channels.chat = { allow = 'application', url = 'a' }", "http-services"),
            ("clients.guests = true", "scripts"),
            ("clients.jwt = { keys = 'a' }", "jwt"),
            ("clients.login = { url = 'a', secret_file = 'a' }", "http-services"),
            ("cluster.etcd = {}", "etcd"),
            ("cluster.nano_master = 'a'", "nano"),
            ("cluster.registry = 'postgres'", "postgres"),
            ("http_services.Chat = { url = 'a', secret_file = 'a' }", "http-services"),
            ("log.traces = 'a'", "otel"),
            ("pusher = { app_id = 'a', key = 'a', secret_file = 'a' }", "pusher"),
            ("pusher_apps.a = { app_id = 'a', key = 'a', secret_file = 'a' }", "pusher"),
            ("scripts.main = 'a'", "scripts"),
            ("sse = {}", "sse"),
            ("store.postgres_url = 'a'", "postgres"),
            ("store.postgres_url_file = 'a'", "postgres"),
            ("webhooks.app = { url = 'a', secret_file = 'a' }", "http-services"),
        ] {
            let config = from_text(setting);
            assert_eq!(problems_with(&config, &FEATURES.map(|(other, _)| (other, other == name))), []);
            let found = problems_with(&config, &FEATURES.map(|(other, _)| (other, other != name)));
            assert!(found.len() == 1 && setting.starts_with(found[0].key), "{found:?}");
            assert_eq!(found[0], Problem::error(found[0].key, advice(name)));
        }
    }
}
