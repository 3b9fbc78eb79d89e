//! Parsers for the values of flags and environment variables: text, paths, settings, durations.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser};
use dunlin_api::values::Time;
pub use dunlin_files::trimmed;

/// The maximum duration: effectively unlimited, but within the clock's range.
const DURATION_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Parses text, [`trimmed`].
///
/// # Errors
///
/// Never; `clap` expects a parser that can fail.
pub fn text(text: &str) -> Result<String, String> {
    Ok(trimmed(text).to_owned())
}

/// Parses a path, [`trimmed`]. A path that is not UTF-8 is not changed.
pub fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new()
        .map(|path| path.to_str().map(|text| PathBuf::from(trimmed(text))).unwrap_or(path))
}

/// Parses a setting, written as `KEY=VALUE`.
///
/// # Errors
///
/// Returns a message with an example if the text has no `=`.
pub fn setting(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
    pair.ok_or_else(|| "expected KEY=VALUE, such as clients.listen=0.0.0.0:3250".to_owned())
}

/// Parses a duration with a unit, such as `500ms`, `5s` or `2m`. The result is capped at ten years.
///
/// # Errors
///
/// Returns a message with examples if the text is not a valid duration.
pub fn duration(text: &str) -> Result<Duration, String> {
    text.parse().map(|Time(time)| time.min(DURATION_MAX))
}

/// Parses a nonzero duration.
///
/// # Errors
///
/// Returns a message with examples if the duration is invalid or zero.
pub fn nonzero_duration(text: &str) -> Result<Duration, String> {
    match duration(text)? {
        Duration::ZERO => Err("must be longer than zero, such as 500ms or 5s".to_owned()),
        duration => Ok(duration),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_the_same_with_what_files_and_secrets_add_to_it() {
        for text in
            ["gate 1", "gate 1\n", "gate 1\r\n\r\n", " gate 1 ", "\u{feff}gate 1", "\"gate 1\"\n", "'gate 1'"]
        {
            assert_eq!(trimmed(text), "gate 1", "{text:?}");
        }
        for text in [r#""a","b""#, r#"the "best""#, "\"", ""] {
            assert_eq!(trimmed(text), text);
        }
    }

    #[test]
    fn a_duration_needs_a_unit_and_a_nonzero_one_is_not_zero() {
        let read = |text| duration(text).ok().map(|time| time.as_millis());
        assert_eq!([read("500ms"), read("5s"), read("2m")], [Some(500), Some(5_000), Some(120_000)]);
        assert_eq!(duration("500000000000y"), Ok(DURATION_MAX));
        assert_eq!([read("5"), read("s"), read("-5s"), read("soon")], [None; 4]);
        assert!(nonzero_duration("0s").is_err() && nonzero_duration("1ms").is_ok());
    }
}
