//! The parts of a Markdown page that the rules check, each with its line number.
//!
//! pulldown-cmark parses the page, as it does for mdBook, so the rules see what a reader sees.

use std::ops::Range;

use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

/// The attributes of HTML tags that refer to pictures.
const PICTURE_ATTRIBUTES: [&str; 2] = ["src=\"", "srcset=\""];

/// Returns the code spans.
pub(super) fn spans(text: &str) -> Vec<(usize, String)> {
    let mut spans = Vec::new();
    for (event, range) in events(text) {
        if let Event::Code(span) = event {
            spans.push((line_at(text, range.start), span.into_string()));
        }
    }
    spans
}

/// Returns the pairs of code spans that have only one of `joints` between them.
pub(super) fn joined_spans(text: &str, joints: &[&str]) -> Vec<(usize, String, String)> {
    let events: Vec<_> = events(text).collect();

    let mut pairs = Vec::new();
    for window in events.windows(3) {
        if let [(Event::Code(first), range), (Event::Text(joint), _), (Event::Code(second), _)] = window
            && joints.contains(&joint.as_ref())
        {
            pairs.push((line_at(text, range.start), first.to_string(), second.to_string()));
        }
    }
    pairs
}

/// Returns the code spans in the first column of tables.
pub(super) fn first_column_spans(text: &str) -> Vec<(usize, String)> {
    let mut spans = Vec::new();
    let mut is_first_cell = false;
    for (event, range) in events(text) {
        match event {
            Event::Start(Tag::TableRow) => is_first_cell = true,
            Event::End(TagEnd::TableCell) => is_first_cell = false,
            Event::Code(span) if is_first_cell => {
                spans.push((line_at(text, range.start), span.into_string()));
            }
            _ => {}
        }
    }
    spans
}

/// Returns the targets of links and pictures.
pub(super) fn links(text: &str) -> Vec<(usize, String)> {
    let mut links = Vec::new();
    for (event, range) in events(text) {
        let targets = match event {
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                vec![dest_url.into_string()]
            }
            Event::Html(html) | Event::InlineHtml(html) => pictures(&html),
            _ => continue,
        };
        links.extend(targets.into_iter().map(|target| (line_at(text, range.start), target)));
    }
    links
}

/// Returns the title of each top-level heading, with the targets of the links below it.
pub(super) fn links_by_title(text: &str) -> Vec<(&str, Vec<String>)> {
    let mut parts: Vec<(&str, Vec<String>)> = Vec::new();
    for (event, range) in events(text) {
        match event {
            Event::Start(Tag::Heading { level: HeadingLevel::H1, .. }) => {
                parts.push((text[range].trim_start_matches('#').trim(), Vec::new()));
            }
            Event::Start(Tag::Link { dest_url, .. }) => {
                if let Some((_, targets)) = parts.last_mut() {
                    targets.push(dest_url.into_string());
                }
            }
            _ => {}
        }
    }
    parts
}

/// Returns the code of the fenced blocks of Rust.
pub(super) fn rust_blocks(text: &str) -> Vec<(usize, String)> {
    let mut blocks = Vec::new();
    let mut open = None;
    for (event, range) in events(text) {
        match (event, &mut open) {
            (Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(language))), _)
                if language.starts_with("rust") =>
            {
                open = Some((line_at(text, range.start), String::new()));
            }
            (Event::Text(code), Some((_, block))) => block.push_str(&code),
            (Event::End(TagEnd::CodeBlock), _) => blocks.extend(open.take()),
            _ => {}
        }
    }
    blocks
}

/// Returns the lines outside of code blocks, as they are written.
pub(super) fn prose_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut blocks = Vec::new();
    for (event, range) in events(text) {
        if matches!(event, Event::Start(Tag::CodeBlock(_))) {
            let first = line_at(text, range.start);
            blocks.push(first..first + text[range].lines().count());
        }
    }

    (1..).zip(text.lines()).filter(move |(number, _)| !blocks.iter().any(|block| block.contains(number)))
}

fn events(text: &str) -> impl Iterator<Item = (Event<'_>, Range<usize>)> {
    Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter()
}

fn line_at(text: &str, offset: usize) -> usize {
    text[..offset].matches('\n').count() + 1
}

/// Returns the files that HTML tags show. The parser passes HTML through as text.
fn pictures(html: &str) -> Vec<String> {
    let values = PICTURE_ATTRIBUTES.into_iter().flat_map(|name| html.split(name).skip(1));
    values.filter_map(|rest| rest.split_once('"')).map(|(target, _)| target.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn span_may_contain_a_backtick_or_a_line_break() {
        let found = spans("One ``a`b``.\n\nTwo `c\nd`.\n");
        assert_eq!(found, [(1, "a`b".to_owned()), (3, "c d".to_owned())]);
    }

    #[test]
    fn link_may_be_a_reference_but_not_code() {
        let found = links("`a[0](b)` and [limits][1]\n\n[1]: limits.md\n");
        assert_eq!(found, [(1, "limits.md".to_owned())]);
    }

    #[test]
    fn fence_inside_a_longer_one_ends_no_block() {
        let lines: Vec<_> = prose_lines("One\n````md\n```\ncode\n````\nTwo\n").collect();
        assert_eq!(lines, [(1, "One"), (6, "Two")]);
    }

    #[test]
    fn link_belongs_to_the_title_above_it() {
        let found = links_by_title("# One\n\n# Two\n\n- [a](a.md)\n  - [b](b.md)\n");
        assert_eq!(found, [("One", vec![]), ("Two", vec!["a.md".to_owned(), "b.md".to_owned()])]);
    }
}
