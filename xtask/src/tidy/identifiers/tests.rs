//! Tests of which names the rule finds.

use super::*;

fn source(path: &str, text: &str) -> Source {
    Source { path: path.to_owned(), text: text.to_owned() }
}

fn names(path: &str, text: &str) -> Vec<String> {
    let file = source(path, text);
    if !applies_to(&file) {
        return Vec::new();
    }
    find(&file, &syn::parse_file(text).unwrap()).into_iter().map(|name| name.text).collect()
}

#[test]
fn every_kind_of_declaration_is_found() {
    let text =
        "mod answers; const ANSWER_TIME: u8 = 1; struct NoAnswer { is_refused: bool } enum A { Refused }
        trait Entrance { type Answer; fn refuse(said: u8); } fn run() { let (refusal, _) = |answered| 1; }";
    let expected = [
        "answers",
        "ANSWER_TIME",
        "NoAnswer",
        "is_refused",
        "Refused",
        "Entrance",
        "Answer",
        "refuse",
        "said",
        "refusal",
        "answered",
    ];
    assert_eq!(names("a.rs", text), expected);
    assert_eq!(names("src/refusal.rs", ""), ["refusal.rs"]);
}

#[test]
fn uses_comments_strings_and_other_words_are_not_found() {
    let text = "use a::Refusal; /// The answer.
        fn run(unsaid: Answer) { let A { answer } = b.refused(\"said\"); match c { Refused => 1 }; }";
    assert!(names("a.rs", text).is_empty());
}

#[test]
fn names_that_leave_the_program_are_exempt() {
    assert!(names("a.rs", "#[derive(prost::Message)] struct Answer { refused: u32 }").is_empty());
    assert_eq!(names("a.rs", "#[derive(Serialize)] struct Answer { refused: u32 }"), ["Answer"]);
    assert!(names("a.rs", "#[cfg_attr(a, derive(Deserialize))] enum A { Refused }").is_empty());
    assert_eq!(
        names("a.rs", "#[service] impl A { fn answer(said: u8) { let refusal; } }"),
        ["said", "refusal"]
    );
    assert_eq!(names("a.rs", "/// Serialize\n#[derive(Debug)] enum A { Refused }"), ["Refused"]);
}

#[test]
fn exception_covers_only_its_path_and_name_and_must_be_used() {
    let file = source("src/dial.rs", "fn is_refused() {}\nfn answer() {}");
    let names = find(&file, &syn::parse_file(&file.text).unwrap());
    let places = |exceptions: &[(&str, &str)]| -> Vec<String> {
        check(&names, exceptions).into_iter().map(|finding| finding.place).collect()
    };

    assert_eq!(places(&[("dial.rs", "refus")]), ["src/dial.rs:2"]);
    assert_eq!(
        places(&[("link.rs", "refus"), ("", "answer")]),
        ["src/dial.rs:1", "xtask/src/tidy/identifiers.rs"]
    );
}
