//! Log levels, as in the settings, on the cluster page and in `RUST_LOG`.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{LevelFilter, ParseError};

use super::AUDIT;
use crate::cli::{program_name, trimmed};

/// The directive added to any level that doesn't mention the audit log.
const AUDIT_ON: &str = "dunlin::audit=info";

/// Why a log level is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LevelError {
    /// An unknown level. Treating it as a module name would silence all other modules.
    #[error(
        "invalid log level `{word}`; use error, warn, info, debug or trace, or a level for one module: info,{word}=debug"
    )]
    Word {
        /// The word.
        word: String,
    },
    /// A directive that cannot be parsed.
    #[error("invalid log level `{level}`; use a level such as info, or levels by module: info,dunlin=debug")]
    Directive {
        /// The whole value.
        level: String,
        /// The cause.
        source: ParseError,
    },
}

/// The value of `RUST_LOG`, unless it is empty.
pub(crate) fn from_environment() -> Option<String> {
    let level = std::env::var("RUST_LOG").ok()?;
    let level = trimmed(&level);
    if level.is_empty() { None } else { Some(level.to_owned()) }
}

/// A node's effective log level. `RUST_LOG` overrides the setting, even after a reload.
pub(crate) fn of_node(configured: &str) -> String {
    from_environment().unwrap_or_else(|| configured.to_owned())
}

/// Checks a level.
///
/// # Errors
///
/// [`LevelError`] if it is invalid.
pub(crate) fn check_level(level: &str) -> Result<(), LevelError> {
    filter(level).map(drop)
}

/// Builds the filter for a level. The audit log stays on unless a directive explicitly disables it.
pub(super) fn filter(level: &str) -> Result<EnvFilter, LevelError> {
    let directives: Vec<&str> = level.split(',').map(str::trim).collect();
    let is_known = |word: &str| word.contains(['=', '[']) || word.parse::<LevelFilter>().is_ok();
    let wrong = directives.iter().find(|word| !word.is_empty() && !is_known(word) && !is_module(word));
    if let Some(word) = wrong {
        return Err(LevelError::Word { word: (*word).to_owned() });
    }
    let invalid = |source| LevelError::Directive { level: level.to_owned(), source };
    let filter = EnvFilter::try_new(directives.join(",")).map_err(invalid)?;
    if directives.iter().any(|directive| directive.split('=').next() == Some(AUDIT)) {
        return Ok(filter);
    }
    Ok(filter.add_directive(AUDIT_ON.parse().map_err(invalid)?))
}

/// Converts a filter back to a level string.
pub(super) fn level_of(filter: &EnvFilter) -> String {
    filter.to_string().split(',').filter(|directive| *directive != AUDIT_ON).collect::<Vec<_>>().join(",")
}

/// Whether a word can only be the name of a module, whose events are then all logged.
fn is_module(word: &str) -> bool {
    let is_program = || program_name().is_some_and(|name| name.replace('-', "_") == word);
    word.contains("::") || word.starts_with("dunlin") || is_program()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_level_is_rejected_instead_of_turning_the_log_off() {
        for word in ["warning", "verbose", "fatal", "err", "info.", "info,err"] {
            let error = check_level(word).unwrap_err();
            assert!(matches!(error, LevelError::Word { .. }), "{word}: {error}");
        }
        let error = check_level("dunlin=loud").unwrap_err();
        assert!(matches!(error, LevelError::Directive { .. }), "{error}");
        for level in [
            "warn",
            "INFO",
            "off",
            "info, hyper=debug",
            "dunlin",
            "dunlin::edge,warn",
            "info,[call]=trace",
            "",
        ] {
            check_level(level).unwrap();
        }
        assert_eq!(
            filter("info, hyper=debug").unwrap().to_string(),
            filter("hyper=debug,info").unwrap().to_string()
        );
    }
}
