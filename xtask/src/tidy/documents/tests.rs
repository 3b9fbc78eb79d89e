//! Tests of the rules for documents.

use super::*;

fn page(path: &str, text: &str) -> Source {
    Source { path: path.to_owned(), text: text.to_owned() }
}

const MAP: &str = "ARCHITECTURE.md";
const PATHS: [&str; 2] = ["crates/dunlin/src/edge/shard.rs", "docs/limits.md"];

#[test]
fn file_may_be_cited_by_the_end_of_its_path() {
    let text = "The loop is `edge/shard.rs`, whole: `crates/dunlin/src/edge/shard.rs`.\n";
    assert_eq!(missing_files(&page(MAP, text), &PATHS), []);
}

#[test]
fn missing_file_is_found_by_line() {
    let findings = missing_files(&page(MAP, "One.\nSee `edge/gone.rs`.\n"), &PATHS);
    assert_eq!(findings, [Finding::at_line(MAP, 2, "there is no `edge/gone.rs` in the tree")]);
}

#[test]
fn end_of_a_path_must_start_at_a_folder() {
    assert_eq!(missing_files(&page(MAP, "See `ge/shard.rs`.\n"), &PATHS).len(), 1);
}

#[test]
fn pattern_or_code_block_cites_nothing() {
    let text =
        "Bars go to `target/bench/AREA.json`, sources are `src/*/tests.rs`.\n```\n`edge/gone.rs`\n```\n";
    assert_eq!(missing_files(&page(MAP, text), &PATHS), []);
}

#[test]
fn link_is_relative_to_its_page() {
    assert_eq!(dead_links(&page("docs/services.md", "[limits](limits.md#queue)\n"), &PATHS), []);
    assert_eq!(dead_links(&page("README.md", "[limits](docs/limits.md) [docs](docs)\n"), &PATHS), []);
    assert_eq!(dead_links(&page("docs/design/one.md", "[limits](../limits.md)\n"), &PATHS), []);
    assert_eq!(dead_links(&page("README.md", "[limits](limits.md)\n"), &PATHS).len(), 1);
    assert_eq!(dead_links(&page("README.md", "<img src=\"docs/none.svg\">\n"), &PATHS).len(), 1);
}

#[test]
fn every_page_of_the_docs_is_in_the_book() {
    let paths = ["docs/SUMMARY.md", "docs/limits.md", "docs/operating/watch.md", "README.md"];
    let contents = |text| unlisted_pages(&page(BOOK_CONTENTS, text), &paths);
    assert_eq!(contents("- [Limits](limits.md)\n  - [Watch](operating/watch.md)\n"), []);
    let findings = contents("- [Limits](limits.md)\n");
    assert_eq!(findings, [Finding::new(BOOK_CONTENTS, "does not list docs/operating/watch.md")]);
}

#[test]
fn url_and_anchor_are_not_checked() {
    let text = "[a](https://example.com/x) [b](#below)\n";
    assert_eq!(dead_links(&page("README.md", text), &PATHS), []);
}

#[test]
fn name_on_a_page_about_the_code_must_be_in_the_code() {
    let known = names("pub fn poll_packet() {} struct Agent;").collect();
    assert_eq!(unknown_names(&page(MAP, "`Agent::poll_packet()` and `Agent`\n"), &known), []);
    assert_eq!(unknown_names(&page(MAP, "`Agent::gone`\n"), &known).len(), 1);
}

#[test]
fn name_must_be_in_the_file_that_the_page_names() {
    let files = [page(PATHS[0], "fn run() {}"), page("src/other.rs", "fn start() {}")];
    let faults = |text: &str| misplaced_names(&page(MAP, text), &files).len();
    assert_eq!(faults("`Shard::run` in `edge/shard.rs`, and `start` (`src/other.rs`)\n"), 0);
    assert_eq!(faults("`Shard::start` in `edge/shard.rs`\n"), 1);
    assert_eq!(faults("`run` and `src/other.rs`\n"), 0, "the page names no file for `run`");
}

#[test]
fn constant_must_have_the_value_on_the_page() {
    let files = [page("src/a.rs", "/// Why.\npub(crate) const EVENTS_MAX: usize = 64 * 2;\n")];
    let faults = |text: &str| stale_constants(&page("docs/limits.md", text), &files).len();
    assert_eq!(faults("`EVENTS_MAX = 64 * 2`\n"), 0);
    assert_eq!(faults("`EVENTS_MAX = 256`\n"), 1);
    assert_eq!(faults("`NOT_THERE = 1` and `mailbox = 1024`\n"), 1, "an option is not a constant");
}

#[test]
fn sentence_between_backticks_cites_no_name() {
    let known = HashSet::new();
    assert_eq!(unknown_names(&page(MAP, "`cargo xtask tidy` and `a + b` and `42`\n"), &known), []);
}

#[test]
fn readme_may_show_only_code_of_the_example() {
    let example = page("examples/chat/src/main.rs", "//! A chat.\nfn main() {}\n");
    let faults = |code: &str| {
        let readme = page(SHOWN_IN, &format!("# Hello\n```rust,no_run\n{code}```\n```sh\nls\n```\n"));
        stale_examples(&readme, &[&example]).len()
    };
    assert_eq!(faults("//! A chat.\nfn main() {}\n"), 0);
    assert_eq!(faults("fn main() {}\n"), 0);
    assert_eq!(faults("fn main() { }\n"), 1);
}

#[test]
fn quoted_symptom_must_be_a_text_of_the_product() {
    let symptoms =
        page(SYMPTOMS, "| error | fix |\n|---|---|\n| 409 `the room is full` | raise `members_max` |\n");
    let faults = |path: &str, code: &str| stale_symptoms(&symptoms, &[page(path, code)]).len();
    assert_eq!(faults("crates/a/src/room.rs", r#"conflict("the room is full")"#), 0);
    assert_eq!(faults("crates/a/src/room.rs", r#"conflict("no seat is free")"#), 1);
    assert_eq!(faults("crates/a/src/room.rs", r#"// "the room is full""#), 1);
    assert_eq!(faults("crates/dunlin-scripts/js/a.js", "warn(`the room is full`)"), 0);
    assert_eq!(faults("crates/dunlin-scripts/js/a.js", "/** `the room is full` */"), 1);
    assert_eq!(faults("crates/a/src/room/tests.rs", r#"conflict("the room is full")"#), 1);
}

#[test]
fn pages_for_contributors_need_not_be_in_the_book() {
    let contents = page(BOOK_CONTENTS, "# dunlin\n");
    assert_eq!(unlisted_pages(&contents, &["docs/design/one.md", "docs/stored-formats.md"]), []);
}
