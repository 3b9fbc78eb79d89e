//! [`Cures`]: how the operator of a particular program repairs a member.

use std::fmt;
use std::sync::Arc;

/// The instructions that end a member's fatal errors. The defaults hold for any program that can change its
/// members.
#[derive(Clone)]
pub struct Cures {
    replace: Arc<dyn Fn(u64) -> String + Send + Sync>,
    restore: String,
}

impl Default for Cures {
    fn default() -> Self {
        let replace = |id| {
            format!(
                "remove member {id} from its group, add one with a new ID, and start that with an empty directory"
            )
        };
        Self { replace: Arc::new(replace), restore: "keep a copy of its directory".to_owned() }
    }
}

impl Cures {
    /// Sets the instruction for replacing the member with a given ID.
    #[must_use]
    pub fn with_replace(self, replace: impl Fn(u64) -> String + Send + Sync + 'static) -> Self {
        Self { replace: Arc::new(replace), ..self }
    }

    /// Sets the instruction for saving the data in this member's directory.
    #[must_use]
    pub fn with_restore(self, restore: impl Into<String>) -> Self {
        Self { restore: restore.into(), ..self }
    }

    /// The instruction for replacing a member.
    #[must_use]
    pub fn replace(&self, id: u64) -> String {
        (self.replace)(id)
    }

    pub(crate) fn restore(&self) -> &str {
        &self.restore
    }
}

impl fmt::Debug for Cures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cures").finish_non_exhaustive()
    }
}
