//! The rule that a long function shows its steps, with a blank line between them.
//!
//! A function that is one `match`, literal or chain has no steps to separate. Tests are exempt.

use syn::visit::{self, Visit};
use syn::{Attribute, Block, Expr, Signature, Stmt};

use super::syntax::mentions;
use super::{Finding, Source};

/// Lines of a body, including those of its braces, from which it needs a blank line.
const LINES_MIN: usize = 20;

/// Fewer statements are one step, and what it needs or returns.
const STATEMENTS_MIN: usize = 3;

/// Whether the file is not a test, and has enough lines in a row to break the rule.
pub(super) fn applies_to(file: &Source) -> bool {
    let is_test = file.path.split('/').any(|part| part == "tests" || part == "tests.rs");
    !is_test && file.text.split("\n\n").any(|lines| lines.lines().count() >= LINES_MIN)
}

/// Finds the long functions without a blank line.
pub(super) fn check(file: &Source, tree: &syn::File) -> Vec<Finding> {
    let mut functions = Functions { file, findings: Vec::new() };
    functions.visit_file(tree);
    functions.findings
}

struct Functions<'a> {
    file: &'a Source,
    findings: Vec<Finding>,
}

impl Functions<'_> {
    fn check(&mut self, signature: &Signature, body: &Block) {
        let span = body.brace_token.span.join();
        let first = span.start().line;
        let count = span.end().line - first + 1;
        if count < LINES_MIN || statement_count(body) < STATEMENTS_MIN {
            return;
        }

        let mut lines = self.file.text.lines().skip(first - 1).take(count);
        if !lines.any(|line| line.trim().is_empty()) {
            let name = &signature.ident;
            let fault = format!("`{name}` is one block of {count} lines; put a blank line between its steps");
            self.findings.push(Finding::at_line(&self.file.path, name.span().start().line, fault));
        }
    }
}

impl<'ast> Visit<'ast> for Functions<'_> {
    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item_impl(&mut self, item: &'ast syn::ItemImpl) {
        if !is_test(&item.attrs) {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        if !is_test(&item.attrs) {
            self.check(&item.sig, &item.block);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        if !is_test(&item.attrs) {
            self.check(&item.sig, &item.block);
        }
    }

    fn visit_trait_item_fn(&mut self, item: &'ast syn::TraitItemFn) {
        if let Some(body) = &item.default {
            self.check(&item.sig, body);
        }
    }
}

fn is_test(attributes: &[Attribute]) -> bool {
    mentions(attributes, "test") && !mentions(attributes, "cfg_attr") && !mentions(attributes, "not")
}

/// If the block is a single loop, its steps are those of the loop's body.
fn statement_count(block: &Block) -> usize {
    match block.stmts.as_slice() {
        [Stmt::Expr(Expr::Loop(only), _)] => statement_count(&only.body),
        [Stmt::Expr(Expr::While(only), _)] => statement_count(&only.body),
        [Stmt::Expr(Expr::ForLoop(only), _)] => statement_count(&only.body),
        statements => statements.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(path: &str, text: &str) -> Vec<String> {
        let file = Source { path: path.to_owned(), text: text.to_owned() };
        if !applies_to(&file) {
            return Vec::new();
        }
        let tree = syn::parse_file(text).unwrap();
        check(&file, &tree).into_iter().map(|finding| finding.place).collect()
    }

    /// A function of this many lines, with a statement on each line of its body.
    fn function(lines: usize) -> String {
        format!("fn run() {{\n{}}}\n", "step();\n".repeat(lines - 2))
    }

    #[test]
    fn function_needs_a_blank_line_from_twenty_lines_on() {
        assert_eq!(places("a.rs", &function(20)), ["a.rs:1"]);
        assert!(places("a.rs", &format!("//! A file.\n{}", function(19))).is_empty());
        assert!(places("a.rs", &function(40).replacen(";\n", ";\n\n", 1)).is_empty());
    }

    #[test]
    fn methods_and_bodies_of_loops_are_checked() {
        let body = function(20);
        assert_eq!(places("a.rs", &format!("impl A {{\n{body}}}")), ["a.rs:2"]);
        assert_eq!(places("a.rs", &format!("trait A {{\n{body}}}")), ["a.rs:2"]);
        assert_eq!(
            places("a.rs", &format!("fn run() {{ loop {{\n{}}} }}", "step();\n".repeat(20))),
            ["a.rs:1"]
        );
    }

    #[test]
    fn single_match_literal_or_chain_has_no_steps() {
        let bodies = [
            format!("match a {{\n{}}}", "1 => { a(); b(); c() }\n".repeat(30)),
            format!("let a = 1;\nA {{\n{}}}", "a,\n".repeat(30)),
            format!("a\n{}", ".b()\n".repeat(30)),
        ];
        for body in bodies {
            assert!(places("a.rs", &format!("fn run() {{\n{body}\n}}")).is_empty(), "{body}");
        }
    }

    #[test]
    fn tests_are_exempt() {
        let body = function(20);
        for path in ["tests/it/a.rs", "src/a/tests.rs", "src/tests/a.rs"] {
            assert!(places(path, &body).is_empty(), "{path}");
        }
        assert!(places("a.rs", &format!("#[tokio::test]\n{body}")).is_empty());
        assert!(places("a.rs", &format!("#[cfg(test)]\nmod rig {{\n{body}}}")).is_empty());
        assert_eq!(places("a.rs", &format!("#[cfg(not(test))]\n{body}")), ["a.rs:2"]);
    }
}
