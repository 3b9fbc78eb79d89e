//! Rules for crates, from cargo's metadata: allowed dependencies, the minimum Rust version, and dependencies that some crates must not have.

use std::collections::{BTreeMap, BTreeSet};

use cargo_metadata::{DependencyKind, Metadata};

use super::Finding;

#[cfg(test)]
mod tests;

/// Dependencies between crates of the workspace. Each crate outside of `examples` must be listed.
const ARROWS: &[Arrows] = &[
    Arrows::of("dunlin-wire", &[], &[]),
    Arrows::of("dunlin-poll", &[], &[]),
    Arrows::of("dunlin-ids", &[], &[]),
    Arrows::of("dunlin-cluster-proto", &["dunlin-ids"], &[]),
    Arrows::of("dunlin-files", &[], &[]),
    Arrows::of("dunlin-gen", &[], &[]),
    Arrows::of("dunlin-http", &["dunlin-net"], &[]),
    Arrows::of("dunlin-net", &[], &[]),
    Arrows::of("dunlin-raftpb", &[], &[]),
    Arrows::of("dunlin-raft", &["dunlin-ids", "dunlin-raftpb"], &[]),
    Arrows::of(
        "dunlin-rafthttp",
        &["dunlin-files", "dunlin-http", "dunlin-ids", "dunlin-net", "dunlin-raftpb"],
        &["dunlin-raft"],
    ),
    Arrows::of(
        "dunlin-rafthost",
        &["dunlin-files", "dunlin-ids", "dunlin-net", "dunlin-raft", "dunlin-rafthttp"],
        &[],
    ),
    Arrows::of(
        "dunlin-replicated",
        &["dunlin-files", "dunlin-net", "dunlin-rafthost", "dunlin-rafthttp"],
        &[],
    ),
    // Its tests use its own feature `conformance`.
    Arrows::of(
        "dunlin-registry",
        &["dunlin-files", "dunlin-ids", "dunlin-net", "dunlin-rafthost", "dunlin-rafthttp"],
        &["dunlin-http", "dunlin-registry"],
    ),
    Arrows::of("dunlin-etcd", &["dunlin-files", "dunlin-net", "dunlin-registry"], &["dunlin-etcd"]),
    Arrows::of(
        "dunlin-links",
        &[
            "dunlin-cluster-proto",
            "dunlin-files",
            "dunlin-ids",
            "dunlin-net",
            "dunlin-rafthost",
            "dunlin-rafthttp",
            "dunlin-registry",
        ],
        &[],
    ),
    Arrows::of(
        "dunlin-nano",
        &["dunlin-cluster-proto", "dunlin-files", "dunlin-ids", "dunlin-links", "dunlin-registry"],
        &["dunlin-net"],
    ),
    Arrows::of("dunlin-macros", &[], &[]),
    Arrows::of("dunlin-client", &["dunlin-net", "dunlin-wire"], &[]),
    Arrows::of(
        "dunlin",
        &[
            "dunlin-client",
            "dunlin-cluster-proto",
            "dunlin-files",
            "dunlin-ids",
            "dunlin-links",
            "dunlin-macros",
            "dunlin-nano",
            "dunlin-net",
            "dunlin-poll",
            "dunlin-registry",
            "dunlin-wire",
        ],
        &[],
    ),
    Arrows::of("dunlin-channels", &["dunlin", "dunlin-files", "dunlin-net"], &["dunlin-client"]),
    Arrows::of(
        "dunlin-scripts",
        &[
            "dunlin",
            "dunlin-api",
            "dunlin-channels",
            "dunlin-files",
            "dunlin-http",
            "dunlin-matchmaking",
            "dunlin-net",
            "dunlin-wire",
        ],
        &["dunlin-client"],
    ),
    Arrows::of("dunlin-matchmaking", &["dunlin"], &["dunlin-client", "dunlin-matchmaking"]),
    Arrows::of(
        "dunlin-postgres",
        &["dunlin", "dunlin-channels", "dunlin-files", "dunlin-net", "dunlin-registry"],
        &["dunlin-postgres", "dunlin-store-suite", "dunlin-test-postgres"],
    ),
    Arrows::of("dunlin-store-suite", &["dunlin", "dunlin-channels"], &[]),
    Arrows::of("dunlin-port", &["dunlin", "dunlin-files", "dunlin-net"], &[]),
    // Its tests have all features.
    Arrows::of(
        "dunlin-api",
        &[
            "dunlin",
            "dunlin-channels",
            "dunlin-files",
            "dunlin-http",
            "dunlin-net",
            "dunlin-port",
            "dunlin-wire",
        ],
        &["dunlin-api"],
    ),
    Arrows::of(
        "dunlin-admin",
        &[
            "dunlin",
            "dunlin-channels",
            "dunlin-files",
            "dunlin-http",
            "dunlin-net",
            "dunlin-port",
            "dunlin-registry",
        ],
        &["dunlin-client"],
    ),
    Arrows::of(
        "dunlin-node",
        &[
            "dunlin",
            "dunlin-admin",
            "dunlin-api",
            "dunlin-channels",
            "dunlin-client",
            "dunlin-etcd",
            "dunlin-files",
            "dunlin-gen",
            "dunlin-jwt",
            "dunlin-net",
            "dunlin-port",
            "dunlin-postgres",
            "dunlin-rafthttp",
            "dunlin-registry",
            "dunlin-scripts",
            "dunlin-wire",
        ],
        &["dunlin-store-suite"],
    ),
    Arrows::of(
        "dunlin-demo",
        &[
            "dunlin",
            "dunlin-admin",
            "dunlin-client",
            "dunlin-net",
            "dunlin-rafthost",
            "dunlin-rafthttp",
            "dunlin-registry",
        ],
        &[],
    ),
    Arrows::of(
        "dunlin-cli",
        &[
            "dunlin",
            "dunlin-admin",
            "dunlin-api",
            "dunlin-channels",
            "dunlin-client",
            "dunlin-demo",
            "dunlin-etcd",
            "dunlin-files",
            "dunlin-http",
            "dunlin-jwt",
            "dunlin-net",
            "dunlin-node",
            "dunlin-postgres",
            "dunlin-rafthttp",
            "dunlin-registry",
            "dunlin-scripts",
            "dunlin-test-features",
        ],
        // Its tests have all features.
        &["dunlin-cli"],
    ),
    Arrows::of("dunlin-jwt", &["dunlin", "dunlin-files", "dunlin-http", "dunlin-net", "dunlin-wire"], &[]),
    Arrows::of(
        "dunlin-bench",
        &[
            "dunlin",
            "dunlin-admin",
            "dunlin-api",
            "dunlin-channels",
            "dunlin-etcd",
            "dunlin-http",
            "dunlin-node",
            "dunlin-poll",
            "dunlin-postgres",
            "dunlin-rafthttp",
            "dunlin-registry",
            "dunlin-replicated",
            "dunlin-scripts",
            "dunlin-wire",
        ],
        &[],
    ),
    Arrows::of("dunlin-differential", &["dunlin-raft", "dunlin-raftpb"], &[]),
    Arrows::of(
        "dunlin-sim-stack",
        &[
            "dunlin",
            "dunlin-api",
            "dunlin-channels",
            "dunlin-client",
            "dunlin-cluster-proto",
            "dunlin-jwt",
            "dunlin-links",
            "dunlin-matchmaking",
            "dunlin-registry",
        ],
        &[],
    ),
    Arrows::of(
        "dunlin-sim",
        &[
            "dunlin-links",
            "dunlin-raft",
            "dunlin-rafthost",
            "dunlin-rafthttp",
            "dunlin-registry",
            "dunlin-replicated",
        ],
        &[],
    ),
    Arrows::of(
        "dunlin-tests",
        &[],
        &[
            "dunlin",
            "dunlin-admin",
            "dunlin-api",
            "dunlin-channels",
            "dunlin-client",
            "dunlin-files",
            "dunlin-gen",
            "dunlin-http",
            "dunlin-jwt",
            "dunlin-links",
            "dunlin-matchmaking",
            "dunlin-node",
            "dunlin-postgres",
            "dunlin-raft",
            "dunlin-rafthost",
            "dunlin-rafthttp",
            "dunlin-registry",
            "dunlin-replicated",
            "dunlin-scripts",
            "dunlin-store-suite",
            "dunlin-test-postgres",
            "dunlin-wire",
        ],
    ),
    Arrows::of("dunlin-ui-tests", &[], &["dunlin"]),
    Arrows::of(
        "dunlin-test-features",
        &["dunlin", "dunlin-api", "dunlin-etcd", "dunlin-matchmaking", "dunlin-node", "dunlin-registry"],
        &[],
    ),
    Arrows::of(TEST_PORTS, &[], &[]),
    Arrows::of("dunlin-test-postgres", &[TEST_PORTS], &[]),
    Arrows::of(
        "interop-nodes",
        &["dunlin", "dunlin-etcd", "dunlin-files", "dunlin-node", "dunlin-rafthttp", "dunlin-registry"],
        &[],
    ),
    Arrows::of("typed-server", &["dunlin", "dunlin-channels", "dunlin-node"], &[]),
    Arrows::of("xtask", &[TEST_PORTS, "dunlin-test-postgres"], &[]),
];

/// The crate that the tests of all others may use.
const TEST_PORTS: &str = "dunlin-test-ports";

/// Dependencies that a crate under `examples` may have.
const EXAMPLE: Arrows = Arrows::of(
    "",
    &[
        "dunlin",
        "dunlin-matchmaking",
        "dunlin-node",
        "dunlin-raft",
        "dunlin-rafthost",
        "dunlin-rafthttp",
        "dunlin-registry",
        "dunlin-replicated",
    ],
    &["dunlin-client", "dunlin-http", "dunlin-test-postgres"],
);

/// IO, timers and randomness, which the crates of codecs and state machines do without.
const SIDE_EFFECTS: &[&str] =
    &["tokio", "mio", "socket2", "rustix", "rand", "fastrand", "getrandom", "futures-util"];
/// Parts of the command `dunlin` that the servers of users do without.
const TOOLS: &[&str] = &["dunlin-cli", "dunlin-demo", "hdrhistogram", "indicatif", "rcgen", "rustyline"];

/// Crates for several nodes, which a program with one node does without. `dunlin` then has no default features.
const CLUSTER: &[&str] =
    &["dunlin-links", "dunlin-raft", "dunlin-rafthttp", "dunlin-registry", "h2", "hyper", "prost", "tonic"];

/// Crates with those that they must not depend on, not even indirectly.
const BANS: [(&str, &[&str]); 5] = [
    ("dunlin-cluster-proto", SIDE_EFFECTS),
    ("dunlin-raft", SIDE_EFFECTS),
    ("dunlin-wire", SIDE_EFFECTS),
    ("dunlin-replicated", &["dunlin", "dunlin-registry", "tonic"]),
    ("dunlin-node", TOOLS),
];

/// Dependencies of a crate on others of the workspace. `to_in_tests` is also allowed in tests and examples.
#[derive(Debug, Clone, Copy)]
struct Arrows {
    from: &'static str,
    to: &'static [&'static str],
    to_in_tests: &'static [&'static str],
}

impl Arrows {
    const fn of(
        from: &'static str,
        to: &'static [&'static str],
        to_in_tests: &'static [&'static str],
    ) -> Self {
        Self { from, to, to_in_tests }
    }

    fn allow(&self, arrow: &Arrow) -> bool {
        let allowed = |list: &[&str]| list.contains(&arrow.to.as_str());
        let is_for_tests = allowed(self.to_in_tests) || arrow.to == TEST_PORTS;
        allowed(self.to) || (arrow.kind == DependencyKind::Development && is_for_tests)
    }
}

/// A dependency of one crate of the workspace on another.
#[derive(Debug, Clone)]
struct Arrow {
    from: String,
    is_example: bool,
    to: String,
    kind: DependencyKind,
}

/// Checks all crates of the workspace.
pub(crate) fn check(metadata: &Metadata) -> Vec<Finding> {
    let mut findings = Vec::new();
    findings.extend(unknown_crates(metadata));
    findings.extend(new_arrows(&arrows(metadata)));
    findings.extend(newer_rust(&declared_rust(metadata), &needed_rust(metadata)));
    let graph = graph(metadata);
    findings.extend(BANS.iter().flat_map(|(name, banned)| banned_dependencies(name, banned, &graph)));
    findings.extend(unlinted(metadata));
    findings
}

/// Finds crates for clusters in a program with one node. `tree` lists the crates that `dunlin` needs without its default features, one a line.
pub(crate) fn check_one_node(tree: &str) -> Vec<Finding> {
    let names = tree.lines().filter_map(|line| line.split_whitespace().next());
    let found: BTreeSet<&str> = names.filter(|name| CLUSTER.contains(name)).collect();
    let finding = |name| Finding::new("dunlin", format!("needs {name} without its default features"));
    found.into_iter().map(finding).collect()
}

fn unknown_crates(metadata: &Metadata) -> Vec<Finding> {
    let packages = metadata.workspace_packages().into_iter();
    let unknown = packages.filter(|package| {
        !is_example(package) && !ARROWS.iter().any(|arrows| arrows.from == package.name.as_str())
    });
    unknown
        .map(|package| {
            Finding::new(
                package.name.to_string(),
                "is not listed in xtask/src/tidy/crates.rs; add it with its allowed dependencies",
            )
        })
        .collect()
}

fn is_example(package: &cargo_metadata::Package) -> bool {
    package.manifest_path.components().any(|component| component.as_str() == "examples")
}

fn arrows(metadata: &Metadata) -> Vec<Arrow> {
    let members: BTreeSet<_> =
        metadata.workspace_packages().iter().map(|package| package.name.to_string()).collect();
    let mut arrows = Vec::new();
    for package in metadata.workspace_packages() {
        let uses = package.dependencies.iter().filter(|dependency| members.contains(&dependency.name));
        arrows.extend(uses.map(|dependency| Arrow {
            from: package.name.to_string(),
            is_example: is_example(package),
            to: dependency.name.clone(),
            kind: dependency.kind,
        }));
    }
    arrows
}

fn new_arrows(arrows: &[Arrow]) -> Vec<Finding> {
    let forbidden = arrows.iter().filter(|arrow| {
        let named = ARROWS.iter().find(|arrows| arrows.from == arrow.from);
        let rule = if arrow.is_example { Some(&EXAMPLE) } else { named };
        !rule.is_some_and(|rule| rule.allow(arrow))
    });
    forbidden
        .map(|arrow| {
            Finding::new(&arrow.from, format!("may not depend on {}: see xtask/src/tidy/crates.rs", arrow.to))
        })
        .collect()
}

/// The minimum Rust version that each crate declares.
fn declared_rust(metadata: &Metadata) -> BTreeMap<String, Option<Release>> {
    let packages = metadata.workspace_packages().into_iter();
    packages.map(|package| (package.name.to_string(), package.rust_version.as_ref().map(release))).collect()
}

/// The minimum Rust version of each external crate.
fn needed_rust(metadata: &Metadata) -> BTreeMap<String, Release> {
    let foreign = metadata.packages.iter().filter(|package| package.source.is_some());
    foreign
        .filter_map(|package| {
            let needed = package.rust_version.as_ref().map(release)?;
            Some((format!("{} {}", package.name, package.version), needed))
        })
        .collect()
}

/// Major and minor version.
type Release = (u64, u64);

fn release(version: &cargo_metadata::semver::Version) -> Release {
    (version.major, version.minor)
}

fn newer_rust(
    declared: &BTreeMap<String, Option<Release>>,
    needed: &BTreeMap<String, Release>,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let silent = declared.iter().filter(|(_, release)| release.is_none());
    findings.extend(silent.map(|(name, _)| Finding::new(name, "declares no rust-version")));
    let Some(promised) = declared.values().flatten().min() else { return findings };
    let newer = needed.iter().filter(|(_, needed)| *needed > promised);
    findings.extend(newer.map(|(name, (major, minor))| {
        let promised = format!("{}.{}", promised.0, promised.1);
        Finding::new(name, format!("needs Rust {major}.{minor}, but the workspace declares {promised}"))
    }));
    findings
}

/// The dependencies of each crate of the build, without those of tests.
fn graph(metadata: &Metadata) -> BTreeMap<String, BTreeSet<String>> {
    let names: BTreeMap<_, _> =
        metadata.packages.iter().map(|package| (&package.id, package.name.to_string())).collect();
    let nodes = metadata.resolve.iter().flat_map(|resolve| &resolve.nodes);
    nodes
        .filter_map(|node| {
            let used = node.deps.iter().filter(|dependency| {
                dependency.dep_kinds.iter().any(|kind| kind.kind == DependencyKind::Normal)
            });
            let used = used.filter_map(|dependency| names.get(&dependency.pkg).cloned()).collect();
            Some((names.get(&node.id)?.clone(), used))
        })
        .collect()
}

fn banned_dependencies(
    name: &str,
    banned: &[&str],
    graph: &BTreeMap<String, BTreeSet<String>>,
) -> Vec<Finding> {
    let mut seen = BTreeSet::from([name.to_owned()]);
    let mut waiting = vec![name.to_owned()];
    while let Some(name) = waiting.pop() {
        for used in graph.get(&name).into_iter().flatten() {
            if seen.insert(used.clone()) {
                waiting.push(used.clone());
            }
        }
    }
    let found = banned.iter().filter(|dependency| seen.contains(**dependency));
    found
        .map(|dependency| Finding::new(name, format!("must not depend on {dependency}, even indirectly")))
        .collect()
}

/// Finds crates that do not inherit the lints of the workspace.
fn unlinted(metadata: &Metadata) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in metadata.workspace_packages() {
        let manifest = std::fs::read_to_string(&package.manifest_path).unwrap_or_default();
        if !takes_lints(&package.name, &manifest) {
            findings.push(Finding::new(package.name.to_string(), "must take `[lints] workspace = true`"));
        }
    }
    findings
}

/// Whether a manifest inherits the lints. The three crates with unsafe code lower `forbid` to `deny`.
fn takes_lints(name: &str, manifest: &str) -> bool {
    let has_unsafe_code = matches!(name, "dunlin-poll" | "dunlin-scripts" | "dunlin-sim-stack");
    let denies = has_unsafe_code && manifest.contains("unsafe_code = \"deny\"");
    denies || manifest.contains("[lints]\nworkspace = true")
}
