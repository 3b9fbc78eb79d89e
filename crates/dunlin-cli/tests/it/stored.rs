//! Updates the copies of dunlin that releases wrote into projects. `dunlin-tests` has the files.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde_json::Value;

use crate::project::{dunlin, root, text};

const COPY: &str = "third-party/dunlin";

/// Returns the fixture with this name of each release that has one.
fn fixtures(name: &str) -> Vec<PathBuf> {
    let releases = fs::read_dir(root().join("tests/it/data/releases")).unwrap();
    let paths: Vec<_> =
        releases.map(|release| release.unwrap().path().join(name)).filter(|path| path.exists()).collect();
    assert!(!paths.is_empty(), "no release has {name}");
    paths
}

/// Asserts that `dunlin source` keeps the copy while `file` is edited, and updates it otherwise.
fn check_update(project: &Path, file: &str) {
    let path = project.join(COPY).join(file);
    let original = fs::read(&path).unwrap();
    fs::write(&path, "edited").unwrap();
    let rejection = text(&dunlin(project, &["source"]).stderr);
    assert!(rejection.contains(&format!("was edited:\n  changed  {file}\nTo replace")), "{rejection}");

    fs::write(&path, original).unwrap();
    let output = dunlin(project, &["source"]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let origin: Value =
        serde_json::from_slice(&fs::read(project.join(COPY).join("origin.json")).unwrap()).unwrap();
    assert_eq!(origin["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn a_stored_copy_of_the_source_is_updated_unless_it_was_edited() {
    for fixture in fixtures("source") {
        let project = tempfile::tempdir().unwrap();
        let copy = project.path().join(COPY);
        fs::create_dir_all(&copy).unwrap();
        for file in fs::read_dir(fixture).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }

        check_update(project.path(), "LICENSE-MIT");
        assert!(copy.join("crates/dunlin/src/lib.rs").exists());
    }
}

#[test]
fn a_stored_copy_of_only_the_npm_packages_is_updated_and_stays_one() {
    for fixture in fixtures("npm-packages.tar.gz") {
        let project = tempfile::tempdir().unwrap();
        tar::Archive::new(GzDecoder::new(File::open(fixture).unwrap())).unpack(project.path()).unwrap();

        check_update(project.path(), "clients/web/sync.js");
        assert!(!project.path().join(COPY).join("crates/dunlin").exists());
    }
}

#[test]
fn stored_web_modules_are_updated_unless_they_were_edited() {
    for fixture in fixtures("modules.tar.gz") {
        let project = tempfile::tempdir().unwrap();
        tar::Archive::new(GzDecoder::new(File::open(fixture).unwrap())).unpack(project.path()).unwrap();

        let module = project.path().join("page/dunlin.js");
        let original = fs::read(&module).unwrap();
        fs::write(&module, "edited").unwrap();
        let rejection = text(&dunlin(project.path(), &["source"]).stderr);
        assert!(rejection.contains("were edited") && rejection.contains("page/dunlin.js"), "{rejection}");

        fs::write(&module, original).unwrap();
        let output = dunlin(project.path(), &["source"]);
        assert!(output.status.success(), "{}", text(&output.stderr));
        let is_current =
            fs::read(&module).unwrap() == fs::read(root().join("clients/web/dunlin.js")).unwrap();
        assert!(is_current, "the module wasn't updated");
    }
}
