//! Segment file names, which sort lexicographically in segment order.

use dunlin_rafthttp::raftpb::LogIndex;
use std::fmt;

/// Extension of segment files. No other file in the directory has it.
pub(super) const ENDING: &str = ".log";

/// Name of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentName {
    /// The segment's sequence number. Numbers are consecutive, starting at 0.
    pub(super) sequence: u64,
    /// Index of the first entry in the first frame, or of the next entry if that frame contains none.
    pub(super) first_index: LogIndex,
}

impl SegmentName {
    /// Parses a file name. Returns `None` unless it exactly matches the [`Display`](fmt::Display) format.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (sequence, first_index) = text.strip_suffix(ENDING)?.split_once('-')?;
        let number = |text| u64::from_str_radix(text, 16).ok();
        let name = Self { sequence: number(sequence)?, first_index: number(first_index)? };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}{ENDING}", self.sequence, self.first_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_name_is_parsed_only_in_its_canonical_form() {
        let name = SegmentName { sequence: 0xab, first_index: u64::MAX };
        assert_eq!(name.to_string(), "00000000000000ab-ffffffffffffffff.log");
        assert_eq!(SegmentName::parse(&name.to_string()), Some(name));
        for wrong in [
            "ab-ffffffffffffffff.log",
            "00000000000000AB-ffffffffffffffff.log",
            "+0000000000000ab-ffffffffffffffff.log",
            "00000000000000ab-ffffffffffffffff.log.log",
            "00000000000000ab-fffffffffffffffff.log",
            "00000000000000ab.log",
            ".log",
            "",
        ] {
            assert_eq!(SegmentName::parse(wrong), None, "{wrong}");
        }
    }
}
