//! Tests of the rules for crates.

use super::*;

fn arrow(from: &str, to: &str, kind: DependencyKind) -> Arrow {
    Arrow { from: from.to_owned(), is_example: from.starts_with("example"), to: to.to_owned(), kind }
}

#[test]
fn listed_dependency_is_allowed() {
    let listed = [
        arrow("dunlin-cli", "dunlin", DependencyKind::Normal),
        arrow("dunlin", "dunlin-wire", DependencyKind::Normal),
        arrow("example-chat", "dunlin", DependencyKind::Normal),
        arrow("example-chat", "dunlin-client", DependencyKind::Development),
    ];
    assert_eq!(new_arrows(&listed), []);
}

#[test]
fn reverse_dependency_is_found() {
    for (from, to) in [("dunlin-wire", "dunlin"), ("dunlin-client", "dunlin"), ("dunlin-poll", "dunlin-wire")]
    {
        assert_eq!(new_arrows(&[arrow(from, to, DependencyKind::Normal)]).len(), 1, "{from} -> {to}");
    }
}

#[test]
fn arrow_allowed_in_tests_is_found_elsewhere() {
    assert_eq!(new_arrows(&[arrow("dunlin-admin", "dunlin-client", DependencyKind::Development)]), []);
    assert_eq!(new_arrows(&[arrow("dunlin-admin", "dunlin-client", DependencyKind::Normal)]).len(), 1);
}

#[test]
fn unlisted_crate_may_depend_on_nothing() {
    assert_eq!(new_arrows(&[arrow("dunlin-new", "dunlin-wire", DependencyKind::Normal)]).len(), 1);
}

#[test]
fn crate_for_clusters_is_found_in_a_program_with_one_node() {
    let tree = "dunlin v0.1.0 (/dunlin)\ntokio v1.54.0\ntonic v0.14.0\ntonic v0.14.0 (*)\n";
    assert_eq!(check_one_node(tree), [Finding::new("dunlin", "needs tonic without its default features")]);
    assert_eq!(check_one_node("dunlin v0.1.0\ndunlin-raftless v0.1.0\n"), []);
}

#[test]
fn dependency_that_needs_a_newer_rust_is_named() {
    let declared = BTreeMap::from([("dunlin".to_owned(), Some((1, 88)))]);
    let needed = BTreeMap::from([("old 1.0.0".to_owned(), (1, 88)), ("new 2.0.0".to_owned(), (1, 90))]);
    let findings = newer_rust(&declared, &needed);
    assert_eq!(findings, [Finding::new("new 2.0.0", "needs Rust 1.90, but the workspace declares 1.88")]);
}

#[test]
fn crate_without_a_minimum_rust_version_is_found() {
    assert_eq!(newer_rust(&BTreeMap::from([("dunlin".to_owned(), None)]), &BTreeMap::new()).len(), 1);
}

#[test]
fn banned_dependency_is_found_at_any_depth() {
    let uses = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    let mut graph = BTreeMap::from([
        ("pure".to_owned(), uses(&["middle"])),
        ("middle".to_owned(), uses(&["serde"])),
        ("aside".to_owned(), uses(&["tokio"])),
    ]);
    assert_eq!(banned_dependencies("pure", SIDE_EFFECTS, &graph), []);
    graph.insert("middle".to_owned(), uses(&["tokio"]));
    assert_eq!(banned_dependencies("pure", SIDE_EFFECTS, &graph).len(), 1);
}

#[test]
fn the_lints_that_dunlin_scripts_copies_are_those_of_the_workspace() {
    let warnings = |manifest: &'static str| manifest.lines().filter(|line| line.ends_with("= \"warn\""));
    let copied = warnings(include_str!("../../../../crates/dunlin-scripts/Cargo.toml"));
    assert!(copied.eq(warnings(include_str!("../../../../Cargo.toml"))));
}

#[test]
fn crate_without_the_lints_of_the_workspace_is_found() {
    assert!(takes_lints("dunlin", "[package]\n[lints]\nworkspace = true\n"));
    assert!(!takes_lints("dunlin", "[package]\n"));
    assert!(!takes_lints("dunlin", "[lints.rust]\nunsafe_code = \"deny\"\n"));
    assert!(takes_lints("dunlin-poll", "[lints.rust]\nunsafe_code = \"deny\"\n"));
}
