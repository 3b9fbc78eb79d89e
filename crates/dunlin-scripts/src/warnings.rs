//! [`Warnings`]: what is probably wrong with a script that still loads.

use std::fmt::Display;

#[derive(Default)]
pub(crate) struct Warnings {
    pub(crate) messages: Vec<String>,
}

impl Warnings {
    pub(crate) fn warn(&mut self, place: &str, problem: impl Display) {
        self.messages.push(format!("{place}: {problem}"));
    }
}
