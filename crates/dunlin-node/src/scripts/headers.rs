//! The headers that `[scripts]` adds to the public files.

use std::collections::BTreeMap;

use dunlin::App;

use crate::config::{Problem, ScriptsSection};

pub(super) fn mount(app: App, section: &ScriptsSection) -> App {
    with_path_headers(with_headers(app, "/", &section.headers), section)
}

pub(super) fn problems(section: &ScriptsSection) -> impl Iterator<Item = Problem> {
    let trials = [
        ("scripts.headers", with_headers(App::new(), "/", &section.headers)),
        ("scripts.path_headers", with_path_headers(App::new(), section)),
    ];
    trials
        .into_iter()
        .filter_map(|(key, app)| Some(Problem::error(key, app.check_page_headers().err()?.to_string())))
}

fn with_path_headers(app: App, section: &ScriptsSection) -> App {
    section.path_headers.iter().fold(app, |app, (prefix, headers)| with_headers(app, prefix, headers))
}

fn with_headers(app: App, prefix: &str, headers: &BTreeMap<String, String>) -> App {
    headers.iter().fold(app, |app, (name, value)| app.page_header(prefix, name, value))
}
