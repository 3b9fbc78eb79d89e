//! Feeds the parts that `js/node/sync/cells.js` has written to the encoder of synchronized state.
//!
//! ```text
//! reply  the texts' offset, a cell for each part, further cells, the texts as a JSON array
//! cell   a tag, and an `f64` or two `u32`:
//!        i `i32`   f `f64`   g an `f64` that clients get as `f32`   l an integer as `f64`
//!        b 0 or 1   n null   u undefined   s a text's index
//!        [ the count, and the offset of the items' cells
//!        { the offset of the count and the keys' cells, and that of the values' cells
//! part   a cell with its whole value, or with one of these tags:
//!        = it is the same as in the last reply   ~ like {, with an edit for `Encoded::edited`
//!        ! the index of an error's text
//! ```

use std::borrow::Cow;

use dunlin_wire::sync::{Encoded, SerializeError};
use serde::Deserialize;
use serde::ser::{Error, Serialize, SerializeMap as _, Serializer};

const MALFORMED: &str = "the Node process sent a malformed part";

type Cell = [u8; 9];

#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

pub(super) struct Cells<'a> {
    bytes: &'a [u8],
    texts: Vec<Text<'a>>,
}

impl<'a> Cells<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Result<Self, SerializeError> {
        let json = word(bytes, 0).and_then(|at| bytes.get(at..)).unwrap_or_default();
        let texts = serde_json::from_slice(json);
        Ok(Self { bytes, texts: texts.map_err(|_| malformed_reply())? })
    }

    /// Returns the value of the part at a position. `previous` is its value from the last reply.
    pub(super) fn encode(
        &self,
        position: usize,
        previous: Option<&Encoded>,
    ) -> Result<Encoded, SerializeError> {
        let cell = self.part(position).ok_or_else(malformed_reply)?;
        match cell[0] {
            b'=' => previous.cloned().ok_or_else(malformed_reply),
            b'~' => previous.ok_or_else(malformed_reply)?.edited(&Walk(self, cell)),
            _ => Encoded::new(&Walk(self, cell), previous),
        }
    }

    /// Whether the part at a position depends on its previous value.
    pub(super) fn is_edit(&self, position: usize) -> bool {
        matches!(self.part(position), Some([b'=' | b'~', ..]))
    }

    fn part(&self, position: usize) -> Option<&Cell> {
        self.bytes.get(4..)?.as_chunks().0.get(position)
    }

    fn list<E: Error>(&self, at: usize, count: usize) -> Result<&[Cell], E> {
        self.bytes.get(at..).and_then(|rest| rest.as_chunks().0.get(..count)).ok_or_else(malformed)
    }

    fn text<E: Error>(&self, cell: &Cell) -> Result<&str, E> {
        self.texts.get(first(cell)).map(|text| &*text.0).ok_or_else(malformed)
    }

    fn object<S: Serializer>(&self, cell: &Cell, serializer: S) -> Result<S::Ok, S::Error> {
        let count = word(self.bytes, first(cell)).ok_or_else(malformed)?;
        let keys = self.list(first(cell) + 4, count)?;
        let values = self.list(second(cell), count)?;

        let mut map = serializer.serialize_map(None)?;
        for (key, value) in keys.iter().zip(values).filter(|(_, value)| value[0] != b'u') {
            // The usual keys and values skip the recursion, which can't be inlined.
            match key[0] {
                b's' => map.serialize_key(self.text(key)?)?,
                _ => map.serialize_key(&Walk(self, key))?,
            }
            match value[0] {
                b'i' => map.serialize_value(&(first(value) as i32))?,
                b'f' => map.serialize_value(&float(value))?,
                b'g' => map.serialize_value(&(float(value) as f32))?,
                _ => map.serialize_value(&Walk(self, value))?,
            }
        }
        map.end()
    }
}

/// The encoder limits the depth and the length, so even cyclic offsets only fail.
struct Walk<'a>(&'a Cells<'a>, &'a Cell);

impl Serialize for Walk<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(cells, cell) = *self;
        match cell[0] {
            b'i' => serializer.serialize_i32(first(cell) as i32),
            b'f' => serializer.serialize_f64(float(cell)),
            b'g' => serializer.serialize_f32(float(cell) as f32),
            b'l' => serializer.serialize_i64(float(cell) as i64),
            b'b' => serializer.serialize_bool(first(cell) == 1),
            b'n' | b'u' => serializer.serialize_unit(),
            b's' => serializer.serialize_str(cells.text(cell)?),
            b'!' => Err(Error::custom(cells.text(cell)?)),
            b'[' => {
                let items = cells.list(second(cell), first(cell))?;
                serializer.collect_seq(items.iter().map(|item| Walk(cells, item)))
            }
            b'{' | b'~' => cells.object(cell, serializer),
            _ => Err(malformed()),
        }
    }
}

fn word(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

const fn first(&[_, bytes @ .., _, _, _, _]: &Cell) -> usize {
    u32::from_le_bytes(bytes) as usize
}

const fn second(&[_, _, _, _, _, bytes @ ..]: &Cell) -> usize {
    u32::from_le_bytes(bytes) as usize
}

const fn float(&[_, bytes @ ..]: &Cell) -> f64 {
    f64::from_le_bytes(bytes)
}

#[cold]
fn malformed_reply() -> SerializeError {
    SerializeError::Custom(MALFORMED.to_owned())
}

#[cold]
fn malformed<E: Error>() -> E {
    E::custom(MALFORMED)
}
