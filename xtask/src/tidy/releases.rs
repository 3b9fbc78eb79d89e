//! The rules that keep old behavior in one place, and recommendations current.
//!
//! Only a file named `compat` may compare releases, or name one in code: it resolves the release into named
//! options, so a new release inherits every rule. What users copy may name a release, but only the newest.

use super::{Finding, Source};

/// Lists the releases. Its last one is the newest.
const RELEASES: &str = "crates/dunlin-wire/src/defaults.rs";

/// The code of the product, its examples and its benchmarks.
const CODE: [&str; 5] = ["bench/", "clients/", "crates/", "examples/", "xtask/src/bench"];
const CODE_EXTENSIONS: [&str; 7] = ["cs", "html", "js", "jsx", "mjs", "rs", "ts"];

/// What users copy into their projects. They name a release, so that an upgrade doesn't change them.
const COPIED: [&str; 3] = ["crates/dunlin-cli/templates/", "docs/", "packaging/"];

/// The pages about older releases.
const HISTORY: [&str; 2] = ["docs/operating/upgrade", "docs/reference/defaults.md"];

/// The web client's files that are built from its `src`.
const BUILT: [&str; 3] = ["clients/web/channels.js", "clients/web/dunlin.js", "clients/web/sync.js"];

/// The last words of expressions whose value is a release.
const RELEASE_WORDS: [&str; 5] = ["defaults", "defaults()", "Defaults", "NEWEST", "NEWEST_DEFAULTS"];
/// What tests such a value, when it follows it.
const TESTS: [&str; 10] = [" == ", " != ", " === ", " !== ", " < ", " <= ", " > ", " >= ", " is ", ".is_"];

pub(super) fn check(files: &[Source]) -> Vec<Finding> {
    let list = files.iter().find(|file| file.path == RELEASES);
    let Some(newest) = list.and_then(|file| file.text.lines().flat_map(releases_in).max()) else {
        return vec![Finding::new(RELEASES, "lists no release")];
    };

    let mut findings = Vec::new();
    for file in files {
        if starts_with_any(&file.path, &COPIED) || file.name().starts_with("README") {
            findings.extend(check_recommendations(file, newest));
        } else if is_main_code(file) {
            findings.extend(check_comparisons(file));
        }
    }
    findings
}

fn check_recommendations(file: &Source, newest: Release) -> Vec<Finding> {
    if starts_with_any(&file.path, &HISTORY) {
        return Vec::new();
    }

    let lines = file.text.lines().zip(1..);
    let outdated = lines.filter(|(line, _)| switches_in(line).any(|release| release != newest));
    let fault = "name the newest defaults here, and describe older ones in docs/reference/defaults.md";
    outdated.map(|(_, number)| Finding::at_line(&file.path, number, fault)).collect()
}

fn check_comparisons(file: &Source) -> Vec<Finding> {
    let lines = file.text.lines().take_while(|line| *line != "mod tests {").zip(1..);
    let faulty = lines.filter(|(line, _)| switches_in(line).next().is_some() || compares_release(line));
    let fault =
        "only `compat.*` names or compares a release: add an option there, or use the newest defaults";
    faulty.map(|(_, number)| Finding::at_line(&file.path, number, fault)).collect()
}

fn is_main_code(file: &Source) -> bool {
    let path = file.path.to_lowercase();
    let is_test =
        ["/test/", "/tests", "/checks/", "web/testing/", ".test."].iter().any(|part| path.contains(part));
    let is_list = file.name().to_lowercase().starts_with("compat.") || file.path == RELEASES;
    // Declarations list the releases as a type.
    let is_derived = BUILT.contains(&file.path.as_str()) || path.ends_with(".d.ts");

    starts_with_any(&path, &CODE)
        && CODE_EXTENSIONS.contains(&file.extension())
        && !(is_test || is_list || is_derived)
}

fn compares_release(line: &str) -> bool {
    let code = line.split_once("//").map_or(line, |(code, _)| code);
    // A package's own version and the age of a node feature aren't defaults.
    let is_version = code.to_lowercase().contains("version") || code.contains(" since \"");
    let names_release = releases_in(code).any(|[major, ..]| major == 0) && !is_version;

    let is_tested = |word: &&str| TESTS.iter().any(|test| code.contains(&format!("{word}{test}")));
    names_release || RELEASE_WORDS.iter().any(is_tested)
}

/// A version's three numbers.
type Release = [u32; 3];

/// Finds the releases that a line uses as defaults: `V0_1_4`, or a quoted `0.1.4` after the word `defaults`.
fn switches_in(line: &str) -> impl Iterator<Item = Release> {
    let variants = line.split(|c: char| !c.is_alphanumeric() && c != '_');
    let variants = variants.filter_map(|word| parse(word.strip_prefix('V')?, '_'));

    let lowercase = line.to_lowercase();
    let values = lowercase.split("defaults").skip(1).filter_map(|rest| {
        let value = rest.trim_start_matches([' ', '=', '!', ':', '"', '\'', '\\']);
        let is_assigned = rest.strip_suffix(value)?.contains(['=', ':']);
        let end = value.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(value.len());
        parse(value.get(..end)?.trim_end_matches('.'), '.').filter(|_| is_assigned)
    });
    variants.chain(values.collect::<Vec<_>>())
}

/// Finds the quoted versions in a line.
fn releases_in(line: &str) -> impl Iterator<Item = Release> {
    line.split('"').filter_map(|text| parse(text, '.'))
}

fn parse(text: &str, separator: char) -> Option<Release> {
    let numbers: Option<Vec<u32>> = text.split(separator).map(|number| number.parse().ok()).collect();
    numbers?.try_into().ok()
}

fn starts_with_any(path: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| path.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_rejected(path: &str, text: &str) -> bool {
        let list = Source { path: RELEASES.to_owned(), text: "\"0.1.9\"\n\"0.1.10\"".to_owned() };
        !check(&[list, Source { path: path.to_owned(), text: text.to_owned() }]).is_empty()
    }

    #[test]
    fn only_compat_files_and_tests_compare_releases() {
        for (extension, line) in [
            ("rs", "if app.defaults >= Some(Defaults::V0_1_5) {"),
            ("rs", "if config.node.defaults.is_some() {"),
            ("rs", "if defaults < Defaults::NEWEST {"),
            ("rs", "/// let app = App::with_defaults(Defaults::V0_1_10);"),
            ("js", "if (options.defaults === \"0.1.5\") emit();"),
            ("js", "const isNew = release !== \"0.1.4\";"),
            ("js", "connect(url, { defaults: \"0.1.10\" });"),
            ("rs", "if app.defaults().is_some() {"),
            ("js", "case \"0.1.5\":"),
            ("cs", "bool Separates => _release == \"0.1.5\";"),
            ("cs", "bool Separates => _defaults is not (null or \"0.1.4\");"),
            ("cs", "get => _reconnect ?? _defaults != null;"),
        ] {
            assert!(is_rejected(&format!("clients/a/src/login.{extension}"), line), "{line}");
            assert!(!is_rejected(&format!("clients/a/src/Compat.{extension}"), line), "{line}");
            assert!(!is_rejected(&format!("clients/a/tests/login.{extension}"), line), "{line}");
        }
    }

    #[test]
    fn only_the_built_modules_of_the_web_client_are_exempt() {
        let line = "if (defaults === \"0.1.5\") emit();";
        assert!(is_rejected("clients/web/rows.js", line));
        assert!(!is_rejected("clients/web/dunlin.js", line));
    }

    #[test]
    fn code_may_use_the_newest_defaults_and_mention_a_release() {
        for line in [
            "let app = App::with_defaults(Defaults::NEWEST);",
            "/// Absent in reports up to 0.1.4.",
            "const VERSION: &str = \"0.1.5\";",
        ] {
            assert!(!is_rejected("crates/a/src/lib.rs", line), "{line}");
        }
    }

    #[test]
    fn guides_and_templates_name_only_the_newest_release() {
        for switch in ["defaults = \"RELEASE\"", "DUNLIN_NODE__DEFAULTS=RELEASE", "{ defaults: \"RELEASE\" }"]
        {
            for path in ["docs/game.md", "crates/dunlin-cli/templates/game/game.js"] {
                assert!(is_rejected(path, &switch.replace("RELEASE", "0.1.9")), "{switch}");
                assert!(!is_rejected(path, &switch.replace("RELEASE", "0.1.10")), "{switch}");
            }
            assert!(!is_rejected("docs/reference/defaults.md", &switch.replace("RELEASE", "0.1.9")));
        }
        assert!(is_rejected("clients/web/README.md", "App::with_defaults(Defaults::V0_1_9)"));
    }
}
