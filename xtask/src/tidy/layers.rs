//! The modules of the crate `dunlin` are layers: a module imports only its own layer and those below. Tests may import any module.

use super::{Finding, Source};

const SOURCES: &str = "crates/dunlin/src/";

/// The layers, from the bottom. The modules of one layer may import each other.
const LAYERS: [&[&str]; 7] = [
    &["capacity", "event", "growth", "ordered_set", "serializer", "striped_map"],
    &["context", "entrance", "error", "group", "service", "session", "timer"],
    &["login", "room"],
    &["edge"],
    &["cluster"],
    &["app"],
    &["lib"],
];

/// Imports against the order: the module, the one above it, and the reason.
const EXCEPTIONS: [(&str, &str, &str); 9] = [
    ("context", "cluster", "a field of `AppContext`"),
    ("context", "edge", "the inboxes of shards, and the handshakes and pages that they send"),
    ("context", "login", "a field of `AppContext`"),
    ("context", "room", "a field of `AppContext`, and the room of an own call"),
    ("edge", "cluster", "a shard hands its sessions over"),
    ("group", "edge", "a push goes straight to the shard"),
    ("service", "room", "`AppParts` has the rooms, and `service` re-exports their types"),
    ("session", "edge", "a push goes straight to the shard"),
    ("session", "login", "`bind` asks the directory of logins"),
];

/// Checks the imports of all modules, and that each exception is needed.
pub(super) fn check(files: &[Source]) -> Vec<Finding> {
    let (mut findings, mut unused) = (Vec::new(), EXCEPTIONS.to_vec());
    for file in files {
        let Some(module) = module_of(&file.path) else { continue };
        let Some(layer) = layer_of(module) else {
            findings.push(Finding::new(&file.path, format!("`{module}` has no layer in {}", file!())));
            continue;
        };
        for (line, imported) in imports(&file.text).filter(|(_, imported)| layer_of(imported) > Some(layer)) {
            let is_meant = |exception: &(&str, &str, &str)| (exception.0, exception.1) == (module, imported);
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

/// The top module of a source file; `None` for tests and for files of other crates.
fn module_of(path: &str) -> Option<&str> {
    let path = path.strip_prefix(SOURCES)?.strip_suffix(".rs")?;
    path.split('/').next().filter(|_| !path.split('/').any(|part| part == "tests"))
}

fn layer_of(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

/// The top modules that the code before the tests names, each with its line.
fn imports(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let code = (1..).zip(text.lines()).take_while(|(_, line)| *line != "mod tests {");
    code.filter(|(_, line)| !line.trim_start().starts_with("//")).flat_map(|(number, line)| {
        let paths = line.split("crate::").skip(1);
        // Items of the root could be of any module.
        let first =
            |path| str::split(path, |letter: char| !letter.is_ascii_lowercase() && letter != '_').next();
        paths.map(move |path| (number, first(path).filter(|name| layer_of(name).is_some()).unwrap_or("lib")))
    })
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
            faults("room/call.rs", "use crate::session::Session;\nuse crate::cluster::ClusterHost;"),
            ["crates/dunlin/src/room/call.rs:2: `room` imports `cluster`, which is in a layer above it"]
        );
        for text in ["use crate::App;", "use crate::{app, error};", "let app = crate::app::App::new();"] {
            assert_eq!(faults("edge/mod.rs", text).len(), 1, "{text}");
        }
        assert_eq!(faults("channel.rs", "").len(), 1, "a module without a layer");
    }

    #[test]
    fn tests_comments_and_exceptions_may_name_higher_layers() {
        assert!(faults("room/tests.rs", "use crate::app::App;").is_empty());
        assert!(
            faults("room/call.rs", "/// See [`crate::App`].\nmod tests {\n    use crate::app::App;")
                .is_empty()
        );
        assert!(faults("edge/inbox.rs", "use crate::cluster::GateClaim;").is_empty());
    }

    #[test]
    fn an_exception_that_no_file_needs_is_found() {
        assert_eq!(check(&[]).len(), EXCEPTIONS.len());
    }
}
