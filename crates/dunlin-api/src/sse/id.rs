//! The IDs of events, which clients resume from.
//!
//! An ID has every channel's position, in URL order, so any gate can resume the stream. In the *plain* form,
//! commas separate the positions. That is what `since` takes, and what a stream of one channel sends.
//!
//! Every event carries an ID, so a stream of several channels sends the *packed* form: `~`, and then varints
//! in base64url. The first is the newest time. Each channel then has its number, and either twice its time's
//! distance from the newest, or twice its time plus one, whichever is less.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dunlin::ChannelPosition;

/// The ID suffix of a completed stream.
pub(super) const END_SUFFIX: &str = ".end";
/// A position that exists in no channel, so subscribing from it causes a reset.
pub(super) const UNKNOWN: ChannelPosition = ChannelPosition { number: 0, time_us: 1 };
const PACKED_PREFIX: &str = "~";

/// Appends the `id` field.
pub(super) fn write_id(
    positions: impl ExactSizeIterator<Item = ChannelPosition> + Clone,
    suffix: &str,
    out: &mut Vec<u8>,
) {
    // Writing to a vector cannot fail.
    match positions.clone().next() {
        Some(only) if positions.len() == 1 => writeln!(out, "id: {only}{suffix}").ok(),
        _ => writeln!(out, "id: {PACKED_PREFIX}{}{suffix}", pack(positions)).ok(),
    };
}

/// Parses an ID's positions. An ID that doesn't match the URL resets all channels.
pub(super) fn read_id(id: &str, count: usize) -> Vec<ChannelPosition> {
    let positions = match id.strip_prefix(PACKED_PREFIX) {
        Some(packed) => unpack(packed, count),
        None => id.splitn(count + 1, ',').map(parse_position).collect(),
    };
    match positions {
        Some(positions) if positions.len() == count => positions,
        _ => vec![UNKNOWN; count],
    }
}

/// Uses the channel crate's parser, which enforces its limits.
fn parse_position(text: &str) -> Option<ChannelPosition> {
    text.parse::<dunlin_channels::Position>().ok()?;
    text.parse().ok()
}

fn pack(positions: impl ExactSizeIterator<Item = ChannelPosition> + Clone) -> String {
    let newest = positions.clone().map(|position| position.time_us).max().unwrap_or_default();
    let mut bytes = Vec::with_capacity(8 + 12 * positions.len());
    write_varint(newest, &mut bytes);

    for ChannelPosition { number, time_us } in positions {
        // The smaller of the two is at most half of `newest`, so doubling it can't overflow.
        let distance = newest - time_us;
        write_varint(number, &mut bytes);
        write_varint(if distance <= time_us { 2 * distance } else { 2 * time_us + 1 }, &mut bytes);
    }
    URL_SAFE_NO_PAD.encode(bytes)
}

fn unpack(packed: &str, count: usize) -> Option<Vec<ChannelPosition>> {
    let bytes = URL_SAFE_NO_PAD.decode(packed).ok()?;
    let mut rest = bytes.as_slice();
    let newest = read_varint(&mut rest)?;

    let mut positions = Vec::with_capacity(count);
    for _ in 0..count {
        let number = read_varint(&mut rest)?;
        let time = read_varint(&mut rest)?;
        let time_us = if time.is_multiple_of(2) { newest.checked_sub(time / 2)? } else { time / 2 };
        positions.push(parse_position(&ChannelPosition { number, time_us }.to_string())?);
    }
    rest.is_empty().then_some(positions)
}

/// Appends seven bits per byte, lowest first. The high bit says that more follow.
fn write_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(number: u64, time_us: u64) -> ChannelPosition {
        ChannelPosition { number, time_us }
    }

    fn id_of(positions: &[ChannelPosition]) -> String {
        let mut field = Vec::new();
        write_id(positions.iter().copied(), "", &mut field);
        String::from_utf8(field).unwrap().strip_prefix("id: ").unwrap().trim_end().to_owned()
    }

    #[test]
    fn a_stored_event_id_has_the_position_of_each_channel() {
        let positions = [at(5, 1_798_581_800_308_297), at(3, 1_798_581_800_394_797)];
        // Sent by a node built from 2d1f146.
        assert_eq!(read_id("5-1798581800308297,3-1798581800394797", 2), positions);
        assert_eq!(read_id("~rcC_qs_5mAMFyMcKAwA", 2), positions);
        assert_eq!(read_id("~rcC_qs_5mAMFyMcKAAMDAA", 3), [positions[0], UNKNOWN, positions[1]]);
    }

    #[test]
    fn any_positions_survive_in_an_id_that_fits_no_other_count() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2_000 {
            let count = random.usize(1..=16);
            let mut number = || (random.u64(..1 << 52) >> random.u32(..52)) + 1;
            let positions: Vec<_> = (0..count).map(|_| at(number(), number())).collect();

            let id = id_of(&positions);
            assert_eq!(read_id(&id, count), positions);
            assert_eq!(read_id(&id, count + 1), vec![UNKNOWN; count + 1]);
            assert_eq!(read_id(&id, count - 1), vec![UNKNOWN; count - 1]);
        }
    }

    #[test]
    fn ten_channels_that_were_active_within_an_hour_take_half_the_plain_length() {
        let positions: Vec<_> =
            (0..10).map(|step| at(5_000, 1_798_581_800_308_297 - step * 400_000_000)).collect();
        let plain_len: usize = positions.iter().map(|position| position.to_string().len() + 1).sum();
        assert!(id_of(&positions).len() <= plain_len / 2, "{}", id_of(&positions));
    }
}
