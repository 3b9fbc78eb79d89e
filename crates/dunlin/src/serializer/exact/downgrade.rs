//! Converts format 2 for nodes at release `b0d6e39` or older, which would read its tags as data.
//!
//! Invariant: the result is a space followed by the text that `serde_json`, and thus such a node, writes for
//! the value. The space distinguishes it from those nodes' own values and from format 2.

#[cfg(feature = "cluster")]
use dunlin_registry::nodes::{NodeRecord, features};
use serde::de::IgnoredAny;

use super::{DEPTH_MAX, MARK};

/// Stands in for a value that format 1 can't represent. All versions treat this invalid JSON as no value.
pub(crate) const UNREADABLE: &str = " ";

/// Whether a node reads format 2.
#[cfg(feature = "cluster")]
pub(crate) fn reads_format_2(node: &NodeRecord) -> bool {
    node.can(features::READS_FORMAT_2)
}

/// Converts format 2 text. Returns `None` if it's malformed, too deep, or has keys that JSON can't represent.
pub(crate) fn downgrade(text: &[u8]) -> Option<String> {
    let rest = std::str::from_utf8(text).ok()?.strip_prefix(MARK)?;
    let mut converter = Converter { rest, out: " ".to_owned() };
    converter.replace(",", "")?;
    converter.value(DEPTH_MAX)?;
    (converter.rest == "]").then_some(converter.out)
}

/// The result of [`downgrade`], or [`UNREADABLE`].
pub(crate) fn downgrade_or_hide(text: &[u8]) -> String {
    downgrade(text).unwrap_or_else(|| UNREADABLE.to_owned())
}

struct Converter<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Converter<'a> {
    fn value(&mut self, levels_left: usize) -> Option<()> {
        let inner = levels_left.checked_sub(1)?;
        // A scalar, or a raw value after its marker space.
        if !self.rest.starts_with(['[', '{']) {
            self.copy()
        } else if self.replace(r#"["$float","#, "null").is_some() {
            self.take()?;
            self.replace("]", "")
        } else if self.replace(r#"["$some","#, "").is_some() {
            self.value(inner)?;
            self.replace("]", "")
        } else if self.replace(r#"["$map""#, "{").is_some() {
            // An empty map has no comma.
            self.replace(",", "");
            self.items("]", "}", |this| {
                this.key()?;
                this.replace(",", ":")?;
                this.value(inner)
            })
        } else if self.replace("{", "{").is_some() {
            self.items("}", "}", |this| {
                this.copy()?;
                this.replace(":", ":")?;
                this.value(inner)
            })
        } else {
            self.replace(r#"["$array","#, "[").or_else(|| self.replace("[", "["))?;
            self.items("]", "]", |this| this.value(inner))
        }
    }

    /// Converts the rest of an array or object.
    fn items(&mut self, end: &str, new_end: &str, item: impl Fn(&mut Self) -> Option<()>) -> Option<()> {
        let mut is_first = true;
        while self.replace(end, new_end).is_none() {
            if !std::mem::take(&mut is_first) {
                self.replace(",", ",")?;
            }
            item(self)?;
        }
        Some(())
    }

    fn key(&mut self) -> Option<()> {
        let key = self.take()?;
        match key.as_bytes().first()? {
            b'[' | b'{' | b'n' => return None,
            b'"' => self.out.push_str(key),
            // A number or a Boolean.
            _ => self.out.extend(["\"", key, "\""]),
        }
        Some(())
    }

    /// Consumes `old` and writes `new`. Returns `None`, changing nothing, if the text doesn't continue with
    /// `old`.
    fn replace(&mut self, old: &str, new: &str) -> Option<()> {
        self.rest = self.rest.trim_ascii_start().strip_prefix(old)?;
        self.out.push_str(new);
        Some(())
    }

    fn copy(&mut self) -> Option<()> {
        let value = self.take()?;
        self.out.push_str(value);
        Some(())
    }

    /// Skips the next value, and returns its text.
    fn take(&mut self) -> Option<&'a str> {
        let mut values = serde_json::Deserializer::from_str(self.rest).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let (value, rest) = self.rest.split_at_checked(values.byte_offset())?;
        self.rest = rest;
        Some(value.trim_ascii_start())
    }
}
