//! When tsc has to start.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tempfile::tempdir;

use super::*;

const ENUM: &str = "export enum Suit { Hearts }";

#[test]
fn a_second_process_starts_tsc_only_for_what_the_first_has_not_compiled() {
    let project = tempdir().unwrap();
    let cache = project.path().join("cache");
    let starts_tsc = |name: &str, source: &str| {
        let mut stripper = Stripper::with_cache(Some(cache.clone()));
        assert!(stripper.strip(name, &project.path().join(name), source).unwrap().contains("\"Hearts\""));
        stripper.tsc.is_some()
    };

    assert!(starts_tsc("a.ts", ENUM));
    assert!(!starts_tsc("moved/b.ts", ENUM));
    assert!(starts_tsc("a.ts", &format!("{ENUM};")), "the source has changed");

    for entry in fs::read_dir(&cache).unwrap() {
        let path = entry.unwrap().path();
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("Hearts", "Spades")).unwrap();
    }
    assert!(starts_tsc("a.ts", ENUM), "the entry is damaged");
    assert!(!starts_tsc("a.ts", ENUM));

    fs::write(project.path().join("tsconfig.json"), r#"{ "extends": "./base.json" }"#).unwrap();
    for target in ["es5", "esnext"] {
        let base = format!(r#"{{ "compilerOptions": {{ "target": "{target}" }} }}"#);
        fs::write(project.path().join("base.json"), base).unwrap();
        assert!(starts_tsc("a.ts", ENUM), "the settings have changed");
        assert!(!starts_tsc("a.ts", ENUM));
    }

    fs::set_permissions(&cache, fs::Permissions::from_mode(0o777)).unwrap();
    assert!(starts_tsc("a.ts", ENUM), "other users can write to the cache");
}
