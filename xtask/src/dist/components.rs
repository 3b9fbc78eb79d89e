//! The list of the packages that a binary is built from (a software bill of materials), in the CycloneDX format.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use cargo_metadata::{Metadata, MetadataCommand, Node, Package};
use serde_json::{Value, json};

use super::{BUNDLED_LICENSES, output, read};

/// The crates that are linked into the command `dunlin` for a target.
#[derive(Debug)]
pub(super) struct Components {
    /// Sorted by URL.
    pub(super) packages: Vec<Package>,
    /// The dependency graph of the whole workspace.
    nodes: Vec<Node>,
}

impl Components {
    pub(super) fn of(root: &Path, target: &str) -> Result<Self> {
        let manifest = root.join("crates/dunlin-cli/Cargo.toml");
        // The metadata have the packages of the whole workspace, and the tree has those of one binary.
        let tree = output(
            "cargo",
            [
                "tree",
                "--manifest-path",
                &*manifest.to_string_lossy(),
                "--features=full",
                "--edges=normal,no-proc-macro",
                "--prefix=none",
                "--format={p}",
                "--target",
                target,
            ],
        )?;
        let linked = linked(&tree);

        let Metadata { mut packages, resolve, .. } = MetadataCommand::new()
            .manifest_path(&manifest)
            .other_options(["--filter-platform".to_owned(), target.to_owned()])
            .exec()
            .context("cargo cannot describe the workspace")?;

        packages.retain(|package| linked.contains(&(package.name.as_str(), package.version.to_string())));
        packages.sort_by_cached_key(url);
        Ok(Self { packages, nodes: resolve.context("cargo resolves no dependencies")?.nodes })
    }

    /// Returns the bill of materials, which also lists the embedded npm packages.
    pub(super) fn list(&self, root: &Path) -> Result<Value> {
        let Self { packages, nodes } = self;
        let bundled = bundled(&read(&root.join(BUNDLED_LICENSES))?)?;

        let dependencies = packages.iter().map(|package| {
            let node = nodes.iter().find(|node| node.id == package.id);
            let mut needed: BTreeSet<String> = node
                .into_iter()
                .flat_map(|node| &node.dependencies)
                .filter_map(|id| packages.iter().find(|package| package.id == *id))
                .map(url)
                .collect();
            if package.name.as_str() == "dunlin-scripts" {
                needed.extend(bundled.keys().cloned());
            }
            json!({ "ref": url(package), "dependsOn": needed })
        });
        let dependencies: Vec<Value> = dependencies.collect();

        let (program, libraries): (Vec<&Package>, Vec<&Package>) =
            packages.iter().partition(|package| package.name.as_str() == "dunlin-cli");
        let program = program.first().context("the tree has no dunlin-cli")?;
        let libraries = libraries.iter().map(|package| component(package, "library"));

        Ok(json!({
            "bomFormat": "CycloneDX",
            "specVersion": "1.5",
            "version": 1,
            "metadata": { "component": component(program, "application") },
            "components": libraries.chain(bundled.into_values()).collect::<Vec<_>>(),
            "dependencies": dependencies,
        }))
    }
}

/// Names and versions in the output of `cargo tree`, whose lines are such as `bytes v1.10.1 (*)`.
fn linked(tree: &str) -> BTreeSet<(&str, String)> {
    let package = |line| {
        let (name, rest) = str::split_once(line, " v")?;
        Some((name, rest.split(' ').next()?.to_owned()))
    };
    tree.lines().filter_map(package).collect()
}

/// The embedded npm packages by their URLs, from headings such as `==== typescript 5.9.3 Apache-2.0`.
fn bundled(licenses: &str) -> Result<BTreeMap<String, Value>> {
    let mut components = BTreeMap::new();
    for heading in licenses.lines().filter_map(|line| line.strip_prefix("==== ")) {
        let (name, rest) = heading.split_once(' ').with_context(|| format!("{heading} has no version"))?;
        let (version, license) = rest.split_once(' ').with_context(|| format!("{heading} has no license"))?;
        let url = format!("pkg:npm/{}@{version}", name.replace('@', "%40"));
        let component = json!({
            "type": "library",
            "bom-ref": url,
            "name": name,
            "version": version,
            "purl": url,
            "licenses": [{ "expression": license }],
        });
        components.insert(url, component);
    }
    Ok(components)
}

fn component(package: &Package, kind: &str) -> Value {
    let mut component = json!({
        "type": kind,
        "bom-ref": url(package),
        "name": package.name.as_str(),
        "version": package.version.to_string(),
        "purl": url(package),
    });
    if let Some(license) = &package.license {
        // Older packages have a slash in place of OR.
        component["licenses"] = json!([{ "expression": license.replace('/', " OR ").replace("  ", " ") }]);
    }
    component
}

/// The package URL, which identifies a package.
fn url(package: &Package) -> String {
    format!("pkg:cargo/{}@{}", package.name, package.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_of_a_tree_are_read_with_their_versions() {
        let tree = "dunlin-cli v0.1.0 (/src/crates/dunlin-cli)\nbytes v1.10.1\nbytes v1.10.1 (*)\n\n";
        let packages = [("bytes", "1.10.1".to_owned()), ("dunlin-cli", "0.1.0".to_owned())];
        assert_eq!(linked(tree), BTreeSet::from(packages));
    }

    #[test]
    fn the_list_has_linked_packages_with_licenses_and_no_packages_of_builds_and_tests() {
        let root = crate::lab::root().unwrap();
        let list = Components::of(&root, "x86_64-unknown-linux-musl").unwrap().list(&root).unwrap();
        let components = list["components"].as_array().unwrap();
        let of = |name: &str| components.iter().find(|component| component["name"] == name);
        assert_eq!(of("tokio").unwrap()["licenses"][0]["expression"], "MIT");
        assert_eq!(of("typescript").unwrap()["licenses"][0]["expression"], "Apache-2.0");
        let url = of("typescript").unwrap()["purl"].as_str().unwrap();
        assert!(url.starts_with("pkg:npm/typescript@"), "{url}");
        assert!(of("dunlin-node").is_some());
        assert!(["cc", "insta", "serde_derive"].iter().all(|name| of(name).is_none()));
    }
}
