//! What a node says about its defaults when it starts.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use dunlin::Defaults;

const SCRIPT: &str = "import { Room } from 'dunlin';\nexport class Pond extends Room {}\n";
const WARNING: &str = "this node runs with older defaults";

/// Starts `dunlin serve` beside a script, and returns its warnings about defaults until it serves.
fn warnings(arguments: &[&str]) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("rooms.ts"), SCRIPT).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_dunlin"));
    command.arg("serve").args(arguments);
    command.args(["--set", "clients.listen=127.0.0.1:0", "--set", "admin.listen=off"]);
    command.current_dir(folder.path()).env_clear().stdin(Stdio::null()).stderr(Stdio::piped());
    let mut node = command.spawn().unwrap();

    let mut lines = Vec::new();
    let mut log = BufReader::new(node.stderr.take().unwrap()).lines().map(Result::unwrap);
    let has_started = log.any(|line| {
        let is_last = line.contains(" serving ");
        lines.push(line);
        is_last
    });
    node.kill().unwrap();
    node.wait().unwrap();

    assert!(has_started, "{lines:#?}");
    lines.retain(|line| line.contains(WARNING));
    lines
}

#[test]
fn a_node_with_older_defaults_names_them_and_the_recommended_ones() {
    let cases: [(&[&str], &str); 3] =
        [(&[], "none"), (&["rooms.ts"], "0.1.4"), (&["--set", "node.defaults=0.1.5"], "0.1.5")];
    for (arguments, release) in cases {
        let [warning] = &warnings(arguments)[..] else { panic!("{arguments:?} must warn once") };
        assert!(
            warning.contains(&format!("defaults={release} recommended={}", Defaults::NEWEST)),
            "{warning}"
        );
    }
}

#[test]
fn a_node_with_the_newest_defaults_does_not_warn() {
    let switch = format!("node.defaults={}", Defaults::NEWEST);
    assert_eq!(warnings(&["rooms.ts", "--set", &switch]), [""; 0]);
}
