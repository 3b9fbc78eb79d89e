//! Projects that handle calls in a web application. Pure.

use clap::ValueEnum;

use super::compose::Compose;
use super::frameworks::{DJANGO, EXPRESS, FASTAPI, FLASK, LARAVEL, Parts, RAILS, SPRING, template};
use super::settings::Settings;
use super::{File, fill};
use crate::source::{CHANNEL_MODULES, WEB_MODULES};

/// A framework for web applications.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Framework {
    /// Python
    Flask,
    /// Python
    Django,
    /// Python
    Fastapi,
    /// JavaScript, with Node
    Express,
    /// PHP
    Laravel,
    /// Ruby
    Rails,
    /// Java, with Maven
    Spring,
}

const SETTINGS: Settings = Settings {
    template: template!("dunlin.toml"),
    serve: "dunlin serve",
    compose: Compose::WEB,
    has_rooms: false,
};

/// The files common to all frameworks.
const FILES: [(&str, &str); 7] = [
    ("api.json", template!("api.json")),
    ("{{page}}/index.html", template!("page/index.html")),
    ("{{page}}/chat.css", template!("page/chat.css")),
    ("{{page}}/chat.js", template!("page/chat.js")),
    ("{{page}}/reload.js", include_str!("../../templates/game/page/reload.js")),
    (".gitignore", template!("gitignore")),
    ("README.md", template!("README.md")),
];

impl Framework {
    const fn parts(self) -> &'static Parts {
        match self {
            Self::Flask => &FLASK,
            Self::Django => &DJANGO,
            Self::Fastapi => &FASTAPI,
            Self::Express => &EXPRESS,
            Self::Laravel => &LARAVEL,
            Self::Rails => &RAILS,
            Self::Spring => &SPRING,
        }
    }

    /// The files of a project.
    pub(super) fn files(self, name: &str) -> Vec<File> {
        let parts = self.parts();
        let values = [
            ("name", name),
            ("page", parts.page),
            ("ignored", parts.ignored),
            ("application", parts.application),
            ("library", parts.library),
            ("slash", parts.slash),
            ("tests", parts.tests),
            ("install", parts.install),
            ("test", parts.test),
            ("start", parts.start),
            ("three_nodes", &SETTINGS.readme()),
            ("containers", &SETTINGS.compose.readme()),
        ];

        let templates = FILES.iter().chain(parts.files);
        let mut files: Vec<_> =
            templates.map(|(path, text)| (fill(path, &values), fill(text, &values))).collect();
        files.extend(SETTINGS.files().into_iter().map(|(path, text)| (path, fill(&text, &values))));
        let modules = WEB_MODULES.iter().chain(&CHANNEL_MODULES);
        files.extend(modules.map(|(name, text)| (format!("{}/{name}", parts.page), (*text).to_owned())));
        files
    }

    /// The commands to run next, with their descriptions.
    pub(super) const fn commands(self) -> [(&'static str, &'static str); 4] {
        let parts = self.parts();
        [
            (parts.install, "install dependencies"),
            (parts.test, "run the tests"),
            (parts.start, "start your app on port 8000"),
            (
                "dunlin serve --config dunlin.toml",
                "start the node in another terminal, then open http://127.0.0.1:8000/",
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_placeholder_remains() {
        for framework in Framework::value_variants() {
            for (path, text) in framework.files("pond-chat") {
                // JSDoc types also use double braces, but followed by a space.
                assert!(!format!("{path}{text}").replace("{{ ", "").contains("{{"), "{path}:\n{text}");
            }
        }
    }
}
