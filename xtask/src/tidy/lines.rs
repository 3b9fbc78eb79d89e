//! Limits the length of lines in the manual and in comments, so that they read without scrolling.
//!
//! Tables, fenced blocks, headings and HTML cannot be wrapped, and neither can a line that is a single link or span.

use std::collections::HashSet;

use super::markdown::prose_lines;
use super::{Finding, Source};

#[cfg(test)]
mod tests;

/// Characters in a line of prose.
const COLUMNS_MAX: usize = 120;

/// Characters in a line of a comment: the width of the code, which rustfmt does not apply to comments.
const COMMENT_COLUMNS_MAX: usize = 110;

/// Finds the lines of the manual that should be wrapped.
pub(crate) fn check(files: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for page in files.iter().filter(|file| file.is_manual()) {
        for (number, line) in prose_lines(&page.text) {
            let columns = line.chars().count();
            if columns > COLUMNS_MAX && can_wrap(line) {
                let fault = format!("{columns} columns; wrap prose at {COLUMNS_MAX}");
                findings.push(Finding::at_line(&page.path, number, fault));
            }
        }
    }
    findings
}

/// Finds the comments that should be wrapped, in Rust files whose paths are not in `older`.
pub(crate) fn check_comments(files: &[Source], older: &HashSet<&str>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.extension() == "rs" && !older.contains(file.path.as_str())) {
        for (index, line) in file.text.lines().enumerate() {
            let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
            let columns = line.chars().count();
            if columns > COMMENT_COLUMNS_MAX && can_wrap(comment.trim_start_matches(['/', '!'])) {
                let fault = format!("{columns} columns; wrap comments at {COMMENT_COLUMNS_MAX}");
                findings.push(Finding::at_line(&file.path, index + 1, fault));
            }
        }
    }
    findings
}

/// Whether the line is prose with a space outside of links and spans.
fn can_wrap(line: &str) -> bool {
    let line = line.trim_start().trim_start_matches("- ");
    if line.starts_with(['|', '#', '<']) {
        return false;
    }
    let (mut is_span, mut is_link) = (false, false);
    line.chars().any(|c| {
        match c {
            '`' => is_span = !is_span,
            '[' | ']' if !is_span => is_link = c == '[',
            _ => {}
        }
        c == ' ' && !is_span && !is_link
    })
}
