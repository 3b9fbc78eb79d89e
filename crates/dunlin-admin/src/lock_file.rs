//! Reads a `Cargo.lock` for `build.rs`. The library includes this file only to test it.

/// Returns a warning if a project has several versions of the crate `metrics`. Each has its own global
/// recorder, so a running node can't notice what the others record.
pub(crate) fn metrics_warning(lock_file: &str) -> Option<String> {
    let lines = lock_file.lines();
    let versions: Vec<_> = lines
        .clone()
        .zip(lines.skip(1))
        .filter(|(name, _)| *name == r#"name = "metrics""#)
        .filter_map(|(_, version)| version.split('"').nth(1))
        .collect();
    if versions.len() < 2 {
        return None;
    }

    Some(format!(
        "Cargo.lock has several versions of `metrics` ({}), and /metrics exports only dunlin's: record with \
         `dunlin::metrics`, or upgrade the crates that use another version",
        versions.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_second_version_of_metrics_is_a_warning() {
        let package =
            |name: &str, version: &str| format!("[[package]]\nname = {name:?}\nversion = {version:?}\n\n");
        let one = [package("metrics", "0.25.1"), package("metrics-util", "0.21.0")].concat();
        assert_eq!(metrics_warning(&one), None);

        let warning = metrics_warning(&[package("metrics", "0.24.3"), one].concat()).unwrap();
        assert!(warning.contains("(0.24.3, 0.25.1)"), "{warning}");
    }
}
