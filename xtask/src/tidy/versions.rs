//! The rule that our crates require each other's exact version.
//!
//! They share internals that change between releases, so a mix of versions may not compile.

use cargo_metadata::semver::{Version, VersionReq};
use cargo_metadata::{DependencyKind, Metadata};

use super::Finding;

/// Checks every dependency of one workspace crate on another.
pub(super) fn check(metadata: &Metadata) -> Vec<Finding> {
    let members = metadata.workspace_packages();
    let mut findings = Vec::new();

    for package in &members {
        let is_published = package.publish.as_ref().is_none_or(|registries| !registries.is_empty());

        for dependency in &package.dependencies {
            let Some(sibling) = members.iter().find(|member| member.name.as_str() == dependency.name) else {
                continue;
            };

            // When it publishes a crate, Cargo drops the dev-dependencies that have no version.
            let needs_version = is_published && dependency.kind != DependencyKind::Development;
            if !is_allowed(&dependency.req, &sibling.version, needs_version) {
                let fault =
                    format!("must require {} with `version = \"={}\"`", sibling.name, sibling.version);
                findings.push(Finding::new(package.name.to_string(), fault));
            }
        }
    }
    findings
}

fn is_allowed(requirement: &VersionReq, version: &Version, needs_version: bool) -> bool {
    // Cargo reports a path without a version as `*`.
    if *requirement == VersionReq::STAR {
        return !needs_version;
    }
    requirement.to_string() == format!("={version}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: Version = Version::new(0, 1, 4);

    #[test]
    fn a_requirement_must_admit_only_the_current_version() {
        for needs_version in [true, false] {
            assert!(is_allowed(&"=0.1.4".parse().unwrap(), &VERSION, needs_version));

            for text in ["0.1.4", "~0.1.4", ">=0.1.4", "=0.1", "=0.1.3"] {
                assert!(!is_allowed(&text.parse().unwrap(), &VERSION, needs_version), "{text}");
            }
        }
    }

    #[test]
    fn only_an_unpublished_dependency_may_omit_its_version() {
        assert!(is_allowed(&VersionReq::STAR, &VERSION, false));
        assert!(!is_allowed(&VersionReq::STAR, &VERSION, true));
    }
}
