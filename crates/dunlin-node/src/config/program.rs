//! What a program has configured in Rust, expressed as settings. It is the inverse of `apply.rs`.

use std::collections::BTreeMap;

use dunlin::{App, Defaults, Resume};
use toml::Value;

use super::keys::changed;
use super::sections::{ClientsSection, ClusterSection, Config, NodeSection};

/// The configuration of an [`App`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Program {
    pub(super) defaults: Option<Defaults>,
    /// The values that differ from those of a new application with these defaults.
    pub(super) values: BTreeMap<&'static str, Value>,
    pub(super) has_registry: bool,
    /// Changed fields that have no setting, each with the setting that rebuilds their struct.
    pub(super) other_fields: Vec<(&'static str, &'static str)>,
}

impl Program {
    pub(crate) fn of(app: &App) -> Self {
        let defaults = app.defaults();
        let new = defaults.map_or_else(App::new, App::with_defaults);
        let settings = settings_of(app);
        let (cluster, is_balanced) = app.cluster_settings();
        let mut keys = changed(&settings_of(&new), &settings);
        // This is deliberate although it equals the default.
        keys.extend((is_balanced == Some(false)).then_some("cluster.balance"));
        let has_registry = cluster.as_ref().is_some_and(|cluster| cluster.registry.is_some());

        let settings = serde_json::to_value(settings).unwrap_or_default();
        let value = |key: &str| to_toml(key.split('.').fold(&settings, |section, name| &section[name]));
        let values = keys.into_iter().map(|key| (key, value(key))).collect();

        let resume = app.gate_config().resume.unwrap_or_default();
        let new = Resume::default();
        let has_group = cluster.and_then(|cluster| cluster.voter).is_some_and(|voter| voter.group != 1);
        let grace = "clients.resume_grace";
        let listen = "cluster.listen";
        let other_fields = [
            (resume.replay_bytes_max != new.replay_bytes_max).then_some(("Resume::replay_bytes_max", grace)),
            (resume.detached_max != new.detached_max).then_some(("Resume::detached_max", grace)),
            (resume.detached_bytes_max != new.detached_bytes_max)
                .then_some(("Resume::detached_bytes_max", grace)),
            has_registry.then_some(("ClusterConfig::registry", listen)),
            has_group.then_some(("VoterConfig::group", listen)),
        ];
        Self { defaults, values, has_registry, other_fields: other_fields.into_iter().flatten().collect() }
    }
}

/// The settings that would configure an application like this one.
pub(super) fn settings_of(app: &App) -> Config {
    let gate = app.gate_config();
    let (cluster, is_balanced) = app.cluster_settings();
    let section = cluster.as_ref().map(ClusterSection::of).unwrap_or_default();
    let balance = is_balanced == Some(true);
    let retries_opening = gate.retries_opening;
    Config {
        node: NodeSection { name: cluster.map(|cluster| cluster.name), ..NodeSection::of(&gate) },
        clients: ClientsSection::of(&gate),
        cluster: ClusterSection { balance, retries_opening, ..section },
        ..Config::default()
    }
}

/// TOML has no null, and no number as large as the `usize::MAX` with which programs lift a limit.
fn to_toml(value: &serde_json::Value) -> Value {
    match value.as_u64() {
        Some(number) => Value::Integer(number.try_into().unwrap_or(i64::MAX)),
        None => Value::try_from(value).unwrap_or_else(|_| "none".into()),
    }
}
