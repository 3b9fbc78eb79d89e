//! Opens the state of format 2 that each release stored on Node. `dunlin-tests` has the files, and opens the
//! rooms that QuickJS stored.

use std::fs;
use std::path::Path;

use dunlin::FileStore;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::rig::{Project, gate, on_node, user};

#[tokio::test]
#[ignore = "needs Node: runs in CI"]
async fn the_classes_and_constants_that_each_release_stored_on_node_are_restored() {
    assert!(on_node(), "set DUNLIN_TEST_NODE");
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/it/data");
    let releases = fs::read_dir(data.join("releases")).unwrap();
    let stores: Vec<_> = releases
        .map(|release| release.unwrap().path().join("chest"))
        .filter(|store| store.exists())
        .collect();
    assert!(!stores.is_empty());

    for store in stores {
        let copy = TempDir::new().unwrap();
        for file in fs::read_dir(&store).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        let project = Project::new(&fs::read_to_string(data.join("scripts/chest.ts")).unwrap());
        let scripts =
            project.load_with(|options| options.env = [("LATER".into(), "1".into())].into()).unwrap();
        let app = scripts.mount(gate()).room_store(FileStore::open(copy.path()).unwrap());

        let ann = app.connect_with(user("ann")).await.unwrap();
        ann.request::<Value>("Chest.joinExisting", "pond").await.unwrap();
        let found: Value = ann.request("Chest.inspect", ()).await.unwrap();
        assert_eq!(
            found,
            json!({ "isOriginal": true, "added": "initial", "changed": [] }),
            "{}",
            store.display()
        );
    }
}
