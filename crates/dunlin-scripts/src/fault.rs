//! The errors of loading and running a script.

use std::io;
use std::path::PathBuf;

use dunlin::Error;
use dunlin::service::Strike;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// A script can't be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScriptError {
    /// A file or folder can't be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The script, an import or the project's folder.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The script has a mistake.
    #[error("{message}")]
    Invalid {
        /// Starts with the file and line, as in `rooms.ts:12: SyntaxError: ...`.
        message: String,
    },
    /// Node is missing or too old, or fails before it has imported the script.
    #[error("cannot run the rooms with `{program}`: {problem}")]
    Node {
        /// The first word of [`ScriptOptions::node`](crate::ScriptOptions::node).
        program: String,
        /// The cause, and what to do about it.
        problem: String,
    },
    /// The project's cleanup on Node has failed or timed out.
    #[error("cannot stop the rooms' Node process in order: {problem}")]
    Cleanup {
        /// What has happened. The log has the details.
        problem: &'static str,
    },
}

impl ScriptError {
    pub(crate) fn at(place: &str, problem: impl std::fmt::Display) -> Self {
        Self::Invalid { message: format!("{place}: {problem}") }
    }
}

/// An `ApiError`, or with code 0, the `TypeError` of a mistake, a failed `fetch` or an unreadable response.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rejection {
    pub(crate) code: u32,
    pub(crate) message: String,
    pub(crate) reason: Option<String>,
}

impl Rejection {
    pub(crate) fn new(code: u32, message: impl Into<String>, reason: &str) -> Self {
        Self { code, message: message.into(), reason: Some(reason.to_owned()) }
    }

    pub(crate) fn mistake(message: impl Into<String>) -> Self {
        Self { code: 0, message: message.into(), reason: None }
    }
}

/// Returns an operation's result as `js/embedder.js` reads it. A success is already JSON.
pub(crate) fn outcome_json(result: Result<String, Rejection>) -> String {
    match result {
        Ok(json) => format!(r#"{{"Ok":{json}}}"#),
        Err(rejection) => json!({ "Err": rejection }).to_string(),
    }
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Self {
        let reason = error.details().and_then(|details| Some(details.get("reason")?.as_str()?.to_owned()));
        Self { code: error.code(), message: error.message().to_owned(), reason }
    }
}

/// A script's exception or exceeded limit.
#[derive(Debug, Deserialize, thiserror::Error)]
#[serde(rename_all = "camelCase")]
#[error("{place}: {text}")]
pub(crate) struct Thrown {
    pub(crate) place: String,
    pub(crate) text: String,
    pub(crate) rejection: Option<Rejection>,
    pub(crate) is_out_of_memory: bool,
    /// Whether the room's own code has looped, or has filled the memory.
    #[serde(default)]
    pub(crate) is_strike: bool,
}

impl Thrown {
    /// The Node process has ended, or isn't running.
    pub(crate) fn unavailable() -> Self {
        let rejection =
            Rejection::new(Error::UNAVAILABLE, "the room's process is restarting", "script_restart");
        Self { rejection: Some(rejection), ..Self::new("its Node process is not running") }
    }

    /// Whether this is an `ApiError` that no client retries.
    pub(crate) fn is_final_rejection(&self) -> bool {
        let code = self.rejection.as_ref().map(|rejection| rejection.code);
        code.is_some_and(|code| (400..500).contains(&code) && !matches!(code, 408 | 429))
    }

    /// An error whose line isn't known.
    pub(crate) fn new(text: impl std::fmt::Display) -> Self {
        Self {
            place: "the script".to_owned(),
            text: text.to_string(),
            rejection: None,
            is_out_of_memory: false,
            is_strike: false,
        }
    }
}

/// Whether `joinRoom` gives up its search if a queue's match rejects the player with this error.
pub(crate) fn ends_search(error: &Error) -> bool {
    !matches!(error.code(), 408 | 429 | 502..=599)
}

impl From<Thrown> for Error {
    fn from(thrown: Thrown) -> Self {
        let strike = if thrown.is_strike { Some(Strike::new(thrown.to_string())) } else { None };
        let error = match thrown.rejection {
            Some(Rejection { code, message, reason: None }) => Self::new(code, message),
            Some(Rejection { code, message, reason }) => {
                Self::new(code, message).with_details(json!({ "reason": reason }))
            }
            None => Self::internal("internal error").with_cause(thrown),
        };

        match strike {
            Some(strike) => error.with_cause(strike),
            None => error,
        }
    }
}

impl From<Thrown> for ScriptError {
    fn from(thrown: Thrown) -> Self {
        Self::at(&thrown.place, thrown.text)
    }
}
