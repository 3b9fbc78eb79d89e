//! The body of an item: a JSON object of 100 bytes with a stamp in a string.
//!
//! The load finds stamps without parsing the JSON around them, because it shares the cores with the server.

use std::time::Duration;

/// The first character of a stamp, which nothing else in a message contains.
const MARK: char = '#';
/// Hexadecimal digits of each number in a stamp.
const DIGITS: usize = 8;
/// The text after the numbers.
const TEXT: &str = " The quick brown fox jumps over the lazy dog, again";

/// What identifies an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(super) channel: u64,
    /// Number of the item in its channel.
    pub(super) number: u64,
    /// Time of the publish, since the start of the load.
    pub(super) sent: Duration,
}

/// The body with this stamp.
pub(crate) fn body(channel: usize, number: u64, sent: Duration) -> String {
    let sent_us = sent.as_micros();
    format!(
        r#"{{"from":"ann","text":"{MARK}{channel:0DIGITS$x}{number:0DIGITS$x}{sent_us:0DIGITS$x}{TEXT}"}}"#
    )
}

/// The stamps of all items in a message; `None` for one that is damaged.
pub(crate) fn stamps(message: &[u8]) -> impl Iterator<Item = Option<Stamp>> {
    str::from_utf8(message).unwrap_or_default().split(MARK).skip(1).map(|rest| {
        let field = |index| u64::from_str_radix(rest.get(index * DIGITS..(index + 1) * DIGITS)?, 16).ok();
        let stamp = Stamp { channel: field(0)?, number: field(1)?, sent: Duration::from_micros(field(2)?) };
        rest.get(3 * DIGITS..)?.starts_with(TEXT).then_some(stamp)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_item_of_a_message_is_found_and_a_damaged_one_is_noticed() {
        let sent = Duration::from_secs(3);
        let (whole, damaged) = (body(7, 300, sent), body(7, 301, sent).replace("fox", "cat"));
        let found: Vec<_> = stamps(format!("[{whole},{damaged}]").as_bytes()).collect();
        assert_eq!(found, [Some(Stamp { channel: 7, number: 300, sent }), None]);
        assert_eq!(whole.len(), 100);
    }
}
