//! Tests of the rules for source files.

use super::*;

fn source(path: &str, text: &str) -> Source {
    Source { path: path.to_owned(), text: text.to_owned() }
}

#[test]
fn rust_file_without_a_header_is_found() {
    assert!(first_line(&source("src/a.rs", "use std::fmt;\n")).is_some());
    assert!(first_line(&source("src/a.rs", "// Describes the file with the wrong marker.\n")).is_some());
    assert!(first_line(&source("src/a.rs", "//! Describes the file.\n")).is_none());
}

#[test]
fn header_of_one_word_is_found() {
    assert!(first_line(&source("src/a.rs", "//! Shards.\n")).is_some());
}

#[test]
fn header_may_follow_a_shebang() {
    assert!(first_line(&source(".ci/run", "#!/usr/bin/env bash\n# Runs all checks.\n")).is_none());
    assert!(first_line(&source(".ci/run", "#!/usr/bin/env bash\nset -e\n")).is_some());
}

#[test]
fn every_language_has_its_own_comment() {
    assert!(first_line(&source("a.css", "/* How the page looks. */\n")).is_none());
    assert!(first_line(&source("a.mjs", "// Drives one client.\n")).is_none());
    assert!(first_line(&source("a.sh", "// Not a comment in a shell.\n")).is_some());
}

#[test]
fn file_of_801_lines_needs_an_allowance() {
    let long = source("src/a.rs", &format!("//! A long file indeed.\n{}", "\n".repeat(800)));
    let none = Allowances::default();
    assert_eq!(check(std::slice::from_ref(&long), &none).len(), 1);
    let (allowed, _) = Allowances::parse("allow.txt", "src/a.rs: a table\n");
    assert_eq!(check(&[long], &allowed), []);
}

#[test]
fn allowance_for_a_short_file_is_found() {
    let short = source("src/a.rs", "//! A short file indeed.\n");
    let (allowed, _) = Allowances::parse("allow.txt", "src/a.rs: a table\n");
    assert_eq!(check(&[short], &allowed).len(), 1);
}

#[test]
fn unsafe_block_outside_its_home_is_found() {
    let block = format!("//! Some file of ours.\nlet x = {} {{ y }};\n", concat!("uns", "afe"));
    assert_eq!(unsafe_code(&source("src/a.rs", &block)).len(), 1);
    for home in UNSAFE_HOMES {
        assert_eq!(unsafe_code(&source(home, &block)), []);
    }
}

#[test]
fn exemption_from_the_lint_is_found() {
    let text = format!("#![allow({})]\n", concat!("unsafe", "_code"));
    assert_eq!(unsafe_code(&source("src/a.rs", &text)).len(), 1);
}

#[test]
fn comments_and_strings_may_mention_unsafe_code() {
    let word = concat!("uns", "afe");
    for text in [format!("// Nothing here is {word} {{}}.\n"), format!("let csp = \"'{word}-inline'\";\n")] {
        assert_eq!(unsafe_code(&source("src/a.rs", &text)), [], "{text}");
    }
}

#[test]
fn unfinished_work_is_found_by_line() {
    for mark in UNFINISHED {
        let findings = unfinished(&source("src/a.rs", &format!("//! A file of ours.\n{mark}\n")));
        assert_eq!(findings.len(), 1, "{mark}");
        assert_eq!(findings.first().map(|finding| finding.place.as_str()), Some("src/a.rs:2"));
    }
}

#[test]
fn prefix_of_a_test_name_is_found() {
    let text = |name| format!("    #[tokio::test(start_paused = true)]\n    async fn {name}() {{}}\n");
    assert_eq!(test_names(&source("src/a.rs", &text("test_heartbeat"))).len(), 1);
    assert_eq!(test_names(&source("src/a.rs", &text("late_heartbeat_closes_the_session"))), []);
}

#[test]
fn function_that_is_not_a_test_may_have_the_prefix() {
    assert_eq!(test_names(&source("src/a.rs", "#[must_use]\nfn test_names() {}\n")), []);
}

#[test]
fn file_name_that_describes_nothing_is_found() {
    assert!(vague_name(&source("src/util.rs", "")).is_some());
    assert!(vague_name(&source("src/utf8.rs", "")).is_none());
}

#[test]
fn path_of_one_machine_is_found_in_any_text() {
    for folder in MACHINE_FOLDERS {
        let text = format!("see \"{folder}ann/notes.txt\"\n");
        assert_eq!(machine_paths(&source("notes.md", &text)).len(), 1, "{folder}");
    }
}

#[test]
fn folder_of_the_tree_or_of_a_url_passes() {
    let own =
        format!("bench/src{}echo.rs and https://example.com{}\n", MACHINE_FOLDERS[3], MACHINE_FOLDERS[0]);
    assert_eq!(machine_paths(&source("notes.md", &own)), []);
}

#[test]
fn number_in_a_tracker_is_found_however_it_is_written() {
    let word = concat!("iss", "ue");
    for text in [format!("see {word} 12"), format!("({word} #7)"), format!("{} 3", word.to_uppercase())] {
        assert_eq!(tracker_numbers(&source("a.md", &text)).len(), 1, "{text}");
    }
    assert_eq!(tracker_numbers(&source("a.md", &format!("an {word} with two parts"))), []);
}

#[test]
fn hidden_item_needs_a_reason() {
    let count = |text: &str| hidden_items(&source("src/a.rs", text)).len();
    assert_eq!(count("#![doc(hidden)]\n    #[doc(hidden)] // Only for tests.\n"), 2);
    assert_eq!(count("#[doc(hidden)] // Hidden because only macros call it.\n"), 0);
}

#[test]
fn core_names_channel_routes_only_in_tests_and_in_one_module() {
    let count = |path: &str| channel_routes(&source(path, "$channel.item\nmod tests {\n$channel:a\n")).len();
    assert_eq!(count("crates/dunlin/src/room/mount.rs"), 1);
    for path in [CHANNEL_HOME, "crates/dunlin/src/room/tests.rs", "crates/dunlin-channels/src/name.rs"] {
        assert_eq!(count(path), 0, "{path}");
    }
}
