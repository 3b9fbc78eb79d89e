//! The license texts of the third-party crates in a binary, which a distribution has to include.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cargo_metadata::Package;

use super::read;

/// The name of the shipped file.
pub(super) const FILE: &str = "LICENSE-CRATES";

/// The start of the file, with the two libraries that the toolchain links.
const INTRODUCTION: &str = "\
dunlin includes Rust's standard library (MIT OR Apache-2.0, Copyright The Rust Project Contributors).
A static Linux binary also includes musl (MIT, Copyright Rich Felker, et al.).

It includes these crates too. The license texts follow the list.

";

/// How the names of license files start, in lowercase.
const PREFIXES: [&str; 6] = ["copying", "copyright", "licence", "license", "notice", "unlicense"];

/// Lists the third-party `packages` with their licenses, followed by each distinct text that they contain.
///
/// The list includes authors and repositories, because a few crates are published without a text.
pub(super) fn collect(packages: &[Package]) -> Result<String> {
    let mut output = INTRODUCTION.to_owned();
    let mut sources_by_text: BTreeMap<String, Vec<String>> = BTreeMap::new();

    for package in packages.iter().filter(|package| package.source.is_some()) {
        let name = format!("{} {}", package.name, package.version);
        let details = package.license.iter().chain(&package.authors).chain(&package.repository);
        output += &format!("{name}: {}\n", details.map(String::as_str).collect::<Vec<_>>().join(", "));

        let folder = package.manifest_path.parent().context("a manifest is in a folder")?.as_std_path();
        for file in license_files(folder)? {
            let source = format!("{name}, {}", file.strip_prefix(folder)?.display());
            let text = read(&file)?.replace("\r\n", "\n");
            sources_by_text.entry(text.trim_matches('\n').to_owned()).or_default().push(source);
        }
    }

    let section =
        |(text, sources): (String, Vec<String>)| format!("\n==== {}\n\n{text}\n", sources.join("\n==== "));
    let mut sections: Vec<String> = sources_by_text.into_iter().map(section).collect();
    sections.sort();
    Ok(output + &sections.concat())
}

/// Searches subfolders too, where crates keep the licenses of the C libraries that they embed.
fn license_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in folder.read_dir().with_context(|| format!("cannot list {}", folder.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if entry.file_type()?.is_dir() {
            files.extend(license_files(&entry.path())?);
        } else if PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::super::components::Components;
    use super::*;

    #[test]
    fn each_text_of_a_linked_crate_or_its_embedded_library_appears_once() {
        let components = Components::of(&crate::lab::root().unwrap(), "x86_64-unknown-linux-musl").unwrap();
        let licenses = collect(&components.packages).unwrap();
        let section = |source: &str| {
            let (_, rest) = licenses.split_once(&format!(", {source}\n\n")).unwrap();
            rest.split("\n==== ").next().unwrap()
        };
        assert!(section("quickjs/LICENSE").contains("Fabrice Bellard"));
        assert_eq!(licenses.matches(section("LICENSE-BoringSSL")).count(), 1);
        assert_eq!(licenses.matches("Copyright (c) 2019 Tower Contributors").count(), 1);
        for package in &components.packages {
            let is_listed = licenses.contains(&format!("\n{} {}: ", package.name, package.version));
            assert_eq!(is_listed, !package.name.starts_with("dunlin"), "{}", package.name);
        }
    }
}
