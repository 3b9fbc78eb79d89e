//! Claims about the length of lines: which are found, and which cannot be wrapped.

use super::*;

fn findings(path: &str, text: &str) -> Vec<String> {
    let file = Source { path: path.to_owned(), text: text.to_owned() };
    check(&[file]).iter().map(ToString::to_string).collect()
}

#[test]
fn prose_may_have_120_characters_and_no_more() {
    let full = "3 µs".repeat(30);
    assert_eq!(
        findings("docs/rooms.md", &format!("{full}\n{full}.\n")),
        ["docs/rooms.md:2: 121 columns; wrap prose at 120"]
    );
}

#[test]
fn line_that_cannot_be_wrapped_may_be_longer() {
    let long = "word ".repeat(30);
    for text in [
        format!("| {long} |\n"),
        format!("```sh\n{long}\n```\n"),
        format!("  <img alt=\"{long}\">\n"),
        format!("- [{long}](rooms.md).\n"),
        format!("`{long}`\n"),
    ] {
        assert_eq!(findings("docs/rooms.md", &text), [""; 0], "{text}");
    }
    assert_eq!(findings("docs/rooms.md", &format!("- [{long}](rooms.md) and more\n")).len(), 1);
}

#[test]
fn only_the_english_manual_is_checked() {
    let long = "word ".repeat(30);
    for path in ["README.md", "CHANGELOG.md", "docs/operating/watch.md"] {
        assert_eq!(findings(path, &long).len(), 1, "{path}");
    }
    for path in ["docs/zh-CN/coming-from-nano.md", "docs/openapi.json", "fuzz/README.md"] {
        assert_eq!(findings(path, &long), [""; 0], "{path}");
    }
}

#[test]
fn comment_of_a_new_file_may_have_110_characters_unless_it_is_a_table() {
    let full = format!("  /// {}", "3 µs".repeat(26));
    let text = format!("{full}\n{full}.\n//! | {full} |\n");
    let files = ["new.rs", "old.rs"].map(|path| Source { path: path.to_owned(), text: text.clone() });
    assert_eq!(
        check_comments(&files, &HashSet::from(["old.rs"])),
        [Finding::at_line("new.rs", 2, "111 columns; wrap comments at 110")]
    );
}
