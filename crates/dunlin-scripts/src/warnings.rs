//! [`Warnings`]: what is probably wrong with a script that still loads.

use std::fmt::Display;

use crate::compat::Legacy;
use crate::fault::ScriptError;

pub(crate) struct Warnings {
    legacy: Legacy,
    pub(crate) messages: Vec<String>,
}

impl Warnings {
    pub(crate) const fn new(legacy: Legacy) -> Self {
        Self { legacy, messages: Vec::new() }
    }

    pub(crate) fn warn(&mut self, place: &str, problem: impl Display) {
        self.messages.push(format!("{place}: {problem}"));
    }

    /// Reports a member of another framework, which is only a warning with defaults before 0.1.6.
    pub(crate) fn reject_foreign(&mut self, place: &str, problem: impl Display) -> Result<(), ScriptError> {
        if !self.legacy.foreign_names_are_warnings {
            return Err(ScriptError::at(place, problem));
        }

        self.warn(place, problem);
        Ok(())
    }

    /// Reports a mistake, which is only a warning with older defaults.
    pub(crate) fn reject(&mut self, place: &str, problem: impl Display) -> Result<(), ScriptError> {
        if !self.legacy.mistakes_are_warnings {
            return Err(ScriptError::at(place, problem));
        }

        self.warn(place, problem);
        Ok(())
    }
}
