//! The list of all keys, derived from the settings schema. Used for suggestions, environment variables and
//! the reference table.

use std::fmt::Write as _;
use std::sync::OnceLock;

use serde_json::Value;

use super::sections::Config;

/// Placeholder for an operator-chosen name in a path, such as an HTTP service's name.
pub(super) const NAME: &str = "NAME";

/// A setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    /// Its path, such as `clients.listen`.
    pub(super) path: String,
    /// Its type, or its possible values.
    pub(super) kind: String,
    /// Its default as it would be written, or an empty string.
    pub(super) default: String,
    /// Its description.
    pub(super) docs: String,
}

impl Key {
    /// Whether its value is a string, even if it looks like a number.
    pub(super) fn is_text(&self) -> bool {
        matches!(&*self.kind, "text" | "secret" | "time" | "size") || self.kind.starts_with('`')
    }

    /// Whether its value is a secret.
    pub(super) fn is_secret(&self) -> bool {
        self.kind == "secret"
    }

    /// Whether it is a table whose keys the operator chooses.
    pub(super) fn is_table(&self) -> bool {
        self.kind == "table"
    }

    /// The last segment of its path.
    pub(super) fn name(&self) -> &str {
        self.path.rsplit('.').next().unwrap_or_default()
    }

    /// Whether its values are paths to secret files.
    pub(super) fn names_secret_file(&self) -> bool {
        ["_file", "_files", ".tls.key", ".jwt.keys"].iter().any(|suffix| self.path.ends_with(suffix))
    }

    /// Whether the path segment at this position is operator-chosen. The path may extend into the key's
    /// table.
    pub(super) fn has_free_name_at(&self, position: usize) -> bool {
        self.path.split('.').nth(position).is_none_or(|name| name == NAME)
    }
}

/// All keys, sorted by path.
pub(super) fn keys() -> &'static [Key] {
    static KEYS: OnceLock<Vec<Key>> = OnceLock::new();
    KEYS.get_or_init(|| {
        let schema = schemars::schema_for!(Config).to_value();
        let defaults = serde_json::to_value(Config::default()).unwrap_or_default();
        let mut keys = Vec::new();
        walk(&schema, &schema, "", &defaults, &mut keys);
        keys
    })
}

/// The key at a path, or the table that the path is in.
pub(super) fn find(path: &str) -> Option<&'static Key> {
    keys().iter().find(|key| match below(path, &key.path) {
        Some(0) => true,
        Some(_) => key.is_table(),
        None => false,
    })
}

/// Calls `visit` for each string in a table of settings, with the key that it belongs to.
pub(super) fn visit_texts(settings: &mut toml::Table, visit: &mut impl FnMut(&'static Key, &mut String)) {
    fn walk(path: &str, value: &mut toml::Value, visit: &mut impl FnMut(&'static Key, &mut String)) {
        match value {
            toml::Value::String(text) => {
                if let Some(key) = find(path) {
                    visit(key, text);
                }
            }
            toml::Value::Array(items) => {
                for item in items {
                    walk(path, item, visit);
                }
            }
            toml::Value::Table(table) => {
                for (name, value) in table {
                    walk(&format!("{path}.{name}"), value, visit);
                }
            }
            _ => {}
        }
    }

    for (name, value) in settings {
        walk(name, value, visit);
    }
}

/// Whether there are keys below a path.
pub(super) fn is_section(path: &str) -> bool {
    keys().iter().any(|key| below(&key.path, path).is_some_and(|depth| depth > 0))
}

/// The number of segments in `path` after `outer`, if `outer` is a prefix.
fn below(path: &str, outer: &str) -> Option<usize> {
    let mut names = path.split('.');
    let is_same =
        |outer: &str| names.next().is_some_and(|name| name == outer || [name, outer].contains(&NAME));
    if outer.split('.').all(is_same) { Some(names.count()) } else { None }
}

/// The keys whose values differ between two configurations.
pub(crate) fn changed(old: &Config, new: &Config) -> Vec<&'static str> {
    let values = |config: &Config| serde_json::to_value(config).unwrap_or_default();
    let old = values(old);
    let new = values(new);
    // Tables with operator-chosen names are compared as a whole.
    let whole =
        |key: &'static Key| key.path.split_once(&format!(".{NAME}")).map_or(&*key.path, |(table, _)| table);
    let differs = |path: &&str| {
        let pointer = format!("/{}", path.replace('.', "/"));
        old.pointer(&pointer) != new.pointer(&pointer)
    };
    let mut paths: Vec<_> = keys().iter().map(whole).filter(differs).collect();
    paths.dedup();
    paths
}

fn walk(root: &Value, schema: &Value, path: &str, default: &Value, keys: &mut Vec<Key>) {
    let Some(properties) = resolve(root, schema)["properties"].as_object() else { return };
    let absent = Value::Null;
    for (name, property) in properties {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let default = default.get(name).unwrap_or(&absent);
        let resolved = resolve(root, property);

        if resolved["properties"].is_object() {
            walk(root, property, &path, default, keys);
            continue;
        }
        let named = &resolved["additionalProperties"];
        if resolve(root, named)["properties"].is_object() {
            walk(root, named, &format!("{path}.{NAME}"), &absent, keys);
            continue;
        }

        let docs = property["description"].as_str().or(resolved["description"].as_str()).unwrap_or_default();
        let default = if default.is_null() { &property["default"] } else { default };
        keys.push(Key {
            path,
            kind: kind(resolved),
            default: written(default),
            docs: docs.split_whitespace().collect::<Vec<_>>().join(" "),
        });
    }
}

/// Resolves references and optional types to the underlying schema.
fn resolve<'a>(root: &'a Value, schema: &'a Value) -> &'a Value {
    if let Some(reference) = schema["$ref"].as_str() {
        return root.pointer(reference.trim_start_matches('#')).map_or(schema, |found| resolve(root, found));
    }
    let options = schema["anyOf"].as_array().or(schema["oneOf"].as_array());
    let option = options.and_then(|options| {
        options.iter().find(|option| option["$ref"].is_string() || option["format"].is_string())
    });
    option.map_or(schema, |option| resolve(root, option))
}

fn kind(schema: &Value) -> String {
    let choices =
        |values: Vec<&str>| values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>().join(", ");
    if let Some(values) = schema["enum"].as_array() {
        return choices(values.iter().filter_map(Value::as_str).collect());
    }
    if let Some(options) = schema["oneOf"].as_array() {
        return choices(options.iter().filter_map(|option| option["const"].as_str()).collect());
    }

    let of_type = |name: &str| {
        schema["type"] == name
            || schema["type"].as_array().is_some_and(|types| types.iter().any(|one| one == name))
    };
    match schema["format"].as_str() {
        Some(format @ ("secret" | "time" | "size")) => format.to_owned(),
        Some("cores") => "number".to_owned(),
        Some("limit") => "number, or `none`".to_owned(),
        _ if of_type("boolean") => "true or false".to_owned(),
        _ if of_type("integer") => "number".to_owned(),
        _ if of_type("array") => "list".to_owned(),
        _ if of_type("object") => "table".to_owned(),
        _ => "text".to_owned(),
    }
}

fn written(default: &Value) -> String {
    match default {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(list) if list.is_empty() => String::new(),
        Value::Object(table) if table.is_empty() => String::new(),
        other => other.to_string(),
    }
}

/// The table of all keys. `docs/configuration.md` shows it without the repeated rows.
pub(crate) fn table() -> String {
    let mut table = "| key | value | default | description |\n|---|---|---|---|\n".to_owned();
    for Key { path, kind, default, docs } in keys() {
        let default = if default.is_empty() { String::new() } else { format!("`{default}`") };
        // Writing to a string does not fail.
        writeln!(table, "| `{path}` | {kind} | {default} | {docs} |").ok();
    }
    table
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::config::{Sources, from_text};

    #[test]
    fn every_key_has_a_type_and_a_description() {
        for key in keys() {
            assert!(key.docs.ends_with('.'), "{key:?}");
            assert!(!key.kind.is_empty(), "{key:?}");
        }
        let of = |path: &str| find(path).unwrap_or_else(|| panic!("{path}")).clone();
        assert_eq!(of("clients.heartbeat_interval").default, "30s");
        assert_eq!(of("clients.packet_body_in_max").default, "64KiB");
        assert_eq!(of("cluster.voter.tick").default, "100ms");
        assert_eq!(of("clients.compress_from").kind, "size");
        assert_eq!(of("log.format").kind, "`human`, `json`");
        assert_eq!(of("clients.connections_max").kind, "number, or `none`");
        assert_eq!(of("clients.send_queue_bytes_max").default, "1048576");
        assert!(
            ["clients.listen", "node.services", "clients.jwt.issuers"]
                .iter()
                .all(|path| of(path).kind == "list")
        );
        assert!(of("cluster.voters.1").is_table());
        assert!(is_section("cluster.tls") && !is_section("cluster.voters") && !is_section("cluster.t"));
        assert_eq!(of("http_services.Chat.timeout").default, "5s");
        assert!(
            is_section("http_services")
                && is_section("http_services.Chat")
                && find("http_services.Chat").is_none()
        );
        assert!(find("http_services.Chat.hurry").is_none());
    }

    #[test]
    fn settings_that_differ_are_reported() {
        let (old, mut new) = (Config::default(), Config::default());
        assert_eq!(changed(&old, &new), [""; 0]);
        new.clients.unanswered_max += 1;
        new.log.traces = Some("http://127.0.0.1:4317".to_owned());
        assert_eq!(changed(&old, &new), ["clients.unanswered_max", "log.traces"]);
        let new = from_text("channels.chat.allow = 'users'\nstore.directory = 'data'");
        assert_eq!(changed(&old, &new), ["channels", "store.directory"]);
    }

    #[test]
    fn commented_settings_of_the_packaged_file_are_defaults_or_examples() {
        let mut section = "";
        for line in include_str!("../../../../packaging/dunlin.toml").lines() {
            let setting = line.strip_prefix('#').unwrap_or(line);
            if let Some(name) = setting.strip_prefix('[') {
                section = name.trim_end_matches(']');
                assert!(is_section(section), "{section}");
            }
            // Prose has a space after the `#`.
            if setting == line || setting.starts_with([' ', '[']) {
                continue;
            }
            let (setting, comment) = setting.split_once('#').unwrap_or((setting, ""));
            let (name, value) = setting.split_once(" = ").unwrap();
            let path = format!("{section}.{name}");
            if comment.starts_with(" example") {
                assert!(find(&path).is_some() || is_section(&path), "{path}");
            } else {
                assert_eq!(find(&path).unwrap().default, value.trim().trim_matches('"'), "{path}");
            }
        }
    }

    #[test]
    fn the_settings_in_the_manual_load() {
        /// These identify Cargo's manifests and the server API's key file.
        const OTHER_FILES: [&str; 3] = ["dependencies]", "[profile.", "sha256 ="];

        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
        let entries = ["", "operating"].map(|folder| fs::read_dir(docs.join(folder)).unwrap());
        let paths = entries.into_iter().flatten().map(|entry| entry.unwrap().path());

        let mut loaded = 0;
        for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "md")) {
            let page = fs::read_to_string(&path).unwrap();
            let blocks = page.split("```").filter_map(|block| block.strip_prefix("toml\n"));
            for block in blocks.filter(|block| !OTHER_FILES.iter().any(|mark| block.contains(mark))) {
                let sources = Sources { fallback: block.parse().unwrap(), ..Sources::default() };
                if let Err(error) = sources.load() {
                    panic!("{}: {error}\n{block}", path.display());
                }
                loaded += 1;
            }
        }
        assert!(loaded > 0, "found no TOML block in the manual");
    }

    #[test]
    fn the_table_in_the_documentation_is_current() {
        let page = include_str!("../../../../docs/configuration.md");
        let table = table();
        let shared = [
            ("| `pusher_apps.NAME.", "| `pusher."),
            ("| `channels.NAME.", "| `http_services.NAME."),
            ("| `clients.login.", "| `http_services.NAME."),
            ("| `webhooks.NAME.", "| `http_services.NAME."),
            ("| `admin.tls.", "| `clients.tls."),
            ("| `api.tls.", "| `clients.tls."),
            ("| `http_services.NAME.tls.", "| `clients.tls."),
        ];
        let is_repeated = |row: &str| {
            row.ends_with("| Same as in `http_services`. |\n")
                || shared.iter().any(|&(copy, original)| {
                    row.starts_with(copy) && table.contains(&row.replacen(copy, original, 1))
                })
        };
        let shown: String = table.split_inclusive('\n').filter(|row| !is_repeated(row)).collect();
        assert!(page.contains(&shown), "put this into docs/configuration.md:\n{shown}");
    }
}
