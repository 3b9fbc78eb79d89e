//! Rules for documents: cited files, links, names and constants exist, and the README shows compiled code.
//!
//! A span between backticks with the extension of a file cites a file, by its path from the root or the end of that
//! path (`edge/shard.rs`). On pages about the code, other spans cite names: `name` must be in the code, "`name` in
//! `file.rs`" in that file, and `NAME = value` must be a constant with that value.
//!
//! Links are checked here instead of with lychee, so that tidy needs no other program, and so that a link to a
//! file that Git ignores fails. `.ci/book.mjs` checks the anchors while it rewrites the book's links.

use std::collections::HashSet;

use super::markdown::{first_column_spans, joined_spans, links, rust_blocks, spans};
use super::{Finding, Source, resolve};

mod length;
#[cfg(test)]
mod tests;

/// Pages about the code, or path prefixes of them, whose names must exist.
const ABOUT_CODE: [&str; 24] = [
    "ARCHITECTURE.md",
    "README.md",
    "docs/guarantees.md",
    "docs/services.md",
    "docs/sessions.md",
    "docs/limits.md",
    "crates/dunlin-http/docs/",
    "crates/dunlin-rafthttp/docs/behaviours.md",
    "crates/dunlin-rafthttp/docs/limits.md",
    "crates/dunlin-rafthttp/docs/path.md",
    "crates/dunlin-rafthttp/docs/performance.md",
    "docs/design/",
    "crates/dunlin/docs/cluster.md",
    "crates/dunlin/docs/limits.md",
    "crates/dunlin/docs/rooms.md",
    "crates/dunlin-api/docs/",
    "crates/dunlin-channels/docs/",
    "crates/dunlin-gen/docs/",
    "crates/dunlin-rafthost/docs/",
    "crates/dunlin-registry/docs/path.md",
    "crates/dunlin-scripts/docs/path.md",
    "sim/README.md",
    "tests/README.md",
    "xtask/manual-limits.md",
];

/// The page that shows parts of an example, and the folder of the example.
const SHOWN_IN: &str = "README.md";
const SHOWN_FROM: &str = "examples/chat/src/";

/// Extensions of cited files.
const CITED_ENDINGS: [&str; 9] = [".rs", ".js", ".mjs", ".md", ".toml", ".txt", ".json", ".svg", ".html"];

/// The folder of the book, and its table of contents.
const BOOK: &str = "docs/";
const BOOK_CONTENTS: &str = "docs/SUMMARY.md";

/// The pages in that folder, or path prefixes of them, that are for contributors and not in the book.
const FOR_CONTRIBUTORS: [&str; 2] = ["docs/design/", "docs/stored-formats.md"];

/// The page whose tables quote errors and log lines in their first column.
const SYMPTOMS: &str = "docs/troubleshooting.md";

/// Checks the documents against the tree they describe.
pub(crate) fn check(files: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let paths: Vec<&str> = files.iter().map(|file| file.path.as_str()).collect();

    for page in files.iter().filter(|file| file.extension() == "md" && is_current(&file.path)) {
        findings.extend(missing_files(page, &paths));
        findings.extend(dead_links(page, &paths));
    }

    let code = files.iter().filter(|file| ["rs", "js", "toml"].contains(&file.extension()));
    let known: HashSet<&str> = code.flat_map(|file| names(&file.text)).collect();
    for page in files.iter().filter(|file| ABOUT_CODE.iter().any(|about| file.path.starts_with(about))) {
        findings.extend(unknown_names(page, &known));
        findings.extend(misplaced_names(page, files));
        findings.extend(stale_constants(page, files));
    }

    if let Some(page) = files.iter().find(|file| file.path == SHOWN_IN) {
        let examples: Vec<_> = files.iter().filter(|file| file.path.starts_with(SHOWN_FROM)).collect();
        findings.extend(stale_examples(page, &examples));
    }

    if let Some(contents) = files.iter().find(|file| file.path == BOOK_CONTENTS) {
        findings.extend(unlisted_pages(contents, &paths));
        findings.extend(length::check(contents, files));
    }
    if let Some(page) = files.iter().find(|file| file.path == SYMPTOMS) {
        findings.extend(stale_symptoms(page, files));
    }

    findings
}

/// Finds quoted errors and log lines that the product no longer has.
fn stale_symptoms(page: &Source, files: &[Source]) -> Vec<Finding> {
    let is_product = |path: &str| {
        (path.starts_with("crates/") && path.contains("/src/") && !path.contains("/tests"))
            || path.starts_with("crates/dunlin-scripts/js/")
            || ["clients/web/dunlin.js", "clients/web/sync.js"].contains(&path)
    };
    let code = files.iter().filter(|file| is_product(&file.path)).flat_map(|file| file.text.lines());
    let is_comment = |line: &str| ["//", "/*", "* "].iter().any(|start| line.trim_start().starts_with(start));
    let literals: String = code.filter(|line| line.contains(['"', '`']) && !is_comment(line)).collect();

    let stale = first_column_spans(&page.text).into_iter().filter(|(_, text)| !literals.contains(text));
    stale
        .map(|(line, text)| Finding::at_line(&page.path, line, format!("no error or log line has `{text}`")))
        .collect()
}

/// Finds pages that the book does not contain.
fn unlisted_pages(contents: &Source, paths: &[&str]) -> Vec<Finding> {
    let listed: HashSet<String> =
        links(&contents.text).iter().filter_map(|(_, target)| resolve(BOOK_CONTENTS, target)).collect();
    let pages = paths.iter().filter(|path| path.starts_with(BOOK) && path.ends_with(".md"));
    let pages = pages.filter(|path| !is_for_contributors(path));
    let unlisted = pages.filter(|path| **path != BOOK_CONTENTS && !listed.contains(**path));
    unlisted.map(|path| Finding::new(BOOK_CONTENTS, format!("does not list {path}"))).collect()
}

fn is_for_contributors(path: &str) -> bool {
    FOR_CONTRIBUTORS.iter().any(|start| path.starts_with(start))
}

/// Whether a page describes the current tree; the changelog also describes earlier ones.
fn is_current(path: &str) -> bool {
    !path.starts_with("CHANGELOG")
}

fn missing_files(page: &Source, paths: &[&str]) -> Vec<Finding> {
    let cited = spans(&page.text).into_iter().filter(|(_, span)| is_file(span));
    let missing = cited.filter(|(_, span)| !paths.iter().any(|path| is_tail(path, span)));
    missing
        .map(|(line, span)| Finding::at_line(&page.path, line, format!("there is no `{span}` in the tree")))
        .collect()
}

/// Whether a span cites a file. Patterns and URLs do not.
fn is_file(span: &str) -> bool {
    CITED_ENDINGS.iter().any(|ending| span.ends_with(ending))
        && !span.starts_with("./")
        && !span.starts_with("target/")
        && !span.chars().any(|c| c.is_whitespace() || "*{}<>$:".contains(c))
}

/// Whether the cited path is the whole path, or its last parts.
fn is_tail(path: &str, cited: &str) -> bool {
    path.strip_suffix(cited).is_some_and(|head| head.is_empty() || head.ends_with('/'))
}

fn dead_links(page: &Source, paths: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (line, target) in links(&page.text) {
        let target = target.split('#').next().unwrap_or_default();
        if target.is_empty() || target.contains(':') {
            continue;
        }
        let is_there = resolve(&page.path, target).is_some_and(|whole| {
            paths.iter().any(|path| *path == whole || path.starts_with(&format!("{whole}/")))
        });
        if !is_there {
            findings.push(Finding::at_line(&page.path, line, format!("broken link to {target}")));
        }
    }
    findings
}

fn unknown_names(page: &Source, known: &HashSet<&str>) -> Vec<Finding> {
    let cited = spans(&page.text).into_iter().filter(|(_, span)| is_name(span));
    let unknown = cited.filter(|(_, span)| !names(span).all(|name| known.contains(name)));
    unknown
        .map(|(line, span)| Finding::at_line(&page.path, line, format!("no `{span}` in the code")))
        .collect()
}

/// Finds names that are not in the file that a page names for them.
fn misplaced_names(page: &Source, files: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (line, name, file) in joined_spans(&page.text, &[" in ", " of ", " ("]) {
        if !is_name(&name) || !is_file(&file) {
            continue;
        }

        let last = names(&name).last().unwrap_or_default();
        let holds = |source: &Source| names(&source.text).any(|known| known == last);
        if !files.iter().any(|source| is_tail(&source.path, &file) && holds(source)) {
            findings.push(Finding::at_line(&page.path, line, format!("there is no `{last}` in `{file}`")));
        }
    }
    findings
}

/// Finds constants with another value in the code.
fn stale_constants(page: &Source, files: &[Source]) -> Vec<Finding> {
    let is_so = |name: &str, value: &str| {
        let (start, end) = (format!("const {name}: "), format!(" = {value};"));
        let code = files.iter().filter(|file| file.extension() == "rs");
        code.flat_map(|file| file.text.lines()).any(|line| line.contains(&start) && line.ends_with(&end))
    };

    let spans = spans(&page.text);
    let cited = spans.iter().filter_map(|(line, span)| Some((*line, span.split_once(" = ")?)));
    let is_constant =
        |name: &str| name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_');
    let stale = cited.filter(|(_, (name, value))| is_constant(name) && !is_so(name, value));
    stale
        .map(|(line, (name, value))| {
            Finding::at_line(&page.path, line, format!("no constant `{name}` is {value}"))
        })
        .collect()
}

/// `name`, `Type::name` or `name()`: letters, digits and underscores, joined by dots or double colons.
fn is_name(span: &str) -> bool {
    let span = span.strip_suffix("()").unwrap_or(span);
    !span.is_empty()
        && !is_file(span)
        && span.chars().all(|c| c.is_alphanumeric() || "_:.".contains(c))
        && span.chars().any(char::is_alphabetic)
}

fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|name| name.chars().any(char::is_alphabetic))
}

/// Finds code on the page that is not part of the example, which is compiled and tested.
fn stale_examples(page: &Source, examples: &[&Source]) -> Vec<Finding> {
    let is_found = |block: &str| examples.iter().any(|example| example.text.contains(block.trim_end()));
    let blocks = rust_blocks(&page.text).into_iter().filter(|(_, block)| !is_found(block));
    let fault = format!("this code is not in {SHOWN_FROM} word for word");
    blocks.map(|(line, _)| Finding::at_line(&page.path, line, fault.clone())).collect()
}
