//! dunlin is not published, so no file may name it in a registry or at a public repository: a command with such a name fails, or installs another
//! project's package.

use super::{Finding, Source};

/// This file contains the names themselves.
const OWN_PATH: &str = "xtask/src/tidy/addresses.rs";

/// Parts of addresses, and dependencies that cargo would look up in its registry.
const ADDRESSES: [&str; 10] = [
    "dunlin-rs",
    "ghcr.io/dunlin",
    "crates.io/crates/dunlin",
    "docs.rs/dunlin",
    "npmjs.com/package/@dunlin",
    "unpkg.com/@dunlin",
    "jsdelivr.net/npm/@dunlin",
    "docker pull dunlin",
    "dunlin = \"0",
    "dunlin = { version",
];

/// Commands that look up their arguments in a registry, unless they have one of the flags below.
const INSTALLERS: [&str; 5] = ["cargo add ", "cargo install ", "npm i ", "npm install ", "pip install "];
const SOURCE_FLAGS: [&str; 2] = ["--git", "--path"];

/// Checks one file.
pub(super) fn check(file: &Source) -> Vec<Finding> {
    if file.path == OWN_PATH {
        return Vec::new();
    }
    let lines = file.text.lines().enumerate().filter(|(_, line)| is_unpublished(line));
    let fault = "dunlin is not published there; use a path in the clone, or `dunlin source`";
    lines.map(|(index, _)| Finding::at_line(&file.path, index + 1, fault)).collect()
}

fn is_unpublished(line: &str) -> bool {
    let mut commands = INSTALLERS.iter().flat_map(|installer| line.split(installer).skip(1));
    ADDRESSES.iter().any(|address| line.contains(address)) || commands.any(names_dunlin)
}

/// Whether the arguments of an installer, up to the end of its command, name one of our packages in a registry.
fn names_dunlin(rest: &str) -> bool {
    let arguments = rest.split(['`', '#', '&', ';']).next().unwrap_or_default();
    let is_ours =
        |word: &str| word.starts_with("@dunlin/") || (word.starts_with("dunlin") && !word.contains('/'));
    arguments.split_whitespace().any(is_ours) && !SOURCE_FLAGS.iter().any(|flag| arguments.contains(flag))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_registries_are_found_and_local_sources_are_not() {
        for line in [
            "cargo install --locked dunlin-cli",
            "Run `npm install @dunlin/client`.",
            "dunlin = { version = \"0.1\" }",
            "repository: ghcr.io/dunlin-rs/dunlin",
        ] {
            assert!(is_unpublished(line), "{line}");
        }
        for line in [
            "cargo install --locked --path crates/dunlin-cli",
            "cargo install --git file:///src/dunlin dunlin-cli",
            "`npm install dunlin/clients/web` installs `@dunlin/client`",
            "pip install flask && dunlin serve",
            "dunlin = { path = \"crates/dunlin\", version = \"0.1.0\" }",
        ] {
            assert!(!is_unpublished(line), "{line}");
        }
    }
}
