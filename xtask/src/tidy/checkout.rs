//! A checkout on Windows has the same files as any other: no symbolic links, fixed line ends, and names that Windows can store.

use std::collections::HashMap;

use super::Finding;

/// Names that Windows reserves for devices, with any extension.
const DEVICES: [&str; 4] = ["aux", "con", "nul", "prn"];

/// The finding for a symbolic link.
pub(super) fn link(path: &str) -> Finding {
    Finding::new(path, "a symbolic link, which Git on Windows checks out as a file with a path in it")
}

/// Checks the output of `git ls-files --eol -z`, whose entries are such as `i/lf w/lf attr/text=auto eol=lf`, a tab, and the path.
pub(super) fn line_ends(listed: &str) -> Vec<Finding> {
    let check = |entry: &str| {
        let (states, path) = entry.split_once('\t')?;
        let has = |state| states.split_whitespace().any(|found| found == state);
        if has("attr/-text") {
            None
        } else if !has("eol=lf") {
            Some(Finding::new(path, ".gitattributes must set `eol=lf` or `-text` for this file"))
        } else {
            let fault = "has CRLF; use LF, or set `-text` in .gitattributes if the bytes are data";
            ["i/crlf", "i/mixed", "w/crlf", "w/mixed"].into_iter().any(has).then(|| Finding::new(path, fault))
        }
    };
    listed.split('\0').filter_map(check).collect()
}

/// Finds paths that Windows rejects, or does not tell apart.
pub(super) fn names(paths: &[String]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut seen = HashMap::new();
    for path in paths {
        let lower = path.to_lowercase();
        if lower.split('/').any(is_rejected) {
            findings.push(Finding::new(path, "Windows refuses this name"));
        }
        if let Some(other) = seen.insert(lower, path).filter(|other| *other != path) {
            findings.push(Finding::new(path, format!("differs from {other} only in case")));
        }
    }
    findings
}

fn is_rejected(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    let is_port =
        matches!(stem.as_bytes(), [b'c', b'o', b'm', b'1'..=b'9'] | [b'l', b'p', b't', b'1'..=b'9']);
    let has_sign = name.contains(['<', '>', ':', '"', '\\', '|', '?', '*']);
    DEVICES.contains(&stem) || is_port || has_sign || name.ends_with(['.', ' '])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(findings: Vec<Finding>) -> Vec<String> {
        findings.into_iter().map(|finding| finding.place).collect()
    }

    #[test]
    fn files_whose_line_ends_depend_on_the_checkout_are_found() {
        let listed = [
            "i/lf    w/lf    attr/text=auto eol=lf \ttext",
            "i/-text w/-text attr/text=auto eol=lf \tpicture",
            "i/crlf  w/crlf  attr/-text            \tcaptured",
            "i/lf    w/lf    attr/                 \tno rule",
            "i/      w/crlf  attr/text=auto eol=lf \tnew",
            "i/mixed w/lf    attr/text=auto eol=lf \tcommitted",
            "",
        ];
        assert_eq!(places(line_ends(&listed.join("\0"))), ["no rule", "new", "committed"]);
    }

    #[test]
    fn names_that_windows_cannot_store_are_found() {
        let fine = ["src/console.rs", "com10", ".ci/run", "README.md"];
        let rejected = ["src/aux.rs", "COM1/a", "seeds/a:b", "end./a", "readme.md"];
        let paths: Vec<_> = fine.iter().chain(&rejected).map(ToString::to_string).collect();
        assert_eq!(places(names(&paths)), rejected);
    }
}
