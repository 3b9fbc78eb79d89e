//! Formats a log line as text or JSON. Does no I/O.
//!
//! Invariants: a line is at most [`LINE_LEN_MAX`] bytes, except where noted. Untrusted input can't end a
//! line, color it or change its text direction. A JSON line is always complete JSON.

use std::fmt::{self, Write as _};

use serde_json::{Map, Value, json};
use tracing::Level;
use tracing::field::{Field, Visit};

use super::backlog::Dropped;

/// Maximum line length in bytes, including the newline.
pub(super) const LINE_LEN_MAX: usize = 1024;
/// A length that most lines fit in.
const LINE_LEN_USUAL: usize = 256;
/// Appended to truncated text.
const CUT: &str = "…";
/// Terminal escape sequences.
const DIM: &str = "\u{1b}[2m";
const PLAIN: &str = "\u{1b}[0m";

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Format {
    /// Human-readable text.
    #[default]
    Human,
    /// A JSON object on each line.
    Json,
}

/// The format of lines, and whether text has colors.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Style {
    pub(super) format: Format,
    pub(super) is_styled: bool,
}

/// A log line.
#[derive(Debug)]
pub(super) struct Line<'a> {
    pub(super) time: &'a str,
    pub(super) level: Level,
    pub(super) target: &'a str,
    /// The spans around the event, with their fields.
    pub(super) spans: &'a str,
    pub(super) content: Content,
}

/// The message and the fields of an event.
#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) message: String,
    pub(super) fields: Vec<(&'static str, Value)>,
}

impl Content {
    /// A report of rate-limited lines and their call site.
    pub(super) fn suppressed(lines: u64, from: Option<String>) -> Self {
        let from = from.map(|from| ("from", from.into()));
        let fields = [("lines", lines.into())].into_iter().chain(from).collect();
        Self { message: "suppressed lines over the rate limit".to_owned(), fields }
    }

    /// A report of lines dropped because the log's consumer was too slow or didn't accept them.
    pub(super) fn dropped(Dropped { lines, audit_lines }: Dropped) -> Self {
        let fields = vec![("lines", lines.into()), ("audit_lines", audit_lines.into())];
        Self { message: "dropped lines because the log output was blocked or failed".to_owned(), fields }
    }

    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        self.fields.push((field.name(), value.into()));
    }

    fn add_text(&mut self, field: &Field, text: String) {
        // An event's own text comes first. A second `message` is an ordinary field, such as an error's text.
        if field.name() == "message" && self.message.is_empty() {
            self.message = text;
        } else {
            self.add(field, text);
        }
    }
}

impl Visit for Content {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add_text(field, escaped(format_args!("{value}")));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add_text(field, escaped(format_args!("{value:?}")));
    }
}

/// Formats a value, truncating it to the line length and escaping control and bidirectional formatting
/// characters.
#[must_use]
pub fn escaped(value: fmt::Arguments<'_>) -> String {
    let mut text = Text(String::new());
    // This fails once the text reaches its maximum length.
    text.write_fmt(value).ok();
    text.0
}

/// A string capped at roughly the line length.
struct Text(String);

impl fmt::Write for Text {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        // Most pieces are short and need no escapes.
        if self.0.len() + piece.len() <= LINE_LEN_MAX && piece.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        {
            self.0.push_str(piece);
            return Ok(());
        }
        for character in piece.chars() {
            if self.0.len() >= LINE_LEN_MAX {
                return Err(fmt::Error);
            }
            if is_readable(character) {
                self.0.push(character);
            } else {
                self.0.extend(character.escape_default());
            }
        }
        Ok(())
    }
}

/// Whether a character is safe to print. Control characters, line breaks and bidirectional marks are not.
fn is_readable(character: char) -> bool {
    let is_direction =
        matches!(character, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !character.is_control() && !is_direction
}

/// Truncates a string to a maximum length in bytes.
fn cut(text: &mut String, len_max: usize) {
    if text.len() > len_max {
        let mut end = len_max.saturating_sub(CUT.len());
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
        text.push_str(CUT);
    }
}

impl Line<'_> {
    /// Formats the line.
    pub(super) fn text(&self, style: Style) -> String {
        match style.format {
            Format::Human => self.human(style.is_styled, LINE_LEN_MAX),
            Format::Json => self.json(),
        }
    }

    /// Formats the line without truncating it. Only for content without client input. In text format, the
    /// result may span several lines.
    pub(super) fn whole_text(&self, style: Style) -> String {
        match style.format {
            Format::Human => self.human(style.is_styled, usize::MAX),
            Format::Json => format!("{}\n", self.object(usize::MAX)),
        }
    }

    /// Text: time, level, target, spans, message, fields.
    fn human(&self, is_styled: bool, len_max: usize) -> String {
        let (dim, color, plain) = match self.level {
            _ if !is_styled => ("", "", ""),
            Level::ERROR => (DIM, "\u{1b}[31m", PLAIN),
            Level::WARN => (DIM, "\u{1b}[33m", PLAIN),
            Level::INFO => (DIM, "\u{1b}[32m", PLAIN),
            _ => (DIM, "\u{1b}[34m", PLAIN),
        };
        let level = self.level.as_str();
        let padding = if level.len() < "ERROR".len() { " " } else { "" };

        let mut line = String::with_capacity(LINE_LEN_USUAL);
        line.extend([dim, self.time, plain, " ", color, padding, level, plain, " "]);
        line.extend([dim, self.target, ":", plain, " "]);
        if !self.spans.is_empty() {
            line.extend([self.spans, ": "]);
        }

        line.push_str(&self.content.message);
        for (name, value) in &self.content.fields {
            line.extend([" ", name, "="]);
            match value {
                Value::String(text) if !text.is_empty() && !text.contains([' ', '"', '=']) => {
                    line.push_str(text);
                }
                // Multi-word strings are quoted. Writing to a string can't fail.
                value => write!(line, "{value}").unwrap_or_default(),
            }
        }

        cut(&mut line, len_max - 1);
        line.push('\n');
        line
    }

    /// JSON: one object, whose strings are shortened until the line fits.
    fn json(&self) -> String {
        let mut text_len_max = LINE_LEN_MAX;
        loop {
            let mut line = self.object(text_len_max).to_string();
            line.push('\n');
            if line.len() <= LINE_LEN_MAX || text_len_max < CUT.len() {
                return line;
            }
            // Small steps keep most of an error, whose root cause comes last.
            text_len_max = text_len_max * 7 / 8;
        }
    }

    fn object(&self, text_len_max: usize) -> Value {
        let short = |text: &str| {
            let mut text = text.to_owned();
            cut(&mut text, text_len_max);
            Value::from(text)
        };

        let mut object = Map::new();
        object.insert("time".to_owned(), json!(self.time));
        object.insert("level".to_owned(), json!(self.level.as_str()));
        object.insert("target".to_owned(), short(self.target));
        object.insert("message".to_owned(), short(&self.content.message));
        if !self.spans.is_empty() {
            object.insert("spans".to_owned(), short(self.spans));
        }

        let fields = self.content.fields.iter().map(|(name, value)| {
            let value = value.as_str().map_or_else(|| value.clone(), short);
            ((*name).to_owned(), value)
        });
        let fields: Map<String, Value> = fields.collect();
        if !fields.is_empty() {
            object.insert("fields".to_owned(), fields.into());
        }
        object.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(message: &str, fields: Vec<(&'static str, Value)>) -> Line<'static> {
        let message = escaped(format_args!("{message}"));
        let content = Content { message, fields };
        Line { time: "2026-01-02T03:04:05Z", level: Level::WARN, target: "gate", spans: "", content }
    }

    #[test]
    fn a_line_has_time_level_target_message_and_fields() {
        let line =
            line("turned away", vec![("shed", 5.into()), ("why", "too many".into()), ("from", "a".into())]);
        assert_eq!(
            line.human(false, LINE_LEN_MAX),
            "2026-01-02T03:04:05Z  WARN gate: turned away shed=5 why=\"too many\" from=a\n"
        );
        let object: Value = serde_json::from_str(&line.json()).unwrap();
        assert_eq!(
            object,
            json!({ "time": "2026-01-02T03:04:05Z", "level": "WARN", "target": "gate", "message": "turned away",
                    "fields": { "shed": 5, "why": "too many", "from": "a" } })
        );
    }

    #[test]
    fn input_cannot_end_a_line_colour_it_or_change_its_direction() {
        let hostile = "a\nb\r\u{1b}[31mred\u{9b}\u{202e}drawkcab\u{2028}\0\u{7f}";
        let text = escaped(format_args!("{hostile}"));
        let line = line(hostile, vec![("route", text.into())]);
        for written in [
            line.human(false, LINE_LEN_MAX),
            line.human(true, LINE_LEN_MAX).replace("\u{1b}[", ""),
            line.json(),
        ] {
            let content = written.strip_suffix('\n').unwrap();
            assert!(content.chars().all(is_readable), "{content:?}");
            assert!(content.contains("drawkcab"));
        }
    }

    #[test]
    fn a_json_line_keeps_most_of_a_long_error() {
        let cause = format!("{} the root cause {}", "x".repeat(700), "y".repeat(300));
        let written = line("a handler failed", vec![("cause", cause.into())]).json();
        assert!(written.contains("the root cause"), "{written}");
    }

    #[test]
    fn a_line_has_at_most_a_kilobyte() {
        for piece in ["x", "\0", "\"", "é", "𝄞", "\\"] {
            let long = piece.repeat(100_000);
            let text = escaped(format_args!("{long}"));
            assert!(text.len() < LINE_LEN_MAX + 16, "it is not even kept");
            let fields = vec![("a", text.clone().into()), ("b", text.into()), ("c", 1.into())];
            let line = line(&long, fields);
            for written in [line.human(false, LINE_LEN_MAX), line.human(true, LINE_LEN_MAX), line.json()] {
                assert!(written.len() <= LINE_LEN_MAX, "{} bytes", written.len());
                assert!(written.contains(CUT) && written.ends_with('\n'));
            }
            assert!(serde_json::from_str::<Value>(&line.json()).is_ok());
        }
    }
}
