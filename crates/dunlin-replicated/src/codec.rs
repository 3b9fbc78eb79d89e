//! The format of commands, outputs and states: MessagePack, with the names of fields and variants.
//!
//! Unlike JSON, it stores any map key and any float. The names let a later version add or reorder fields.
//!
//! - `codec/digest.rs` summarizes a value. Equal digests before and after a round trip show that it survives.
//! - `codec/loss.rs` compares two encodings. serde skips fields that it doesn't know, so an older version
//!   would apply half of a newer one's command. [`decode`] therefore encodes its result again, and fails if
//!   anything is missing from that.
//! - `codec/marks.rs` stores the options that MessagePack would lose.
//! - `codec/blocks.rs` handles a `Vec<u8>` as a whole.
//!
//! A `Vec<u8>` is stored as bytes, except inside a flattened struct, or an untagged or internally tagged
//! enum. A state can hold `Some(None)` and `Some(())`, but a command can't. A command that contains a NaN
//! equals nothing, so it needn't decode as an equal value.
//!
//! If a state doesn't load unchanged, its backup fails. `restore_directory` instead logs a warning, and gives
//! the new group the value that loads.

mod blocks;
mod digest;
mod loss;
mod marks;
#[cfg(test)]
mod tests;

use std::io::{self, Write};

use rmp_serde::config::BytesMode;
use rmp_serde::{Deserializer, Serializer};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::digest::{Digest, Shape, of_any_size};
use self::marks::{Adapted, BLOCKS, MARKS};

/// Why a value isn't the same after a round trip.
pub(crate) const CHANGED: &str =
    "it would decode as another value, as an ambiguous `untagged` enum does, or `Some(None)` in a command";

/// Room for the headers that a digest's length leaves out, in bytes. It suffices for most commands.
const HEADERS_LEN: u64 = 16;

/// How a sequence of bytes, such as a `Vec<u8>`, is stored, and whether `Some(None)` is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    /// As an array of integers. Any type and any version reads this.
    #[default]
    Plain = 1,
    /// As bytes. serde can't read those as a sequence inside a tagged enum or a flattened field.
    Binary = 2,
    /// [`Plain`](Self::Plain) with marks.
    MarkedPlain = 3,
    /// [`Binary`](Self::Binary) with marks.
    MarkedBinary = 4,
}

impl Format {
    /// Reads a format's number, which is omitted for the first one.
    pub(crate) fn of_number(number: Option<u32>) -> Result<Self, String> {
        match number {
            None | Some(1) => Ok(Self::Plain),
            Some(2) => Ok(Self::Binary),
            Some(3) => Ok(Self::MarkedPlain),
            Some(4) => Ok(Self::MarkedBinary),
            Some(number) => Err(format!("it has format {number}, from a newer version of dunlin-replicated")),
        }
    }

    pub(crate) fn number(self) -> Option<u32> {
        (self != Self::Plain).then_some(self as u32)
    }

    /// Adds marks if the value with this digest needs them. Older versions read all other values.
    pub(crate) const fn for_value(self, digest: &Digest) -> Self {
        match self {
            Self::Plain if digest.needs_marks() => Self::MarkedPlain,
            Self::Binary if digest.needs_marks() => Self::MarkedBinary,
            format => format,
        }
    }

    pub(crate) const fn is_binary(self) -> bool {
        matches!(self, Self::Binary | Self::MarkedBinary)
    }

    const fn has_marks(self) -> bool {
        matches!(self, Self::MarkedPlain | Self::MarkedBinary)
    }
}

/// Encodes a value into `output`. The error is for operators.
pub(crate) fn write(value: &impl Serialize, format: Format, output: impl Write) -> Result<(), String> {
    let mode = if format.is_binary() { BytesMode::ForceIterables } else { BytesMode::Normal };
    // In tagged enums and flattened fields, serde reads only the human-readable form of types like `IpAddr`.
    let mut serializer = Serializer::new(output).with_struct_map().with_human_readable().with_bytes(mode);

    let written = match format {
        Format::Plain => value.serialize(&mut serializer),
        Format::Binary => Adapted::<_, BLOCKS>(value).serialize(&mut serializer),
        Format::MarkedPlain | Format::MarkedBinary => Adapted::<_, MARKS>(value).serialize(&mut serializer),
    };
    written.map_err(|error| dunlin_files::chain(&error))
}

/// Encodes a value, unless that takes more than `len_max` bytes.
pub(crate) fn encode(value: &impl Serialize, format: Format, len_max: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    encode_into(value, format, len_max, &mut bytes)?;
    Ok(bytes)
}

/// Like [`encode`], but replaces the contents of a buffer.
pub(crate) fn encode_into(
    value: &impl Serialize,
    format: Format,
    len_max: usize,
    bytes: &mut Vec<u8>,
) -> Result<(), String> {
    bytes.clear();
    let mut output = Limited { bytes, len_max, is_full: false };
    match write(value, format, &mut output) {
        Ok(()) => Ok(()),
        Err(_) if output.is_full => Err(format!("it is over the limit of {len_max} bytes")),
        Err(reason) => Err(reason),
    }
}

/// An encoding, and what it decodes as.
pub(crate) struct RoundTrip<T> {
    pub(crate) bytes: Vec<u8>,
    pub(crate) format: Format,
    pub(crate) decoded: T,
}

/// Encodes a value that has this digest, and checks that it decodes unchanged. Its format is a plain one
/// unless `wanted` works and makes a difference.
pub(crate) fn encode_exactly<T: Serialize + DeserializeOwned>(
    value: &T,
    digest: &Digest,
    wanted: Format,
    len_max: usize,
) -> Result<RoundTrip<T>, String> {
    let attempt = |format: Format| {
        let format = format.for_value(digest);
        let mut bytes =
            Vec::with_capacity(usize::try_from(digest.len() + HEADERS_LEN).unwrap_or(0).min(len_max));
        encode_into(value, format, len_max, &mut bytes)?;

        let decoded: T = decode(&bytes, format).map_err(|reason| format!("it would not decode: {reason}"))?;
        if digest.matches(&decoded)? {
            Ok(RoundTrip { bytes, format, decoded })
        } else {
            Err(CHANGED.to_owned())
        }
    };

    if wanted == Format::Binary
        && digest.has_bytes()
        && let Ok(encoded) = attempt(Format::Binary)
    {
        return Ok(encoded);
    }
    attempt(Format::Plain)
}

/// Decodes a value, and checks that it has kept everything in `bytes`.
pub(crate) fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8], format: Format) -> Result<T, String> {
    decode_state(bytes, format, None)
}

/// Like [`decode`]. If the result has the writer's `checksum`, it may also have dropped fields that were
/// empty, so a rollback survives a field that no command has set yet.
pub(crate) fn decode_state<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    format: Format,
    checksum: Option<u64>,
) -> Result<T, String> {
    let value = decode_unchecked(bytes, format)?;
    let is_whole = match checksum {
        Some(checksum) => checksum == Digest::of_state(&value)?.content(),
        None => encodes_as(&value, format, bytes),
    };

    if !is_whole {
        loss::check(bytes, &encode(&value, format, usize::MAX)?)?;
    }
    Ok(value)
}

/// Whether a value's encoding is exactly these bytes. That is the usual case, and needs no buffer.
fn encodes_as(value: &impl Serialize, format: Format, bytes: &[u8]) -> bool {
    let mut expected = Expected(bytes);
    write(value, format, &mut expected).is_ok() && expected.0.is_empty()
}

pub(crate) fn decode_unchecked<T: DeserializeOwned>(bytes: &[u8], format: Format) -> Result<T, String> {
    if format.has_marks() {
        return marks::decode(bytes).map_err(|error| error.to_string());
    }

    let mut deserializer = Deserializer::from_read_ref(bytes).with_human_readable();
    T::deserialize(&mut deserializer).map_err(|error| error.to_string())
}

/// Returns what a value is after a save and a load.
pub(crate) fn reload<T: Serialize + DeserializeOwned>(value: &T) -> Result<T, String> {
    decode_unchecked(&encode(value, Format::MarkedPlain, usize::MAX)?, Format::MarkedPlain)
}

/// The bytes that an encoding must continue with.
struct Expected<'a>(&'a [u8]);

impl Write for Expected<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self.0.strip_prefix(bytes).ok_or(io::ErrorKind::InvalidData)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A buffer that stops an encoding once it is too long.
struct Limited<'a> {
    bytes: &'a mut Vec<u8>,
    len_max: usize,
    is_full: bool,
}

impl Write for Limited<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.is_full = bytes.len() > self.len_max - self.bytes.len();
        if self.is_full { Err(io::ErrorKind::FileTooLarge.into()) } else { self.bytes.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
