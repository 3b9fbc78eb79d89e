//! Reads the error body of a server that uses protobuf:
//! `Error { string code = 1; string msg = 2; map<string, string> metadata = 3; }`. This one message doesn't
//! justify a dependency on `prost`.

use serde_json::{Map, Value};

const LENGTH_DELIMITED: u8 = 2;
/// Four bytes encode 28 bits, which is more than a packet's length.
const VARINT_LEN_MAX: usize = 4;

/// Returns the message's fields by name, or `None` if `body` is anything else.
pub(super) fn read_error(mut body: &[u8]) -> Option<Map<String, Value>> {
    let mut fields = Map::new();
    fields.insert("code".to_owned(), take_text(1, &mut body)?.into());
    fields.insert("msg".to_owned(), take_text(2, &mut body).unwrap_or_default().into());

    let mut metadata = Map::new();
    while !body.is_empty() {
        let mut entry = take_field(3, &mut body)?;
        let name = take_text(1, &mut entry).unwrap_or_default();
        let value = take_text(2, &mut entry).unwrap_or_default();
        metadata.insert(name, value.into());
    }
    if !metadata.is_empty() {
        fields.insert("metadata".to_owned(), metadata.into());
    }
    Some(fields)
}

fn take_text(number: u8, input: &mut &[u8]) -> Option<String> {
    take_field(number, input).map(|text| String::from_utf8_lossy(text).into_owned())
}

/// Consumes the next field if it has this number and is complete.
fn take_field<'a>(number: u8, input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let rest = input.strip_prefix(&[number << 3 | LENGTH_DELIMITED])?;
    let last = rest.iter().take(VARINT_LEN_MAX).position(|byte| byte & 0x80 == 0)?;
    let (varint, rest) = rest.split_at_checked(last + 1)?;
    let len = varint.iter().rev().fold(0, |len, byte| len << 7 | usize::from(byte & 0x7f));

    let (value, rest) = rest.split_at_checked(len)?;
    *input = rest;
    Some(value)
}
