//! Validates `[pusher]` and `[pusher_apps.NAME]`, the Pusher apps.

use dunlin_api::Pusher;

use super::check::Problem;
use super::sections::Config;

/// Maximum application name length, so that `pusher-presence_NAME` is a valid namespace.
const NAME_LEN_MAX: usize = 16;

pub(super) fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
}

/// All applications and their names. The one in `[pusher]` is unnamed.
pub(super) fn sections(config: &Config) -> impl Iterator<Item = (Option<&str>, &Pusher)> {
    let named = config.pusher_apps.iter().map(|(name, section)| (Some(name.as_str()), section));
    config.pusher.iter().map(|section| (None, section)).chain(named)
}

/// Validates these sections.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (index, (name, section)) in sections(config).enumerate() {
        let earlier: Vec<_> = sections(config).take(index).map(|(_, other)| other).collect();
        let errors = errors(section, config, &earlier);
        #[cfg(feature = "pusher")]
        let errors = errors.chain(setup_errors(section, &earlier));
        problems.extend(errors.map(|(key, message)| match name {
            None => Problem::error(key, message),
            Some(name) => {
                let key = key.replacen("pusher", &format!("pusher_apps.{name}"), 1);
                Problem::error("pusher_apps", format!("{key}: {message}"))
            }
        }));

        let is_name = |name: &str| {
            (1..=NAME_LEN_MAX).contains(&name.len()) && is_plain(name) && !name.contains(['.', '~'])
        };
        if let Some(name) = name
            && !is_name(name)
        {
            let message = format!("the name {name:?} must have 1 to {NAME_LEN_MAX} letters, digits, _ and -");
            problems.push(Problem::error("pusher_apps", message));
        }

        let suffix = name.map(|name| format!("_{name}")).unwrap_or_default();
        let plain = format!("pusher{suffix}");
        let presence = format!("pusher-presence{suffix}");
        if config.channels.contains_key(&plain) || config.channels.contains_key(&presence) {
            let owner = name.map_or_else(|| "pusher".to_owned(), |name| format!("pusher_apps.{name}"));
            let message = format!("the namespaces {plain} and {presence} are reserved for [{owner}]");
            problems.push(Problem::error("channels", message));
        }
    }
    problems
}

/// Returns an app's errors, keyed as in `[pusher]`. `others` are the preceding applications.
fn errors(
    app: &Pusher,
    config: &Config,
    others: &[&Pusher],
) -> impl Iterator<Item = (&'static str, String)> + use<> {
    let is_origin = |origin: &String| origin == "*" || dunlin::OriginPolicy::is_valid_entry(origin);
    let signs = "may contain only letters, digits and the characters - . _ ~";
    let taken = "is already used by another application";
    let errors = [
        (app.app_id.is_empty() || !is_plain(&app.app_id), "pusher.app_id", signs),
        (app.key.is_empty() || !is_plain(&app.key), "pusher.key", signs),
        (others.iter().any(|other| other.app_id == app.app_id), "pusher.app_id", taken),
        (others.iter().any(|other| other.key == app.key), "pusher.key", taken),
        (
            !app.origins.iter().all(is_origin),
            "pusher.origins",
            "must be origins, such as https://shop.example",
        ),
        (
            app.history == 0,
            "pusher.history",
            "must be at least 1, because cache channels keep their last event",
        ),
        (app.webhook_delay.0 > Pusher::WEBHOOK_DELAY_MAX, "pusher.webhook_delay", "must be at most 3s"),
        (
            app.stored && !config.store.is_set(),
            "pusher.stored",
            "needs store.directory on one node, or store.postgres_url_file",
        ),
    ];

    errors.into_iter().filter(|(is_so, ..)| *is_so).map(|(_, key, message)| (key, message.to_owned()))
}

/// Like [`errors`], for what only the feature can check: the limits, the secrets and the webhook.
#[cfg(feature = "pusher")]
fn setup_errors(app: &Pusher, others: &[&Pusher]) -> Vec<(&'static str, String)> {
    use dunlin_api::SetupError;

    let mut errors = Vec::new();
    if let Err(error) = app.check() {
        let message = dunlin_files::chain(&error);
        errors.push(match error {
            SetupError::Limit { .. } => ("pusher.limits", message),
            SetupError::NoPusherSecret => {
                ("pusher.secret_file", "is required; or set pusher.secret".to_owned())
            }
            SetupError::WeakSecret { .. } if app.secret.is_some() => ("pusher.secret", message),
            SetupError::WeakSecret { .. }
            | SetupError::EmptyPusherSecret
            | SetupError::PusherSecretFile(_) => ("pusher.secret_file", message),
            SetupError::Event { .. } => ("pusher.webhook_events", message),
            _ => ("pusher.webhook_url", message),
        });
    }

    // A signature does not cover the key, so only the secret ties it to one application.
    if others.iter().any(|other| other.key != app.key && other.shares_secret_with(app)) {
        let message = "shares a secret with another application; give each its own";
        errors.push(("pusher.secret_file", message.to_owned()));
    }
    errors
}
