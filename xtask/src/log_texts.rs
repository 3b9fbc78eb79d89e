//! Texts of dunlin's log messages and errors that tasks search for in the logs of processes.

/// A member's messages about input that it rejected or lost, and the word of a panic.
pub(crate) const MEMBER_WARNINGS: [&str; 5] = [
    "rejected a Raft message",
    "Raft receive queue is full",
    "rejected an invalid snapshot",
    "cannot send a snapshot",
    "panicked",
];

/// Reason for rejecting the messages of a removed member.
pub(crate) const REMOVED: &str = "has been permanently removed";

/// Without room for a snapshot.
pub(crate) const NO_SNAPSHOT: &str = "cannot write a snapshot; the Raft log will grow";

/// Without room for the log.
pub(crate) const DISK_FULL: &str = "the disk is full";

/// While a write to the log doesn't finish.
pub(crate) const DISK_STALLED: &str = "the disk is stalled";

/// After an error that a member cannot continue from.
pub(crate) const STOPPED: &str = "voter stopped after a fatal error";

/// Field of the message about a new role, of the member that became leader.
pub(crate) const BECAME_LEADER: &str = "role=Leader";

/// The system's text for EIO, which errors end with.
pub(crate) const EIO: &str = "os error 5";

/// The term in a line about a new role.
pub(crate) fn term(line: &str) -> Option<u64> {
    line.split(' ').find_map(|word| word.strip_prefix("term="))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn sources(dir: &Path, text: &mut String) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                sources(&path, text);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let source = fs::read_to_string(&path).unwrap();
                text.extend(source.lines().filter(|line| !line.trim_start().starts_with("//")));
            }
        }
    }

    #[test]
    fn every_text_is_in_the_sources_of_the_members() {
        let mut text = String::new();
        for name in ["dunlin-rafthost", "dunlin-rafthttp", "dunlin-registry"] {
            sources(&crate::lab::root().unwrap().join("crates").join(name).join("src"), &mut text);
        }
        let own = MEMBER_WARNINGS.into_iter().filter(|text| *text != "panicked");
        for searched in own.chain([REMOVED, NO_SNAPSHOT, DISK_FULL, DISK_STALLED, STOPPED]) {
            assert!(
                text.contains(searched),
                "`{searched}` is logged no longer: write the new text here, too"
            );
        }
    }

    #[test]
    fn term_is_read_from_a_log_line() {
        let line = "2026-01-01T00:00:00Z  INFO dunlin_registry::node::run: raft member=1 term=12 leader=1 role=Leader";
        assert_eq!(term(line), Some(12));
        assert!(line.contains(BECAME_LEADER));
        assert_eq!(term("2026-01-01T00:00:00Z  INFO raftkv: the key-value store is served"), None);
    }
}
