//! Projects whose calls a web application answers. Pure.

use clap::ValueEnum;

use super::settings::Settings;
use super::{File, fill};
use crate::source::WEB_CLIENT;

/// A framework for web applications.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Framework {
    /// Python
    Flask,
    /// JavaScript, with Node
    Express,
    /// PHP
    Laravel,
    /// Ruby
    Rails,
    /// Java, with Maven
    Spring,
}

/// Files and commands that differ between frameworks.
struct Parts {
    files: &'static [(&'static str, &'static str)],
    /// Folder of the page, from which the application serves files.
    page: &'static str,
    /// What commands create, and the repository of the project does not contain.
    ignored: &'static str,
    application: &'static str,
    tests: &'static str,
    install: &'static str,
    test: &'static str,
    start: &'static str,
}

/// A file of a template, by its path there.
macro_rules! template {
    ($path:literal) => {
        include_str!(concat!("../../templates/http/", $path))
    };
}

const FLASK: Parts = Parts {
    files: &[
        ("app.py", template!("flask/app.py")),
        ("test_app.py", template!("flask/test_app.py")),
        ("requirements.txt", template!("flask/requirements.txt")),
    ],
    page: "page",
    ignored: "/.venv\n__pycache__",
    application: "app.py",
    tests: "test_app.py",
    install: "pip install -r requirements.txt",
    test: "python -m unittest",
    start: "flask --app app run --port 8000",
};

const EXPRESS: Parts = Parts {
    files: &[
        ("app.js", template!("express/app.js")),
        ("app.test.js", template!("express/app.test.js")),
        ("package.json", template!("express/package.json")),
    ],
    page: "page",
    ignored: "/node_modules",
    application: "app.js",
    tests: "app.test.js",
    install: "npm install",
    test: "npm test",
    start: "npm start",
};

const LARAVEL: Parts = Parts {
    files: &[
        (
            "app/Http/Controllers/ChatController.php",
            template!("laravel/app/Http/Controllers/ChatController.php"),
        ),
        ("app/Http/Middleware/VerifyCall.php", template!("laravel/app/Http/Middleware/VerifyCall.php")),
        ("artisan", template!("laravel/artisan")),
        ("bootstrap/app.php", template!("laravel/bootstrap/app.php")),
        // Laravel needs these folders.
        ("bootstrap/cache/.gitignore", template!("laravel/folder.gitignore")),
        ("storage/framework/views/.gitignore", template!("laravel/folder.gitignore")),
        ("composer.json", template!("laravel/composer.json")),
        ("config/dunlin.php", template!("laravel/config/dunlin.php")),
        ("public/index.php", template!("laravel/public/index.php")),
        ("routes/api.php", template!("laravel/routes/api.php")),
        ("tests/ChatTest.php", template!("laravel/tests/ChatTest.php")),
        ("tests/TestCase.php", template!("laravel/tests/TestCase.php")),
    ],
    page: "public",
    ignored: "/vendor\n/storage/logs\n.phpunit.result.cache",
    application: "app/Http/Controllers/ChatController.php",
    tests: "tests/ChatTest.php",
    install: "composer install",
    test: "vendor/bin/phpunit tests",
    start: "php artisan serve --port 8000",
};

const RAILS: Parts = Parts {
    files: &[
        ("Gemfile", template!("rails/Gemfile")),
        ("app/controllers/chat_controller.rb", template!("rails/app/controllers/chat_controller.rb")),
        (
            "app/controllers/concerns/signed_calls.rb",
            template!("rails/app/controllers/concerns/signed_calls.rb"),
        ),
        ("bin/rails", template!("rails/bin/rails")),
        ("config.ru", template!("rails/config.ru")),
        ("config/application.rb", template!("rails/config/application.rb")),
        ("config/boot.rb", template!("rails/config/boot.rb")),
        ("config/environment.rb", template!("rails/config/environment.rb")),
        ("config/routes.rb", template!("rails/config/routes.rb")),
        ("test/chat_test.rb", template!("rails/test/chat_test.rb")),
    ],
    page: "public",
    ignored: "/log\n/tmp",
    application: "app/controllers/chat_controller.rb",
    tests: "test/chat_test.rb",
    install: "bundle install",
    test: "bundle exec rails test",
    start: "bundle exec rails server -p 8000",
};

const SPRING: Parts = Parts {
    files: &[
        ("pom.xml", template!("spring/pom.xml")),
        ("src/main/java/chat/Application.java", template!("spring/main/Application.java")),
        ("src/main/java/chat/ChatController.java", template!("spring/main/ChatController.java")),
        ("src/main/java/chat/SignedCalls.java", template!("spring/main/SignedCalls.java")),
        ("src/main/resources/application.properties", template!("spring/application.properties")),
        ("src/test/java/chat/ChatTest.java", template!("spring/test/ChatTest.java")),
    ],
    page: "src/main/resources/static",
    ignored: "/target",
    application: "src/main/java/chat/ChatController.java",
    tests: "src/test/java/chat/ChatTest.java",
    install: "mvn compile",
    test: "mvn test",
    start: "mvn spring-boot:run",
};

const SETTINGS: Settings = Settings { template: template!("dunlin.toml"), serve: "dunlin serve" };

/// The files that all frameworks have.
const FILES: [(&str, &str); 4] = [
    ("{{page}}/index.html", template!("page/index.html")),
    ("{{page}}/chat.js", template!("page/chat.js")),
    (".gitignore", template!("gitignore")),
    ("README.md", template!("README.md")),
];

impl Framework {
    const fn parts(self) -> &'static Parts {
        match self {
            Self::Flask => &FLASK,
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
            ("tests", parts.tests),
            ("install", parts.install),
            ("test", parts.test),
            ("start", parts.start),
            ("three_nodes", &SETTINGS.readme()),
        ];
        let templates = FILES.iter().chain(parts.files);
        let mut files: Vec<_> =
            templates.map(|(path, text)| (fill(path, &values), fill(text, &values))).collect();
        files.extend(SETTINGS.files());
        files.push((format!("{}/dunlin.js", parts.page), WEB_CLIENT.to_owned()));
        files
    }

    /// The next commands, with their purposes.
    pub(super) const fn commands(self) -> [(&'static str, &'static str); 4] {
        let parts = self.parts();
        [
            (parts.install, "install the libraries"),
            (parts.test, "run the tests"),
            (parts.start, "start the application on port 8000"),
            (
                "dunlin serve --config dunlin.toml",
                "serve clients, in another terminal; then open http://127.0.0.1:8000/",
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
                // The types of scripts have double braces, with a space after them.
                assert!(
                    path.ends_with("/dunlin.js")
                        || !format!("{path}{text}").replace("{{ ", "").contains("{{"),
                    "{path}:\n{text}"
                );
            }
        }
    }
}
