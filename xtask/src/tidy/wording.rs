//! Holds comments, string literals, help and documents to standard technical terms.
//!
//! [`TERMS`] is the glossary: a phrase that says too little, and what to write instead. Code is not checked, see
//! `prose.rs`. To allow one use of a phrase, add the words around it to `allowed`.

use super::prose::{BLANK, comments, prose};
use super::{Finding, Source};

#[cfg(test)]
mod tests;

/// These files contain the phrases themselves.
const GLOSSARY: &str = "xtask/src/tidy/wording";

/// A released migration that uses some of [`MANUAL_TERMS`]. Released migrations must never change.
const FROZEN: &str = "crates/dunlin-postgres/src/migrations/4.sql";

/// Question words that may not be the whole doc of an item.
const QUESTIONS: [&str; 7] = ["How", "What", "Where", "Which", "Who", "Whose", "Why"];

/// A phrase to replace.
struct Term {
    phrase: &'static str,
    instead: &'static str,
    /// Longer phrases around it that are standard English.
    allowed: &'static [&'static str],
}

const fn term(phrase: &'static str, instead: &'static str) -> Term {
    Term { phrase, instead, allowed: &[] }
}

const TERMS: [Term; 25] = [
    term("see the module", "a sentence that says what the item is"),
    term("whoever", "name the role: the caller, the operator, each client that"),
    term("somebody", "name the role: a client, a node, the operator"),
    term("nobody", "name the role: no client, no node, no caller"),
    term("anybody", "name the role: any client, any node"),
    term("everybody", "name the role: all clients, all nodes"),
    term("stranger", "unknown peer, remote client, unauthenticated caller"),
    term("strangers", "unknown peers, remote clients, unauthenticated callers"),
    term("mend", "fix, repair, restore"),
    term("mends", "fixes, repairs, restores"),
    term("mended", "fixed, repaired, restored"),
    term("mending", "fixing, repairing, restoring"),
    term("heard", "received, contacted"),
    Term { phrase: "told", instead: "notified, reported, logged, configured", allowed: &["told apart"] },
    term("judged", "checked"),
    term("afar", "remote, over the network"),
    term("what came", "name it: the received bytes, the message"),
    term("passed over", "ignored, skipped"),
    term("for ever", "permanently, without limit"),
    term("for so long", "for this duration"),
    term("of now", "current"),
    term("will not do", "is invalid, is unsupported"),
    term("too much to do", "overloaded"),
    Term {
        phrase: "is none", instead: "is invalid, is malformed, is not a …", allowed: &["there is none"]
    },
    Term {
        phrase: "is not one",
        instead: "is invalid, is malformed, is not a …",
        allowed: &["is not one of"],
    },
];

/// More phrases, which the manual, READMEs and comments must avoid. String literals may still use them.
const MANUAL_TERMS: [Term; 18] = [
    term("answer", "response, respond"),
    term("answers", "responses, responds"),
    Term { phrase: "refuse", instead: "reject", allowed: &["refuse connections", "refuse new connections"] },
    Term {
        phrase: "refuses",
        instead: "rejects",
        allowed: &["refuses connections", "refuses new connections", "refuses the connection"],
    },
    term("time limit", "timeout"),
    term("time limits", "timeouts"),
    term("also after", "even after"),
    term("also if", "even if"),
    term("by hand", "manually"),
    term("remedy", "fix"),
    term("decides on", "owns, checks, selects"),
    term("goes on", "continues"),
    term("go on", "continue"),
    Term { phrase: "bar", instead: "target", allowed: &["progress bar", "address bar", "bar chart"] },
    Term { phrase: "bars", instead: "targets", allowed: &["progress bars"] },
    term("chore", "task"),
    term("chores", "tasks"),
    term("repetitions", "retries"),
];

/// Finds the phrases of the glossary, and docs that are only a question word.
pub(crate) fn check(files: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let is_own = |file: &&Source| !file.path.ends_with(".min.js");
    for file in files.iter().filter(is_own).filter(|file| !file.path.starts_with(GLOSSARY)) {
        let prose = prose(file).unwrap_or_default();
        findings.extend(check_lines(file, &prose, faults));
        if file.is_manual() || file.name() == "README.md" {
            findings.extend(check_lines(file, &prose, manual_faults));
        } else if file.path != FROZEN {
            findings.extend(check_lines(file, &comments(file), manual_faults));
        }
    }
    findings
}

fn check_lines(file: &Source, text: &str, faults: fn(&str) -> Vec<String>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (index, line) in text.lines().enumerate() {
        findings.extend(faults(line).into_iter().map(|fault| Finding::at_line(&file.path, index + 1, fault)));
    }
    findings
}

/// What to change in any line of prose.
fn faults(line: &str) -> Vec<String> {
    let mut faults = replacements(&line.to_ascii_lowercase(), &TERMS);
    if is_question(line) {
        faults.push(
            "write a noun phrase that adds something to the name, such as its unit or range".to_owned(),
        );
    }
    faults
}

/// What else to change in a line of the manual, a README or a comment.
fn manual_faults(line: &str) -> Vec<String> {
    // Most lines of a source file are blanked code.
    let line = line.trim_matches(BLANK).to_ascii_lowercase();
    if line.is_empty() {
        return Vec::new();
    }
    let mut faults = replacements(&line, &MANUAL_TERMS);
    if has_some_before_number(&line) {
        faults.push("instead of \"some\" before a number write: about".to_owned());
    }
    faults
}

fn replacements(line: &str, terms: &[Term]) -> Vec<String> {
    let found = terms.iter().filter(|term| is_used(line, term));
    found.map(|term| format!("instead of \"{}\" write: {}", term.phrase, term.instead)).collect()
}

/// Whether the line has an estimate such as "some 20".
fn has_some_before_number(line: &str) -> bool {
    let mut pairs = line.split([' ', '(']).zip(line.split([' ', '(']).skip(1));
    pairs.any(|(word, next)| word == "some" && next.starts_with(|c: char| c.is_ascii_digit()))
}

/// Whether the line is a doc comment of at most three words that starts with a question word.
fn is_question(line: &str) -> bool {
    let line = line.trim_matches(|c: char| c == BLANK || c.is_whitespace());
    let Some(doc) = line.strip_prefix("/// ") else { return false };
    let words: Vec<&str> = doc.trim_end_matches('.').split(' ').collect();
    // In lower case the line continues the one before it.
    let is_question = words.first().is_some_and(|first| QUESTIONS.contains(first));
    doc.ends_with('.') && words.len() <= 3 && is_question
}

fn is_used(line: &str, term: &Term) -> bool {
    line.match_indices(term.phrase).any(|(at, _)| {
        let before = line.get(..at).and_then(|text| text.chars().next_back());
        let after = line.get(at + term.phrase.len()..).unwrap_or_default();
        is_start(before) && is_end(after) && !is_allowed(line, at, term)
    })
}

/// Whether a word can start after this character: within a name, a path or a placeholder it does not.
fn is_start(before: Option<char>) -> bool {
    !before.is_some_and(|c| c.is_alphanumeric() || "_:./#{".contains(c))
}

/// Whether a word ends before this text: the dot of a file name does not end one.
fn is_end(after: &str) -> bool {
    let mut after = after.chars();
    match after.next() {
        Some('.' | ':') => !after.next().is_some_and(char::is_alphanumeric),
        Some(c) => !c.is_alphanumeric() && c != '_',
        None => true,
    }
}

fn is_allowed(line: &str, at: usize, term: &Term) -> bool {
    term.allowed.iter().any(|allowed| {
        let start = allowed.find(term.phrase).and_then(|offset| at.checked_sub(offset));
        start.and_then(|start| line.get(start..)).is_some_and(|text| text.starts_with(allowed))
    })
}
