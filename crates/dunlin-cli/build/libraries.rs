//! Strips tests, and references to omitted files, from the library sources. Pure.

/// Prefixes of the manifest tables that the copy omits.
const OMITTED_TABLES: [&str; 6] =
    ["[[bench]]", "[[example]]", "[[test]]", "[dev-dependencies]", "[profile.", "[workspace]"];

/// Prefixes of the attributes that mark test-only items.
const FOR_TESTS: [&str; 4] = ["#[cfg(test)]", "#[cfg(all(test,", "#[cfg(doctest)]", "#[cfg(all(doctest,"];

pub(crate) fn without_omitted_tables(manifest: &str) -> String {
    let mut is_kept = true;
    let lines = manifest.split_inclusive('\n').filter(|line| {
        if line.starts_with('[') {
            is_kept = !OMITTED_TABLES.iter().any(|table| line.starts_with(table));
        }
        is_kept
    });
    lines.collect()
}

/// Returns the source without test-only modules and imports, and the names of any out-of-line test modules.
///
/// Assumes and preserves rustfmt's layout. An inline `tests` module comes last in its file, as clippy
/// requires.
pub(crate) fn without_tests(source: &str) -> (String, Vec<&str>) {
    let (mut kept, mut modules) = (String::new(), Vec::new());
    // The comments and attributes before the current line.
    let mut head = String::new();
    let mut is_after_removal = false;

    for line in source.split_inclusive('\n') {
        if ["#[", "/// ", "///\n", "// "].iter().any(|start| line.starts_with(start)) {
            head += line;
            continue;
        }

        let item = line.trim_end();
        let is_for_tests = head.lines().any(|line| FOR_TESTS.iter().any(|start| line.starts_with(start)));
        if is_for_tests && item.ends_with("mod tests {") {
            head.clear();
            break;
        } else if is_for_tests && item.ends_with([';', '}']) {
            modules.extend(item.split_once("mod ").and_then(|(_, rest)| rest.strip_suffix(';')));
            is_after_removal = true;
        } else {
            kept += &head;
            if !(is_after_removal && item.is_empty() && kept.ends_with("\n\n")) {
                kept += line;
            }
            is_after_removal = false;
        }
        head.clear();
    }

    (format!("{}\n", (kept + &head).trim_end()), modules)
}
