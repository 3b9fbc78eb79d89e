//! What a program has configured in Rust, expressed as settings. It is the inverse of `apply.rs`.

use std::collections::BTreeMap;

use dunlin::App;
use toml::Value;

use super::keys::changed;
use super::sections::{ClientsSection, ClusterSection, Config, NodeSection};

/// The configuration of an [`App`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Program {
    /// The values that differ from those of a new application.
    pub(super) values: BTreeMap<&'static str, Value>,
    pub(super) has_registry: bool,
}

impl Program {
    pub(crate) fn of(app: &App) -> Self {
        let settings = settings_of(app);
        let mut keys = changed(&Config::default(), &settings);
        // Setting the delay has an effect even with the default value.
        if app.is_stop_delay_set() {
            keys.push("node.stop_delay");
        }
        let (cluster, _) = app.cluster_settings();
        let has_registry = cluster.is_some_and(|cluster| cluster.registry.is_some());

        let settings = serde_json::to_value(settings).unwrap_or_default();
        let value = |key: &str| to_toml(key.split('.').fold(&settings, |section, name| &section[name]));
        let values = keys.into_iter().map(|key| (key, value(key))).collect();
        Self { values, has_registry }
    }
}

/// The settings that would configure an application like this one.
fn settings_of(app: &App) -> Config {
    let gate = app.gate_config();
    let (cluster, is_balanced) = app.cluster_settings();
    let section = cluster.as_ref().map(ClusterSection::of).unwrap_or_default();
    let balance = is_balanced.unwrap_or(section.balance);
    Config {
        node: NodeSection { name: cluster.map(|cluster| cluster.name), ..NodeSection::of(&gate) },
        clients: ClientsSection::of(&gate),
        cluster: ClusterSection { balance, ..section },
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
