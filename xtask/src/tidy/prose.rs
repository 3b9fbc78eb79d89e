//! Extracts the prose of a file: comments, string literals and documents, without code.
//!
//! A small scanner, not a parser: it knows comments, strings and character literals of the languages in this tree.
//! The result has as many lines as the file, so that a match has the line number of its source.

use super::Source;

mod comments;
#[cfg(test)]
mod tests;

pub(super) use comments::comments;

/// Replaces each character of code.
pub(super) const BLANK: char = '\u{0}';

/// How a language writes its strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Language {
    Rust,
    /// JavaScript, Go, C#, CSS and protobuf: strings in single quotes or backticks besides double quotes.
    Other,
}

/// The prose of a file; `None` for a format without any, such as golden data.
pub(super) fn prose(file: &Source) -> Option<String> {
    let text = match file.extension() {
        "rs" => without_code(&file.text, Language::Rust),
        "js" | "mjs" | "jslib" | "ts" | "go" | "cs" | "css" | "proto" => {
            without_code(&file.text, Language::Other)
        }
        "md" => without_blocks(&file.text),
        "html" | "toml" | "yaml" | "yml" | "sh" | "service" => file.text.clone(),
        _ if file.text.starts_with("#!/") => file.text.clone(),
        _ => return None,
    };
    Some(text.lines().map(without_spans).collect::<Vec<_>>().join("\n"))
}

/// A document without the code of its fenced blocks. Comments in `//` stay.
fn without_blocks(text: &str) -> String {
    let mut is_fenced = false;
    let lines = text.lines().map(|line| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        match line.find("//") {
            _ if !is_fenced && !is_fence => line,
            Some(comment) => line.get(comment..).unwrap_or_default(),
            None => "",
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// A line without its spans between backticks, which cite code.
fn without_spans(line: &str) -> String {
    let mut is_code = true;
    let pieces = line.split('`').map(|piece| {
        is_code = !is_code;
        if is_code { BLANK.to_string() } else { piece.to_owned() }
    });
    pieces.collect()
}

fn without_code(text: &str, language: Language) -> String {
    scan(text, language, |token| {
        // The backticks around a template string don't mark a code span.
        let is_template = token.starts_with('`');
        Some(token.chars().map(|c| if is_template && c == '`' { BLANK } else { c }).collect())
    })
}

/// Blanks all code. Each comment or prose string is replaced with what `keep` returns, or blanked on `None`.
fn scan(text: &str, language: Language, keep: fn(&str) -> Option<String>) -> String {
    let mut prose = String::with_capacity(text.len());
    let mut rest = text;
    let mut previous = BLANK;

    while let Some(first) = rest.chars().next() {
        let is_in_name = previous.is_alphanumeric() || previous == '_';
        let (token, is_prose) = match token(rest, language, is_in_name) {
            Some((len, is_prose)) => (rest.get(..len).unwrap_or(rest), is_prose),
            None => (rest.get(..first.len_utf8()).unwrap_or(rest), false),
        };

        let kept = if is_prose { keep(token) } else { None };
        match kept {
            Some(kept) => prose.push_str(&kept),
            None => prose.extend(token.chars().map(|c| if c == '\n' { c } else { BLANK })),
        }

        previous = token.chars().next_back().unwrap_or(BLANK);
        rest = rest.get(token.len()..).unwrap_or_default();
    }

    prose
}

/// Length of the comment or literal at the start of `text`, and whether it is prose. `None` for other code.
fn token(text: &str, language: Language, is_in_name: bool) -> Option<(usize, bool)> {
    if text.starts_with("//") {
        return Some((text.find('\n').unwrap_or(text.len()), true));
    }
    if text.starts_with("/*") {
        return Some((text.find("*/").map_or(text.len(), |end| end + 2), true));
    }
    let len = match text.chars().next()? {
        'r' if language == Language::Rust && !is_in_name => raw_string_len(text)?,
        '"' => string_len(text, '"', language == Language::Rust),
        '\'' if language == Language::Rust => return Some((char_len(text)?, false)),
        '\'' => string_len(text, '\'', false),
        '`' if language == Language::Other => string_len(text, '`', true),
        _ => return None,
    };
    // One word is a key, a name or test data.
    let is_sentence = text.get(..len)?.contains(char::is_whitespace);
    Some((len, is_sentence))
}

/// Length of a raw string such as `r#"text"#`; `None` when `text` starts with another word.
fn raw_string_len(text: &str) -> Option<usize> {
    let hashes = text.get(1..)?.chars().take_while(|c| *c == '#').count();
    let start = hashes + 2;
    if text.get(hashes + 1..start) != Some("\"") {
        return None;
    }

    let body = text.get(start..)?;
    let end = format!("\"{}", "#".repeat(hashes));
    Some(body.find(&end).map_or(text.len(), |at| start + at + end.len()))
}

/// Length of a string with escapes. One that must end in its line and does not is cut there: it was no string.
fn string_len(text: &str, quote: char, spans_lines: bool) -> usize {
    let mut is_escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            '\n' if !spans_lines => return at,
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            _ if c == quote => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// Length of a character literal; `None` for a lifetime.
fn char_len(text: &str) -> Option<usize> {
    let mut chars = text.char_indices().skip(1);
    let (_, content) = chars.next()?;
    if content == '\\' {
        return Some(string_len(text, '\'', false));
    }
    chars.next().filter(|(_, c)| *c == '\'').map(|(at, _)| at + 1)
}
