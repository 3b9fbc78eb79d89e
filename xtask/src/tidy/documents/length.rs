//! Caps the words of each part of the book, of the root's pages and of the contributors' pages.
//!
//! Words are counted as by `wc -w`, so code and tables count too.

use super::{BOOK_CONTENTS, is_for_contributors};
use crate::tidy::markdown::links_by_title;
use crate::tidy::{Finding, Source, resolve};

/// The two groups of pages that have a cap without being a part of the book.
const ROOT: &str = "the root's pages";
const CONTRIBUTORS: &str = "the contributors' pages";

const ROOT_PAGES: [&str; 5] =
    ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md", "bench/README.md"];

/// The cap of each part, by its title in the table of contents. Raise one for a new topic, not for more
/// detail.
const WORDS_MAX: &[(&str, usize)] = &[
    ("Start", 6_130),
    ("Servers", 7_190),
    ("Rooms", 16_130),
    ("Web apps", 10_740),
    ("Clients", 5_890),
    ("Libraries", 3_090),
    ("Operating", 12_790),
    ("Migrating", 8_450),
    ("Reference", 8_550),
    ("Commands, settings and metrics", 12_300),
    ("Client protocol", 6_610),
    (ROOT, 9_000),
    (CONTRIBUTORS, 18_010),
];

/// The file of that table.
const TABLE: &str = "xtask/src/tidy/documents/length.rs";

/// Finds parts that exceed their cap or have none, and caps without a part.
pub(super) fn check(contents: &Source, files: &[Source]) -> Vec<Finding> {
    compare(&count_words(contents, files), WORDS_MAX)
}

/// Returns the number of words in each part that has pages.
fn count_words<'a>(contents: &'a Source, files: &[Source]) -> Vec<(&'a str, usize)> {
    let mut parts = vec![
        (ROOT, words_in(files, |path| ROOT_PAGES.contains(&path))),
        (CONTRIBUTORS, words_in(files, is_for_contributors)),
    ];

    for (title, targets) in links_by_title(&contents.text) {
        let pages: Vec<String> = targets.iter().filter_map(|target| resolve(BOOK_CONTENTS, target)).collect();
        if !pages.is_empty() {
            parts.push((title, words_in(files, |path| pages.iter().any(|page| page == path))));
        }
    }
    parts
}

fn words_in(files: &[Source], is_counted: impl Fn(&str) -> bool) -> usize {
    let counted = files.iter().filter(|file| is_counted(&file.path));
    counted.map(|file| file.text.split_whitespace().count()).sum()
}

fn compare(parts: &[(&str, usize)], caps: &[(&str, usize)]) -> Vec<Finding> {
    let mut faults = Vec::new();
    for &(title, words) in parts {
        match caps.iter().find(|(name, _)| *name == title) {
            Some(&(_, cap)) if words > cap => faults.push(format!(
                "{title}: {words} words, over {cap}; delete copies, or move detail beside the code"
            )),
            Some(_) => {}
            None => faults.push(format!("{title}: this part has no cap")),
        }
    }

    for &(name, _) in caps {
        if !parts.iter().any(|(title, _)| *title == name) {
            faults.push(format!("{name}: there is no such part"));
        }
    }
    faults.into_iter().map(|fault| Finding::new(TABLE, fault)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(path: &str, text: &str) -> Source {
        Source { path: path.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn pages_of_a_part_count_together() {
        let contents = page(BOOK_CONTENTS, "# dunlin\n\n# Rooms\n\n- [A](a.md)\n  - [B](b.md)\n");
        let files = [
            page("docs/a.md", "one two"),
            page("docs/b.md", "three"),
            page("docs/design/c.md", "one"),
            page("README.md", "one"),
            page("bench/README.md", "two"),
        ];
        assert_eq!(count_words(&contents, &files), [(ROOT, 2), (CONTRIBUTORS, 1), ("Rooms", 3)]);
    }

    #[test]
    fn part_may_reach_its_cap_but_not_exceed_it() {
        assert_eq!(compare(&[("Rooms", 3)], &[("Rooms", 3)]).len(), 0);
        assert_eq!(compare(&[("Rooms", 4)], &[("Rooms", 3)]).len(), 1);
    }

    #[test]
    fn part_without_a_cap_and_cap_without_a_part_are_found() {
        assert_eq!(compare(&[("Rooms", 1)], &[]).len(), 1);
        assert_eq!(compare(&[], &[("Guides", 1)]).len(), 1);
    }
}
