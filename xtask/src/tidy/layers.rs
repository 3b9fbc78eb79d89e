//! The modules of the crate `dunlin`, and the groups within `room` and `cluster`, are layers: each imports
//! only its own layer and those below. Tests may import any module.

use super::{Finding, Source};

const SOURCES: &str = "crates/dunlin/src/";

/// The layers, from the bottom. The modules of one layer may import each other.
const LAYERS: [&[&str]; 40] = [
    &[
        "capacity",
        "event",
        "growth",
        "opaque_cell",
        "ordered_set",
        "serializer",
        "sorted_names",
        "striped_map",
    ],
    &["context", "adapter", "error", "group", "reach", "service", "session", "timer"],
    &["room/limits"],
    &["room/large"],
    &["room/state"],
    &["room/store"],
    &["room/utilization"],
    &["room/handle"],
    &["room/inputs"],
    &["room/sync"],
    &["room/actor"],
    &["room/call"],
    &["room/rooms"],
    &["room/mount"],
    &["login", "room"],
    &["edge"],
    &["cluster/threads"],
    &["cluster/mesh"],
    &["cluster/subsystem"],
    &["cluster/owners"],
    &["cluster/lease"],
    &["cluster/isolation"],
    &["cluster/health"],
    &["cluster/reach"],
    &["cluster/kicks", "cluster/revocations"],
    &["cluster/gather"],
    &["cluster/keys"],
    &["cluster/endings"],
    &["cluster/rooms"],
    &["cluster/gaps"],
    &["cluster/handover"],
    &["cluster/balance"],
    &["cluster/logins"],
    &["cluster/calls"],
    &["cluster/operators"],
    &["cluster/hub"],
    &["cluster/stop"],
    &["cluster"],
    &["app"],
    &["internal", "lib"],
];

/// Imports against the order: the module, the one above it, and the reason.
const EXCEPTIONS: [(&str, &str, &str); 7] = [
    ("context", "edge", "the inboxes of shards, and their interface to other gates"),
    ("context", "login", "a field of `AppContext`"),
    ("context", "room", "a field of `AppContext`, and the room of an own call"),
    ("group", "edge", "a push goes straight to the shard"),
    ("service", "room", "`AppParts` has the rooms, and `service` re-exports their types"),
    ("session", "edge", "a push goes straight to the shard, and a handshake sets its notices"),
    ("session", "login", "`bind` asks the directory of logins"),
];

/// Checks the imports of all modules, and that each exception is needed.
pub(super) fn check(files: &[Source]) -> Vec<Finding> {
    let (mut findings, mut unused) = (Vec::new(), EXCEPTIONS.to_vec());

    for file in files {
        let Some(path) = module_path(&file.path) else { continue };
        let module = &*module_of(&path);
        let Some(layer) = layer_of(module) else {
            findings.push(Finding::new(&file.path, format!("`{module}` has no layer in {}", file!())));
            continue;
        };

        for (line, imported) in imports(&path, &file.text) {
            if layer_of(&imported) <= Some(layer) {
                continue;
            }
            let is_meant = |exception: &(&str, &str, &str)| exception.0 == module && exception.1 == imported;
            unused.retain(|exception| !is_meant(exception));
            if !EXCEPTIONS.iter().any(is_meant) {
                let fault = format!("`{module}` imports `{imported}`, which is in a layer above it");
                findings.push(Finding::at_line(&file.path, line, fault));
            }
        }
    }

    let stale = |(module, above, _)| Finding::new(file!(), format!("`{module}` no longer imports `{above}`"));
    findings.extend(unused.into_iter().map(stale));
    findings
}

/// The module path of a source file; `None` for tests and for files of other crates.
fn module_path(file: &str) -> Option<Vec<&str>> {
    let path = file.strip_prefix(SOURCES)?.strip_suffix(".rs")?.trim_end_matches("/mod");
    Some(path.split('/').collect::<Vec<_>>()).filter(|path| !path.contains(&"tests"))
}

/// The name under which `LAYERS` should list a path: its top module, or its group in `room` or `cluster`.
fn module_of(path: &[&str]) -> String {
    let depth = if matches!(path, ["room" | "cluster", ..]) { 2 } else { 1 };
    path[..depth.min(path.len())].join("/")
}

fn layer_of(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

/// The modules that the code before the tests names, each with its line. `own` is the file's module path.
fn imports(own: &[&str], text: &str) -> Vec<(usize, String)> {
    let code = (1..).zip(text.lines()).take_while(|(_, line)| *line != "mod tests {");
    let mut imports = Vec::new();
    for (number, line) in code.filter(|(_, line)| !line.trim_start().starts_with("//")) {
        let line = line.replace("pub(in crate::", "");
        let words = line.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
        imports.extend(words.filter_map(|word| resolve(own, word)).map(|module| (number, module)));
    }
    imports
}

/// The module that a path names, if it starts with `crate::` or `super::`.
fn resolve(own: &[&str], word: &str) -> Option<String> {
    let mut path: Vec<&str> = word.trim_start_matches(':').split("::").collect();
    let start = match path[..] {
        ["crate", _, ..] => &[][..],
        ["super", _, ..] => {
            let ups = path.iter().take_while(|part| **part == "super").count();
            &own[..own.len().saturating_sub(ups)]
        }
        _ => return None,
    };
    path.retain(|part| !matches!(*part, "crate" | "super"));
    let path = [start, &path[..]].concat();
    // A re-export, or a list in braces, could come from any layer below the module that has it.
    let known = [&path[..], &path[..path.len().min(1)]].map(module_of);
    Some(known.into_iter().find(|module| layer_of(module).is_some()).unwrap_or_else(|| "lib".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings in one file of the crate.
    fn faults(path: &str, text: &str) -> Vec<String> {
        let findings = check(&[Source { path: format!("{SOURCES}{path}"), text: text.to_owned() }]);
        findings.iter().filter(|finding| finding.place != file!()).map(ToString::to_string).collect()
    }

    #[test]
    fn an_import_of_a_higher_layer_or_of_the_root_is_found_with_its_line() {
        assert_eq!(
            faults("room/call/mod.rs", "use crate::session::Session;\nuse crate::cluster::ClusterHub;"),
            [
                "crates/dunlin/src/room/call/mod.rs:2: `room/call` imports `cluster`, which is in a layer above it"
            ]
        );
        for text in ["use crate::App;", "use crate::{app, error};", "let app = crate::app::App::new();"] {
            assert_eq!(faults("edge/mod.rs", text).len(), 1, "{text}");
        }
        assert_eq!(faults("channel.rs", "").len(), 1, "a module without a layer");
    }

    #[test]
    fn a_group_of_room_cannot_reach_a_higher_one_by_any_path() {
        for (path, text, count) in [
            ("room/store/holds.rs", "use crate::room::handle::Room;", 1),
            ("room/store/holds.rs", "use crate::room::Room;", 1),
            ("room/store/holds.rs", "use super::super::handle::Room;", 1),
            ("room/store/mod.rs", "use super::handle::Room;", 1),
            ("room/store/mod.rs", "use super::{handle, limits};", 1),
            ("room/lobby.rs", "", 1),
            ("room/store/mod.rs", "use super::limits::SAVE_TIME;", 0),
            ("room/store/holds.rs", "use super::{AnyStore, storage};\npub(in crate::room) struct A;", 0),
        ] {
            assert_eq!(faults(path, text).len(), count, "{path}: {text}");
        }
    }

    #[test]
    fn a_cluster_feature_reaches_neither_the_host_nor_a_higher_feature() {
        for (path, text, count) in [
            ("cluster/keys.rs", "use super::ClusterHub;", 1),
            ("cluster/rooms/node.rs", "use crate::cluster::hub::ClusterHub;", 1),
            ("cluster/rooms.rs", "use super::handover::Handovers;", 1),
            ("edge/inbox.rs", "use crate::cluster::mesh::Mesh;", 1),
            ("cluster/handover.rs", "use super::rooms::Rooms;", 0),
        ] {
            assert_eq!(faults(path, text).len(), count, "{path}: {text}");
        }
    }

    #[test]
    fn tests_comments_and_exceptions_may_name_higher_layers() {
        assert!(faults("room/state/tests.rs", "use crate::app::App;").is_empty());
        assert!(
            faults("room/call/mod.rs", "/// See [`crate::App`].\nmod tests {\n    use crate::app::App;")
                .is_empty()
        );
        assert!(faults("group/mod.rs", "use crate::edge::Inbox;").is_empty());
    }

    #[test]
    fn an_exception_that_no_file_needs_is_found() {
        assert_eq!(check(&[]).len(), EXCEPTIONS.len());
    }
}
