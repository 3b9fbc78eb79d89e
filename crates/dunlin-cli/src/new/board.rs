//! The issue board: tokens, tenants, a trigger and React, without Rust. Pure.

use super::{File, fill};
use crate::source::{PACKAGE_FOLDER, web_client};

/// The content of `database.url`, which matches the `docker run` command in the project's README.
pub(super) const DATABASE_URL: &str = "postgres://postgres:board@127.0.0.1:5432/postgres\n";

/// The final lines that `new` prints.
pub(super) const NEXT_STEPS: &str =
    "  $EDITOR database.url                point it at PostgreSQL; README.md shows how to start one
  dunlin serve --config dunlin.toml   start the node on port 3250
  npm install && npm start            start the app in another terminal

Then open http://127.0.0.1:8000/ in two windows.";

const FILES: [(&str, &str); 9] = [
    (".gitignore", include_str!("../../templates/board/gitignore")),
    ("README.md", include_str!("../../templates/board/README.md")),
    ("dunlin.toml", include_str!("../../templates/board/dunlin.toml")),
    ("package.json", include_str!("../../templates/board/package.json")),
    ("page/board.css", include_str!("../../templates/board/page/board.css")),
    ("page/board.jsx", include_str!("../../templates/board/page/board.jsx")),
    ("public/index.html", include_str!("../../templates/board/public/index.html")),
    ("schema.sql", include_str!("../../templates/board/schema.sql")),
    ("server.js", include_str!("../../templates/board/server.js")),
];

/// Returns the project's files, except its secrets.
pub(super) fn files(name: &str) -> Vec<File> {
    let own = FILES.iter().map(|(path, text)| ((*path).to_owned(), fill(text, &[("name", name)])));
    let client = web_client().map(|(path, text)| (format!("{PACKAGE_FOLDER}{path}"), text.to_owned()));
    own.chain(client).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_placeholder_remains() {
        for (path, text) in files("issue-board").iter().take(FILES.len()) {
            assert!(!text.replace("{{ ", "").contains("{{"), "{path}:\n{text}");
        }
    }

    #[test]
    fn the_project_contains_the_client_package() {
        let files = files("issue-board");
        for module in ["package.json", "dunlin.js", "changes.js", "channels.js", "react.js", "react.d.ts"] {
            let wanted = format!("{PACKAGE_FOLDER}{module}");
            assert!(files.iter().any(|(path, _)| *path == wanted), "{wanted}");
        }
    }
}
