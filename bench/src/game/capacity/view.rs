//! A player's copy of its room, decoded from dunlin's or Colyseus' patches.
//!
//! The decoders know the shape of the arena's state, so an ordinary patch allocates nothing. They return
//! `None` for anything else, including a patch that doesn't follow the previous one.

use dunlin_wire::sync::{Head, PushKind};

use crate::dialect::SHORT_TEXT;

/// A player's fields, in the order of Colyseus' schema.
const FIELDS: [&[u8]; 6] = [b"x", b"y", b"dx", b"dy", b"input", b"gaps"];
type Entry = [f64; FIELDS.len()];

// The codes of `docs/protocol/state.md`.
const SET: u64 = 0;
const EDIT: u64 = 1;
const REMOVE: u64 = 2;
const INSERT: u64 = 3;
const SET_F32: u64 = 4;
const SET_F64: u64 = 5;
const ADD: u64 = 6;
const LAST: u64 = 8;
const TYPE_INT: u8 = 3;
const TYPE_F32: u8 = 4;
const TYPE_F64: u8 = 5;
const TYPE_OBJECT: u8 = 8;

// The codes of @colyseus/schema. It numbers its objects: the state, the map, and then the players.
const SCHEMA_SWITCH: u8 = 0xff;
const SCHEMA_ADD: u8 = 0x80;

#[derive(Debug, Default)]
pub(super) struct View {
    entries: Vec<Entry>,
    /// For each position in dunlin's objects, the index in [`FIELDS`].
    order: [usize; FIELDS.len()],
    /// The room's clock in dunlin's last push.
    pub(super) time: u64,
}

impl View {
    /// The number of the last input of the player who steers with this `dx`. It's 0 before the first, and
    /// `None` if the room has received an input out of sequence.
    pub(super) fn last_input(&self, own_dx: f64) -> Option<u32> {
        let own = self.entries.iter().find(|[_, _, dx, ..]| (dx - own_dx).abs() < 0.01);
        let Some([.., input, gaps]) = own else { return Some(0) };
        if *gaps == 0.0 { Some(*input as u32) } else { None }
    }

    pub(super) fn apply_dunlin(&mut self, push: &[u8]) -> Option<()> {
        let (head, parts) = Head::decode(push).ok()?;
        let previous = std::mem::replace(&mut self.time, head.time);
        if matches!(head.kind, PushKind::Patch { distance } if previous + distance.get() != head.time) {
            return None;
        }

        if parts.is_empty() {
            return Some(());
        }

        let mut reader = Reader { rest: parts.strip_prefix(b"\x07players")?, names: Vec::new() };
        match reader.uint()? ^ LAST {
            SET => {
                let entries = (0..reader.object()?).map(|_| reader.keyed_entry(&mut self.order));
                self.entries = entries.collect::<Option<_>>()?;
            }
            EDIT => reader.edit(|reader, index, code| self.change_entry(reader, index, code))?,
            _ => return None,
        }
        reader.rest.is_empty().then_some(())
    }

    fn change_entry(&mut self, reader: &mut Reader<'_>, index: usize, code: u64) -> Option<()> {
        match code {
            SET => *self.entries.get_mut(index)? = reader.entry(&mut self.order)?,
            INSERT if index <= self.entries.len() => {
                self.entries.insert(index, reader.keyed_entry(&mut self.order)?);
            }
            REMOVE if index < self.entries.len() => _ = self.entries.remove(index),
            EDIT => reader.edit(|reader, position, code| {
                let field = &mut self.entries.get_mut(index)?[*self.order.get(position)?];
                *field = match code {
                    SET => reader.number()?,
                    SET_F32 => reader.f32()?,
                    SET_F64 => f64::from_le_bytes(reader.array()?),
                    ADD => *field + reader.int()?,
                    _ => return None,
                };
                Some(())
            })?,
            _ => return None,
        }
        Some(())
    }

    pub(super) fn apply_colyseus(&mut self, patch: &[u8]) -> Option<()> {
        let (mut reader, mut object) = (Reader { rest: patch, names: Vec::new() }, 0);

        while let Some([code]) = reader.array() {
            match (code, object) {
                (SCHEMA_SWITCH, _) => [object] = reader.array()?,
                (SCHEMA_ADD, 0) => _ = reader.bytes(1)?,
                (SCHEMA_ADD, 1) => {
                    let [_index, key_len] = reader.array()?;
                    reader.bytes(usize::from(key_len ^ SHORT_TEXT))?;
                    let [added] = reader.array()?;
                    let len = self.entries.len().max(usize::from(added.checked_sub(1)?));
                    self.entries.resize(len, Entry::default());
                }
                _ => {
                    let entry = self.entries.get_mut(usize::from(object.checked_sub(2)?))?;
                    let field = usize::from(code & !SCHEMA_ADD);
                    *entry.get_mut(field)? =
                        if field < 4 { reader.f32()? } else { u32::from_le_bytes(reader.array()?).into() };
                }
            }
        }

        Some(())
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    /// The names that dunlin's push has spelled out so far.
    names: Vec<&'a [u8]>,
}

impl<'a> Reader<'a> {
    fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..len)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    fn uint(&mut self) -> Option<u64> {
        let len = self.rest.iter().position(|byte| byte & 0x80 == 0)? + 1;
        Some(self.bytes(len)?.iter().rfold(0, |uint, byte| (uint << 7) | u64::from(byte & 0x7f)))
    }

    fn int(&mut self) -> Option<f64> {
        let zigzag = self.uint()?;
        Some(((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()) as f64)
    }

    fn f32(&mut self) -> Option<f64> {
        Some(f32::from_le_bytes(self.array()?).into())
    }

    fn number(&mut self) -> Option<f64> {
        match self.array()? {
            [TYPE_INT] => self.int(),
            [TYPE_F32] => self.f32(),
            [TYPE_F64] => self.array().map(f64::from_le_bytes),
            _ => None,
        }
    }

    /// Reads the start of an object, and returns its number of keys.
    fn object(&mut self) -> Option<usize> {
        self.rest = self.rest.strip_prefix(&[TYPE_OBJECT])?;
        self.uint()?.try_into().ok()
    }

    /// Reads a key. A decimal one is returned as empty.
    fn key(&mut self) -> Option<&'a [u8]> {
        let key = usize::try_from(self.uint()?).ok()?;
        match key % 4 {
            0 => {
                let name = self.bytes(key / 4)?;
                self.names.push(name);
                Some(name)
            }
            1 => self.names.get(key / 4).copied(),
            2 => Some(&[]),
            _ => None,
        }
    }

    fn keyed_entry(&mut self, order: &mut [usize]) -> Option<Entry> {
        self.key()?;
        self.entry(order)
    }

    fn entry(&mut self, order: &mut [usize]) -> Option<Entry> {
        self.object().filter(|len| *len == FIELDS.len())?;
        let mut entry = Entry::default();
        for field in order {
            let name = self.key()?;
            *field = FIELDS.iter().position(|known| *known == name)?;
            entry[*field] = self.number()?;
        }
        Some(entry)
    }

    /// Passes the index and code of each of an edit's operations to `change`, which reads the operand.
    fn edit(&mut self, mut change: impl FnMut(&mut Self, usize, u64) -> Option<()>) -> Option<()> {
        let mut index = 0;
        loop {
            let operation = self.uint()?;
            index += usize::try_from(operation / (2 * LAST)).ok()?;
            change(self, index, operation % LAST)?;
            if operation & LAST != 0 {
                return Some(());
            }
            index += usize::from(operation % LAST != REMOVE);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use dunlin_wire::sync::{Encoded, encode_part};
    use serde_json::{Value, json};

    use super::*;

    fn player(dx: f64, input: u32, gaps: u32) -> Value {
        json!({ "dx": dx, "dy": 0, "gaps": gaps, "input": input, "x": dx * f64::from(input), "y": -1 })
    }

    /// A snapshot and three patches. The last one reports a gap in the inputs.
    fn pushes() -> [Vec<u8>; 4] {
        let states = [
            json!({ "b": player(1.37, 1, 0) }),
            json!({ "7": player(2.37, 9, 0), "b": player(1.37, 2, 0) }),
            json!({ "b": player(1.37, 300, 0) }),
            json!({ "b": player(1.37, 302, 1) }),
        ];
        let (mut base, mut time) = (None, 0);
        states.map(|state| {
            let kind = match base {
                None => PushKind::Snapshot { service: "Arena", key: "0" },
                Some(_) => PushKind::Patch { distance: NonZeroU64::MIN },
            };
            time += 1;
            let (mut push, value) = (Vec::new(), Encoded::new(&state, None).unwrap());
            Head { stream: [0; 4], time, kind }.encode(&mut push);
            encode_part("players", base.as_ref(), &value, &mut push);
            base = Some(value);
            push
        })
    }

    #[test]
    fn a_player_finds_its_inputs_while_others_enter_and_leave() {
        let mut view = View::default();
        let inputs = pushes().map(|push| view.apply_dunlin(&push).map(|()| view.last_input(1.37)).unwrap());
        assert_eq!(inputs, [Some(1), Some(2), Some(300), None]);
    }

    #[test]
    fn a_missing_truncated_or_extended_patch_is_detected() {
        let [snapshot, next, _, later] = pushes();
        for patch in [&later, &next[..next.len() - 1], &[&next[..], &[0]].concat()] {
            let mut view = View::default();
            view.apply_dunlin(&snapshot).unwrap();
            assert_eq!(view.apply_dunlin(patch), None);
        }
    }

    #[test]
    fn a_patch_of_colyseus_changes_only_a_known_player() {
        let (mut view, patch) = (View::default(), b"\xff\x02\x82\0\0\x80\x3f\x83\0\0\0\x40\x84\xff\0\0\0");
        assert_eq!(view.apply_colyseus(patch), None);
        view.apply_colyseus(b"\x80\x01\xff\x01\x80\x00\xa9MhS8IGvFH\x02").unwrap();
        view.apply_colyseus(patch).unwrap();
        assert_eq!((view.last_input(1.0), view.last_input(2.0)), (Some(255), Some(0)));
    }
}
