//! The rule that Rust identifiers use the same words as the comments, which `wording.rs` checks.
//!
//! Only declarations count, so code may use a library's names. Protobuf messages, routes, and the members of
//! serialized types and command lines are exempt, because peers, files and users know those names.

use syn::visit::{self, Visit};
use syn::{Attribute, Ident};

use super::syntax::mentions;
use super::{Finding, Source};

#[cfg(test)]
mod tests;

/// Words to replace: their common part, their forms, and what to write instead.
const WORDS: [(&str, &[&str], &str); 8] = [
    ("answer", &["answer", "answers", "answered", "answering", "unanswered"], "response, respond, reply"),
    ("refus", &["refuse", "refuses", "refused", "refusing", "refusal", "refusals"], "reject, rejection"),
    ("said", &["said"], "message"),
    ("entrance", &["entrance", "entrances"], "adapter"),
    ("told", &["told", "untold"], "notified, reported, logged, configured"),
    ("heard", &["heard", "unheard"], "received, seen, last contact"),
    ("stranger", &["stranger", "strangers"], "unknown peer, outsider"),
    ("remed", &["remedy", "remedies"], "fix"),
];

/// Derived traits that make the names of a type's members visible outside of the program.
const EXPOSING: [&str; 4] = ["Serialize", "Deserialize", "Args", "Parser"];

/// Derived traits of Protobuf messages, which `docs/protocol` lists by name.
const PROTOBUF: [&str; 3] = ["Message", "Oneof", "Enumeration"];

/// Names that keep such a word: a part of the file's path, and a part of the name.
pub(super) const EXCEPTIONS: &[(&str, &str)] = &[
    // Users' programs have these names.
    ("dunlin/src/", "Refusal"),
    ("dunlin/src/", "Refused"),
    ("dunlin/src/", "NodeAnswer"),
    ("dunlin/src/", "Unanswered"),
    ("dunlin/src/context/calls.rs", "answer"),
    ("dunlin/src/group/delivery.rs", "refused"),
    ("dunlin-client/src/", "Refused"),
    ("dunlin-jwt/src/", "Refused"),
    ("dunlin-jwt/src/", "refused"),
    ("dunlin-registry/src/error.rs", "Refused"),
    ("dunlin-registry/src/error.rs", "NoAnswer"),
    // A setting, and the counters behind the public `GateStats`.
    ("", "unanswered_max"),
    ("context/stats.rs", "answers_out"),
    ("context/stats.rs", "s_refused"),
    // An idiom.
    ("", "told_apart"),
    // Not renamed yet.
    ("dunlin-matchmaking/src/", "remedy"),
    ("dunlin-scripts/tests/", "is_told"),
    // TCP's and HTTP/2's own word, for a connection or a stream that the other end doesn't accept.
    ("", "refuse_connections"),
    ("", "refuses_connections"),
    ("dunlin-http/", "is_refused"),
    ("dunlin-http/", "refused_stream"),
    ("dunlin-links/src/core/contacts.rs", "Refused"),
    ("dunlin-links/src/core/contacts.rs", "refus"),
    ("dunlin-links/src/link/dial.rs", "refus"),
    ("dunlin-links/src/net/memory.rs", "refus"),
    ("dunlin-nano/src/connection.rs", "_refused"),
    ("sim/stack/src/outages/cells.rs", "Refus"),
];

/// A declared name with one of [`WORDS`].
#[derive(Debug)]
pub(super) struct Name<'a> {
    path: &'a str,
    line: usize,
    text: String,
    instead: &'static str,
}

/// Whether the file may have one of the words.
pub(super) fn applies_to(file: &Source) -> bool {
    let text = file.text.to_ascii_lowercase();
    WORDS.iter().any(|(stem, ..)| text.contains(stem) || file.name().contains(stem))
}

/// The names with one of the words that a file declares, including its own.
pub(super) fn find<'a>(file: &'a Source, tree: &syn::File) -> Vec<Name<'a>> {
    let mut declarations = Declarations { path: &file.path, names: Vec::new() };
    declarations.add_text(file.name(), 1);
    declarations.visit_file(tree);
    declarations.names
}

/// Finds the names without an exception, and the exceptions without a name.
pub(super) fn check(names: &[Name<'_>], exceptions: &[(&str, &str)]) -> Vec<Finding> {
    let covers =
        |(path, part): &(&str, &str), name: &Name<'_>| name.path.contains(path) && name.text.contains(part);
    let mut findings = Vec::new();

    for name in names {
        if !exceptions.iter().any(|exception| covers(exception, name)) {
            let fault = format!("rename `{}` with the comments' word: {}", name.text, name.instead);
            findings.push(Finding::at_line(name.path, name.line, fault));
        }
    }

    for exception in exceptions {
        if !names.iter().any(|name| covers(exception, name)) {
            findings.push(Finding::new(file!(), format!("the exception {exception:?} is unused; remove it")));
        }
    }
    findings
}

struct Declarations<'a> {
    path: &'a str,
    names: Vec<Name<'a>>,
}

impl Declarations<'_> {
    fn add(&mut self, ident: &Ident) {
        self.add_text(&ident.to_string(), ident.span().start().line);
    }

    fn add_text(&mut self, text: &str, line: usize) {
        let words = words(text);
        for (_, forms, instead) in WORDS {
            if words.iter().any(|word| forms.contains(&word.as_str())) {
                self.names.push(Name { path: self.path, line, text: text.to_owned(), instead });
            }
        }
    }

    /// Adds the name of a struct or an enum, and returns whether the rule applies to its members.
    fn add_type(&mut self, attributes: &[Attribute], ident: &Ident) -> bool {
        if PROTOBUF.iter().any(|name| mentions(attributes, name)) {
            return false;
        }

        self.add(ident);
        !EXPOSING.iter().any(|name| mentions(attributes, name))
    }
}

impl<'ast> Visit<'ast> for Declarations<'_> {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        let ident = match item {
            syn::Item::Const(item) => Some(&item.ident),
            syn::Item::Mod(item) => Some(&item.ident),
            syn::Item::Static(item) => Some(&item.ident),
            syn::Item::Trait(item) => Some(&item.ident),
            syn::Item::Type(item) => Some(&item.ident),
            _ => None,
        };
        if let Some(ident) = ident {
            self.add(ident);
        }
        visit::visit_item(self, item);
    }

    fn visit_item_struct(&mut self, item: &'ast syn::ItemStruct) {
        if self.add_type(&item.attrs, &item.ident) {
            visit::visit_item_struct(self, item);
        }
    }

    fn visit_item_enum(&mut self, item: &'ast syn::ItemEnum) {
        if self.add_type(&item.attrs, &item.ident) {
            visit::visit_item_enum(self, item);
        }
    }

    fn visit_item_impl(&mut self, item: &'ast syn::ItemImpl) {
        if !mentions(&item.attrs, "service") {
            return visit::visit_item_impl(self, item);
        }

        // The names of a service's methods are routes.
        for member in &item.items {
            if let syn::ImplItem::Fn(method) = member {
                visit::visit_signature(self, &method.sig);
                self.visit_block(&method.block);
            }
        }
    }

    fn visit_variant(&mut self, variant: &'ast syn::Variant) {
        self.add(&variant.ident);
        visit::visit_variant(self, variant);
    }

    fn visit_field(&mut self, field: &'ast syn::Field) {
        if let Some(ident) = &field.ident {
            self.add(ident);
        }
    }

    fn visit_signature(&mut self, signature: &'ast syn::Signature) {
        self.add(&signature.ident);
        visit::visit_signature(self, signature);
    }

    fn visit_impl_item_const(&mut self, item: &'ast syn::ImplItemConst) {
        self.add(&item.ident);
    }

    fn visit_trait_item_const(&mut self, item: &'ast syn::TraitItemConst) {
        self.add(&item.ident);
    }

    fn visit_trait_item_type(&mut self, item: &'ast syn::TraitItemType) {
        self.add(&item.ident);
    }

    fn visit_field_pat(&mut self, field: &'ast syn::FieldPat) {
        // Without a colon, the variable has the name of a field that is declared elsewhere.
        if field.colon_token.is_some() {
            visit::visit_field_pat(self, field);
        }
    }

    fn visit_pat_ident(&mut self, pattern: &'ast syn::PatIdent) {
        // A capital letter means a constant or a variant, which the pattern only uses.
        if !pattern.ident.to_string().starts_with(char::is_uppercase) {
            self.add(&pattern.ident);
        }
        visit::visit_pat_ident(self, pattern);
    }
}

/// Splits a name in snake case or camel case into lowercase words.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut is_after_lowercase = false;
    for c in name.chars() {
        if c.is_uppercase() && is_after_lowercase {
            spaced.push(' ');
        }
        spaced.push(if c.is_alphabetic() { c.to_ascii_lowercase() } else { ' ' });
        is_after_lowercase = c.is_lowercase();
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}
