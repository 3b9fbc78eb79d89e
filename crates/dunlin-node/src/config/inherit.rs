//! Fills in unset keys from the program's code, so that a setting overrides the code, and the code overrides
//! the defaults.

use toml::{Table, Value};

use super::check::{Problem, Severity};
use super::program::Program;

/// Records what the program's code has contributed to the settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Inherited {
    from_code: Vec<&'static str>,
    /// Whether the registry is the code's `ClusterConfig::registry`, which needs no voters.
    has_own_registry: bool,
    /// Whether a setting or the code names a delay. Only the default delay is ever skipped.
    pub(super) is_stop_delay_set: bool,
}

impl Inherited {
    /// Completes the merged settings. Invalid ones stay as they are, for deserialization to report.
    pub(super) fn fill(settings: &mut Table, program: &Program) -> Self {
        let has_own_registry = program.has_registry && get(settings, "cluster.voters").is_none();
        // A setting that chooses a registry overrides both `cluster.voter` and `cluster.voters`.
        let has_voters = get(settings, "cluster.registry").or(get(settings, "cluster.etcd")).is_none();

        let mut from_code = Vec::new();
        for (key, value) in &program.values {
            if get(settings, key).is_none() && (has_voters || !key.starts_with("cluster.voter")) {
                insert(settings, key, value.clone());
                from_code.push(*key);
            }
        }
        let is_stop_delay_set = get(settings, "node.stop_delay").is_some();
        Self { from_code, has_own_registry, is_stop_delay_set }
    }

    /// Adjusts the problems of inherited values.
    pub(super) fn revise(&self, problems: &mut Vec<Problem>) {
        for problem in problems.iter_mut().filter(|problem| self.from_code.contains(&problem.key)) {
            // The library validates the code's values itself, and accepts more than the settings do.
            problem.severity = Severity::Warning;
            problem.message.push_str(" (your code sets this value)");
        }
        if self.has_own_registry {
            problems.retain(|problem| problem.key != "cluster.voters");
        }
    }

    /// Marks the inherited values in the output of `check-config --show`.
    pub(super) fn annotate(&self, shown: &str) -> String {
        let mut section = String::new();
        let mut lines = Vec::new();
        for line in shown.lines() {
            if let Some(header) = line.strip_prefix('[') {
                section = header.replace([']', '"'], "");
                lines.push(self.marked(line, &section));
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
        } else {
            format!("{line}\n")
        }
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

#[cfg(test)]
mod tests;
