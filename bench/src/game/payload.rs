//! The payload of every message: an object with five fields, which has 100 bytes as JSON. Its last field is a text with a stamp.
//!
//! The load compares bytes and parses only the stamp, because it shares the cores with the server.

use std::fmt;

/// The object as JSON, before and after its text.
const JSON: Encoding =
    Encoding { head: br#"{"name":"ann","x":12.5,"y":-3.25,"score":1200,"text":""#, tail: br#""}"# };

/// The object in MessagePack, as Colyseus encodes it.
const MESSAGE_PACK: Encoding = Encoding {
    head: b"\xde\0\x05\xa4name\xa3ann\xa1x\xcb\x40\x29\0\0\0\0\0\0\xa1y\xcb\xc0\x0a\0\0\0\0\0\0\xa5score\xcd\x04\xb0\xa4text\xd9\x2c",
    tail: b"",
};

/// The first character of the text.
const MARK: u8 = b'#';
/// Hexadecimal digits of each number of a stamp.
const DIGITS: usize = 8;
/// The end of the text.
const WORDS: &str = " a quick brown duck";

/// The numbers that identify a message. Its `Display` is the text of the object.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    /// The client, room or group.
    pub(super) source: usize,
    /// Number of the message of that source, from 1 on.
    pub(super) number: u64,
    /// In a tick, the number of inputs that the room has received.
    pub(super) inputs: u64,
}

impl Stamp {
    pub(super) fn new(source: usize, number: u64) -> Self {
        Self { source, number, inputs: 0 }
    }

    /// The object with this stamp as JSON.
    pub(super) fn json(self) -> String {
        String::from_utf8_lossy(&JSON.encode(self)).into_owned()
    }

    /// The same in MessagePack.
    pub(super) fn message_pack(self) -> Vec<u8> {
        MESSAGE_PACK.encode(self)
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source, number, inputs } = self;
        write!(f, "{}{source:0DIGITS$x}{number:0DIGITS$x}{inputs:0DIGITS$x}{WORDS}", char::from(MARK))
    }
}

#[derive(Debug, Clone, Copy)]
struct Encoding {
    head: &'static [u8],
    tail: &'static [u8],
}

impl Encoding {
    fn encode(self, stamp: Stamp) -> Vec<u8> {
        [self.head, stamp.to_string().as_bytes(), self.tail].concat()
    }

    /// The stamp of the object whose text begins between these bytes, if the whole object is intact.
    fn decode(self, before: &[u8], after: &[u8]) -> Option<Stamp> {
        let (digits, rest) = after.split_at_checked(3 * DIGITS)?;
        let digits = str::from_utf8(digits).ok()?;
        let field = |index| u64::from_str_radix(digits.get(index * DIGITS..(index + 1) * DIGITS)?, 16).ok();
        let is_intact =
            before.ends_with(self.head) && rest.strip_prefix(WORDS.as_bytes())?.starts_with(self.tail);
        let stamp = Stamp { source: field(0)?.try_into().ok()?, number: field(1)?, inputs: field(2)? };
        is_intact.then_some(stamp)
    }
}

/// The stamps of the objects in a message, of which Centrifugo may send several. A damaged object is `None`, as is a message without any.
pub(super) fn stamps(message: &[u8]) -> impl Iterator<Item = Option<Stamp>> {
    let mut parts = message.split(|byte| *byte == MARK);
    let mut before = parts.next().unwrap_or_default();
    let mut found = parts.map(move |after| {
        let before = std::mem::replace(&mut before, after);
        JSON.decode(before, after).or_else(|| MESSAGE_PACK.decode(before, after))
    });
    std::iter::once(found.next().flatten()).chain(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_object_of_a_message_is_found_and_a_changed_field_is_noticed() {
        let stamp = Stamp { source: 7, number: 300, inputs: 5 };
        let whole = stamp.json();
        let message = format!("[{whole},{},{whole}]", whole.replace("12.5", "12"));
        assert_eq!(stamps(message.as_bytes()).collect::<Vec<_>>(), [Some(stamp), None, Some(stamp)]);
        assert_eq!(stamps(br#"{"code":500}"#).collect::<Vec<_>>(), [None]);
        assert_eq!(whole.len(), 100);
    }
}
