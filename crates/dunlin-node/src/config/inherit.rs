//! Fills in unset keys, first from the program's code and then from `node.defaults`.
//!
//! Without that switch nothing is filled in, so built-in defaults replace the code's values, with a warning.

use dunlin::Defaults;
use toml::{Table, Value};

use super::check::{Problem, Severity};
use super::compat::rows_of;
use super::program::Program;

const SWITCH: &str = "node.defaults";

/// Sections that apply even if no setting mentions them. The others turn a feature on by their presence.
const IMPLICIT_SECTIONS: [&str; 3] = ["node", "clients", "cluster"];

/// Records where the values of unset keys came from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Inherited {
    from_code: Vec<&'static str>,
    from_defaults: Vec<String>,
    /// Whether the registry is the code's `ClusterConfig::registry`, which needs no voters.
    has_own_registry: bool,
    /// Keys set to `none` to override the switch. Serialization would omit them.
    turned_off: Vec<(String, &'static str)>,
    /// A warning for each value set in code that gets overridden.
    warnings: Vec<Problem>,
}

impl Inherited {
    /// Completes the merged settings. Invalid ones stay as they are, for deserialization to report.
    pub(super) fn fill(settings: &mut Table, program: &Program) -> Self {
        let mut inherited = Self::default();
        if let Some(defaults) = program.defaults
            && get(settings, SWITCH).is_none_or(|release| release.as_str() == Some(""))
        {
            insert(settings, SWITCH, defaults.to_string().into());
            inherited.from_code.push(SWITCH);
        }
        let Some(defaults) = get(settings, SWITCH).and_then(|release| release.as_str()?.parse().ok()) else {
            return Self { warnings: replaced(settings, program), ..inherited };
        };
        inherited.has_own_registry = program.has_registry && get(settings, "cluster.voters").is_none();
        // A setting that chooses a registry overrides both `cluster.voter` and `cluster.voters`.
        let has_voters = get(settings, "cluster.registry").or(get(settings, "cluster.etcd")).is_none();
        for (key, value) in &program.values {
            if get(settings, key).is_none() && (has_voters || !key.starts_with("cluster.voter")) {
                insert(settings, key, value.clone());
                inherited.from_code.push(key);
            }
        }
        inherited.fill_defaults(settings, defaults);
        inherited
    }

    fn fill_defaults(&mut self, settings: &mut Table, defaults: Defaults) {
        for name in IMPLICIT_SECTIONS {
            settings.entry(name).or_insert_with(|| Table::new().into());
        }
        for row in rows_of(defaults) {
            for pattern in row.sections {
                for (path, section) in sections(settings, pattern) {
                    match section.get(row.name).map(Value::as_str) {
                        Some(Some("none" | "")) => self.turned_off.push((path, row.name)),
                        Some(_) => {}
                        None => {
                            section.insert(row.name.to_owned(), typed(row.value));
                            self.from_defaults.push(format!("{path}.{}", row.name));
                        }
                    }
                }
            }
        }
    }

    /// Adjusts the problems of inherited values, and adds the warnings about replaced ones.
    pub(super) fn revise(&self, problems: &mut Vec<Problem>) {
        for problem in problems.iter_mut().filter(|problem| self.from_code.contains(&problem.key)) {
            // The library validates the code's values itself, and accepts more than the settings do.
            problem.severity = Severity::Warning;
            problem.message.push_str(" (your code sets this value)");
        }
        problems.retain(|Problem { key, severity, .. }| {
            let is_default = self.from_defaults.iter().any(|default| default == key);
            let is_unused = *key == "cluster.voters" && self.has_own_registry;
            !is_unused && (*severity == Severity::Error || !is_default)
        });
        problems.extend(self.warnings.iter().cloned());
    }

    /// Marks the inherited values in the output of `check-config --show`.
    pub(super) fn annotate(&self, shown: &str) -> String {
        let mut section = String::new();
        let mut lines = Vec::new();
        for line in shown.lines() {
            if let Some(header) = line.strip_prefix('[') {
                section = header.replace([']', '"'], "");
                lines.push(self.marked(line, &section));
                for (_, name) in self.turned_off.iter().filter(|(path, _)| *path == section) {
                    lines.push(self.marked(&format!("{name} = \"none\""), &format!("{section}.{name}")));
                }
            } else {
                let name = line.split(" = ").next().unwrap_or_default();
                lines.push(self.marked(line, &format!("{section}.{name}")));
            }
        }
        lines.concat()
    }

    fn marked(&self, line: &str, key: &str) -> String {
        if self.from_code.contains(&key) {
            format!("{line}  # from the program's code\n")
        } else if self.from_defaults.iter().any(|default| default == key) {
            format!("{line}  # from {SWITCH}\n")
        } else {
            format!("{line}\n")
        }
    }
}

/// Warns of each value in the code that a built-in default replaces.
fn replaced(settings: &Table, program: &Program) -> Vec<Problem> {
    let is_applied = |key: &str| match key {
        // Without the switch, this setting can only turn rebalancing on.
        "cluster.balance" => false,
        "cluster.retries_opening" => true,
        _ if key == "node.name" || key.starts_with("cluster.") => get(settings, "cluster.listen").is_some(),
        _ => true,
    };
    let advice = format!("set {SWITCH} = \"{}\" to keep what your code configures", Defaults::NEWEST);
    let unset = program.values.keys().filter(|key| is_applied(key) && get(settings, key).is_none());
    let unset = unset.map(|key| {
        Problem::warning(key, format!("is not set, so its default replaces the value in your code; {advice}"))
    });
    let rebuilt = program.other_fields.iter().filter(|(_, key)| get(settings, key).is_some());
    let rebuilt = rebuilt
        .map(|(field, key)| Problem::warning(key, format!("also resets `{field}` in your code; {advice}")));
    unset.chain(rebuilt).collect()
}

/// Gives a recommended value the type that it would have in a file.
fn typed(text: &str) -> Value {
    if let Ok(flag) = text.parse() {
        Value::Boolean(flag)
    } else if let Ok(number) = text.parse() {
        Value::Integer(number)
    } else {
        text.into()
    }
}

fn get<'a>(settings: &'a Table, key: &str) -> Option<&'a Value> {
    let (section, names) = key.split_once('.')?;
    names.split('.').try_fold(settings.get(section)?, |section, name| section.get(name))
}

/// Sets a key, unless one of its sections isn't a table.
fn insert(settings: &mut Table, key: &str, value: Value) {
    let Some((name, rest)) = key.split_once('.') else { return drop(settings.insert(key.to_owned(), value)) };
    if let Value::Table(section) = settings.entry(name).or_insert_with(|| Table::new().into()) {
        insert(section, rest, value);
    }
}

/// The existing sections that match a pattern such as `channels.NAME`, with their paths.
fn sections<'a>(settings: &'a mut Table, pattern: &str) -> Vec<(String, &'a mut Table)> {
    let (outer, inner) = pattern.split_once('.').unwrap_or((pattern, ""));
    let Some(Value::Table(section)) = settings.get_mut(outer) else { return Vec::new() };
    if inner.is_empty() {
        return vec![(outer.to_owned(), section)];
    }
    let matching = section.iter_mut().filter(|(name, _)| inner == "NAME" || *name == inner);
    matching
        .filter_map(|(name, section)| Some((format!("{outer}.{name}"), section.as_table_mut()?)))
        .collect()
}

#[cfg(test)]
mod tests;
