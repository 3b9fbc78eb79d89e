//! [`Warnings`]: what is probably wrong with a script that still loads.

use std::fmt::Display;

use dunlin::Defaults;

use crate::fault::ScriptError;

pub(crate) struct Warnings {
    defaults: Option<Defaults>,
    pub(crate) messages: Vec<String>,
}

impl Warnings {
    pub(crate) const fn new(defaults: Option<Defaults>) -> Self {
        Self { defaults, messages: Vec::new() }
    }

    pub(crate) fn warn(&mut self, place: &str, problem: impl Display) {
        self.messages.push(format!("{place}: {problem}"));
    }

    /// Reports a mistake that 0.1.4 accepted, and that is thus an error only with newer defaults.
    pub(crate) fn reject(&mut self, place: &str, problem: impl Display) -> Result<(), ScriptError> {
        if self.defaults >= Some(Defaults::V0_1_5) {
            return Err(ScriptError::at(place, problem));
        }

        self.warn(place, problem);
        Ok(())
    }
}
