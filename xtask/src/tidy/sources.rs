//! Rules for source files: a header, a length limit, no unfinished work, no paths of one machine.

use super::allowances::Allowances;
use super::{Finding, Source};

#[cfg(test)]
mod tests;

/// Longer files need a reason in the list of allowances.
const LINES_MAX: usize = 800;

/// The only files with `unsafe` code: two of the product, and one of a simulation that is not published.
const UNSAFE_HOMES: [&str; 3] = [
    "crates/dunlin-poll/src/register.rs",
    "crates/dunlin-scripts/src/quickjs/bytecode.rs",
    "sim/stack/src/system.rs",
];

/// The only file of the crate `dunlin` that may name the routes of channels, apart from tests.
const CHANNEL_HOME: &str = "crates/dunlin/src/service/channel_names.rs";

/// Source files. Other text is only checked for paths of one machine and tracker numbers.
const SOURCE_EXTENSIONS: [&str; 9] = ["rs", "js", "mjs", "ts", "go", "css", "sh", "cs", "jslib"];

/// Marks of unfinished work, in halves so that this file has no findings.
const UNFINISHED: [&str; 4] =
    [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("dbg", "!("), concat!("#[ign", "ore")];

/// File names that do not describe the content.
const VAGUE_NAMES: [&str; 8] = ["manager", "helper", "helpers", "util", "utils", "common", "misc", "stuff"];

/// Folders that differ between machines.
const MACHINE_FOLDERS: [&str; 6] = [
    concat!("/ho", "me/"),
    concat!("/Us", "ers/"),
    concat!("/ro", "ot/"),
    concat!("/wo", "rk/"),
    concat!("/t", "mp/"),
    concat!("C:\\Us", "ers\\"),
];

/// Checks all files.
pub(crate) fn check(files: &[Source], allowances: &Allowances) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut long = Vec::new();

    for file in files {
        findings.extend(machine_paths(file));
        findings.extend(tracker_numbers(file));
        if !is_source(file) {
            continue;
        }

        findings.extend(first_line(file));
        findings.extend(vague_name(file));
        findings.extend(unfinished(file));
        if file.extension() == "rs" {
            findings.extend(unsafe_code(file));
            findings.extend(test_names(file));
            findings.extend(hidden_items(file));
            findings.extend(channel_routes(file));
        }
        if is_too_long(file) {
            long.push(file.path.as_str());
        }
    }

    let not_allowed = long.iter().filter(|path| !allowances.allow(path));
    findings.extend(not_allowed.map(|path| {
        Finding::new(
            *path,
            format!("over {LINES_MAX} lines; split it, or add it to xtask/tidy-allow.txt with a reason"),
        )
    }));
    findings.extend(allowances.stale(&long));
    findings
}

fn is_source(file: &Source) -> bool {
    SOURCE_EXTENSIONS.contains(&file.extension()) || file.text.starts_with("#!/")
}

fn is_too_long(file: &Source) -> bool {
    file.text.lines().count() > LINES_MAX
}

/// The first line, after a shebang, must be a comment that describes the file.
fn first_line(file: &Source) -> Option<Finding> {
    let mut lines = file.text.lines();
    let mut line = lines.next().unwrap_or_default();
    if line.starts_with("#!/") {
        line = lines.next().unwrap_or_default();
    }
    // In a file that is both a shell script and JavaScript, this hides the shell's comments from Node.
    if line == "\":\" /*" {
        line = lines.next().unwrap_or_default();
    }

    let markers: &[&str] = match file.extension() {
        "rs" => &["//!"],
        "css" => &["/*"],
        "sh" => &["#"],
        _ => &["//", "/*", "#", "<!--"],
    };

    let words = markers.iter().find_map(|marker| line.strip_prefix(marker));
    let is_described = words.is_some_and(|words| words.split_whitespace().count() >= 3);
    if is_described {
        return None;
    }

    let marker = markers.first().copied().unwrap_or("//");
    Some(Finding::at_line(&file.path, 1, format!("the first line must describe the file, after `{marker}`")))
}

fn vague_name(file: &Source) -> Option<Finding> {
    let stem = file.name().split('.').next().unwrap_or_default();
    if !VAGUE_NAMES.contains(&stem) {
        return None;
    }
    Some(Finding::new(&file.path, format!("`{stem}` does not describe the content; name what the file does")))
}

/// Whether the line leaves a test out of `cargo test` for an accepted reason. `.ci/run` runs such tests.
fn is_left_to_ci(line: &str) -> bool {
    let rest = line.trim().strip_prefix(concat!("#[ign", r#"ore = ""#));
    match rest.and_then(|rest| rest.strip_suffix(r#""]"#)?.split_once(": ")) {
        Some(("slow" | "needs Node", "runs in CI") | ("measures" | "real time", "runs alone")) => true,
        Some((reason, "runs alone")) => reason.starts_with("needs "),
        _ => false,
    }
}

fn unfinished(file: &Source) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (line_number, line) in numbered(&file.text).filter(|(_, line)| !is_left_to_ci(line)) {
        for mark in UNFINISHED.iter().filter(|mark| line.contains(**mark)) {
            findings.push(Finding::at_line(&file.path, line_number, format!("`{mark}` is unfinished work")));
        }
    }
    findings
}

/// The lints of the workspace forbid unsafe code; this rule finds exemptions from them.
fn unsafe_code(file: &Source) -> Vec<Finding> {
    if UNSAFE_HOMES.contains(&&*file.path) {
        return Vec::new();
    }
    let faulty = numbered(&file.text).filter(|(_, line)| {
        let code = line.split_once("//").map_or(*line, |(code, _)| code);
        opens_unsafe(code) || exempts_itself(code)
    });
    faulty
        .map(|(line_number, _)| {
            let homes = UNSAFE_HOMES.join(" and ");
            Finding::at_line(&file.path, line_number, format!("unsafe code is only allowed in {homes}"))
        })
        .collect()
}

/// Whether the keyword is followed by what it can introduce; the word in a text is not code.
fn opens_unsafe(code: &str) -> bool {
    let mut pieces = code.split(concat!("uns", "afe"));
    let mut before = pieces.next();
    pieces.any(|after| {
        let is_word =
            !before.is_some_and(|before| before.ends_with(|c: char| c.is_alphanumeric() || c == '_'));
        before = Some(after);
        let after = after.trim_start();
        is_word && ["{", "(", "fn ", "impl", "trait ", "extern "].iter().any(|next| after.starts_with(next))
    })
}

fn exempts_itself(code: &str) -> bool {
    let lint = concat!("unsafe", "_code");
    ["allow(", "expect(", "warn("].iter().any(|level| code.contains(&format!("{level}{lint}")))
}

/// Finds tests with the prefix `test_`; a test is named after the claim that it checks.
fn test_names(file: &Source) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut is_test = false;
    for (line_number, line) in numbered(&file.text) {
        let line = line.trim_start();
        let line = line.strip_prefix("async ").unwrap_or(line);
        if is_test && line.starts_with("fn test_") {
            findings.push(Finding::at_line(
                &file.path,
                line_number,
                "name the test after its claim, without `test_`",
            ));
        }
        is_test = line.starts_with("#[") && (is_test || line.contains("test"));
    }
    findings
}

/// Finds hidden public items that don't give their reason on the attribute's line.
fn hidden_items(file: &Source) -> Vec<Finding> {
    let faulty = numbered(&file.text).filter(|(_, line)| {
        let (code, reason) = line.split_once(" // Hidden because ").unwrap_or((*line, ""));
        code.trim_start().starts_with('#') && code.contains("doc(hidden)") && words(reason).count() < 3
    });
    let fault = "document the item, or add `// Hidden because ...` after the attribute";
    faulty.map(|(line_number, _)| Finding::at_line(&file.path, line_number, fault)).collect()
}

/// Finds channel routes in the core, which must rely on what a room service declares.
fn channel_routes(file: &Source) -> Vec<Finding> {
    let is_test = file.path.contains("/tests/") || file.name() == "tests.rs";
    if !file.path.starts_with("crates/dunlin/src/") || is_test || file.path == CHANNEL_HOME {
        return Vec::new();
    }
    let code = numbered(&file.text).take_while(|(_, line)| *line != "mod tests {");
    let faulty = code.filter(|(_, line)| line.contains("$channel"));
    let fault = "the core knows no channels; let `dunlin-channels` declare this through `RoomMount`";
    faulty.map(|(line_number, _)| Finding::at_line(&file.path, line_number, fault)).collect()
}

fn machine_paths(file: &Source) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (line_number, line) in numbered(&file.text) {
        for folder in MACHINE_FOLDERS.iter().filter(|folder| starts_a_path(line, folder)) {
            findings.push(Finding::at_line(
                &file.path,
                line_number,
                format!("`{folder}` is a path of one machine"),
            ));
        }
    }
    findings
}

/// Whether a path starts with the folder. Within a longer path or a URL it does not count.
fn starts_a_path(line: &str, folder: &str) -> bool {
    line.match_indices(folder).any(|(at, _)| {
        let before = line.get(..at).and_then(|head| head.chars().next_back());
        !before.is_some_and(|c| c.is_alphanumeric() || "./_-})>~*".contains(c))
    })
}

/// Finds references to numbers in a tracker, which the reader may not be able to open.
fn tracker_numbers(file: &Source) -> Vec<Finding> {
    let faulty = numbered(&file.text).filter(|(_, line)| {
        let mut words = words(line).map(str::to_ascii_lowercase).peekable();
        std::iter::from_fn(|| words.next().map(|word| (word, words.peek().cloned()))).any(|(word, next)| {
            let is_number = next.is_some_and(|next| next.bytes().all(|byte| byte.is_ascii_digit()));
            word == concat!("iss", "ue") && is_number
        })
    });
    faulty
        .map(|(line_number, _)| {
            Finding::at_line(
                &file.path,
                line_number,
                "describe the subject instead of citing a tracker number",
            )
        })
        .collect()
}

fn numbered(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().map(|(index, line)| (index + 1, line))
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}
