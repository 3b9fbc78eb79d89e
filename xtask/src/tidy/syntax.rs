//! Parses Rust files for the rules that need a syntax tree: `identifiers.rs` and `steps.rs`.
//!
//! The rules don't see inside macro calls. A file that doesn't parse is left to the compiler.

use super::{Finding, Source, identifiers, steps};

/// Applies both rules to all Rust files.
pub(super) fn check(files: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut names = Vec::new();
    for file in files.iter().filter(|file| file.extension() == "rs") {
        // Parsing is most of tidy's time, so skip the files that neither rule can find anything in.
        let may_have_names = identifiers::applies_to(file);
        let may_have_steps = steps::applies_to(file);
        if !may_have_names && !may_have_steps {
            continue;
        }

        let Ok(tree) = syn::parse_file(&file.text) else { continue };
        if may_have_names {
            names.extend(identifiers::find(file, &tree));
        }
        if may_have_steps {
            findings.extend(steps::check(file, &tree));
        }
    }

    findings.extend(identifiers::check(&names, identifiers::EXCEPTIONS));
    findings
}

/// Whether an attribute has this word in its name or among its arguments, outside of strings.
pub(super) fn mentions(attributes: &[syn::Attribute], word: &str) -> bool {
    attributes.iter().any(|attribute| {
        let is_named = attribute.path().segments.iter().any(|segment| segment.ident == word);
        is_named || attribute.meta.require_list().is_ok_and(|list| has_word(list.tokens.clone(), word))
    })
}

fn has_word(tokens: proc_macro2::TokenStream, word: &str) -> bool {
    tokens.into_iter().any(|token| match token {
        proc_macro2::TokenTree::Ident(ident) => ident == word,
        proc_macro2::TokenTree::Group(group) => has_word(group.stream(), word),
        _ => false,
    })
}
