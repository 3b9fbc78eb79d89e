//! The format of commands, outputs and states: MessagePack, with the names of fields and variants.
//!
//! Unlike JSON, it stores any map key and any float. The names let a later version add or reorder fields.
//!
//! serde skips fields that it doesn't know, so an older version would apply half of a newer one's command,
//! and silently diverge. [`decode`] therefore encodes its result again, and fails if anything is missing from
//! that. `codec/loss.rs` compares the two.

mod loss;
#[cfg(test)]
mod tests;

use std::io::{self, Write};

use rmp_serde::{Deserializer, Serializer};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes a value into `output`. The error is for operators.
pub(crate) fn write(value: &impl Serialize, output: impl Write) -> Result<(), String> {
    // In tagged enums and flattened fields, serde reads only the human-readable form of types like `IpAddr`.
    let mut serializer = Serializer::new(output).with_struct_map().with_human_readable();
    value.serialize(&mut serializer).map_err(|error| dunlin_files::chain(&error))
}

/// Encodes a value, unless that takes more than `len_max` bytes.
pub(crate) fn encode(value: &impl Serialize, len_max: usize) -> Result<Vec<u8>, String> {
    let mut output = Limited { bytes: Vec::with_capacity(64), len_max, is_full: false };
    match write(value, &mut output) {
        Ok(()) => Ok(output.bytes),
        Err(_) if output.is_full => Err(format!("it is over the limit of {len_max} bytes")),
        Err(reason) => Err(reason),
    }
}

/// Decodes a value, and checks that it has kept everything in `bytes`.
pub(crate) fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let mut deserializer = Deserializer::from_read_ref(bytes).with_human_readable();
    let value = T::deserialize(&mut deserializer).map_err(|error| error.to_string())?;

    let mut original = Fingerprint::default();
    original.add(bytes);
    if Fingerprint::of(&value)? != original {
        loss::check(bytes, &encode(&value, usize::MAX)?)?;
    }
    Ok(value)
}

/// Identifies an encoding regardless of its order, which differs between two equal `HashMap`s.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    /// Length of the encoding in bytes.
    pub(crate) len: u64,
    sum: u64,
}

impl Fingerprint {
    pub(crate) fn of(value: &impl Serialize) -> Result<Self, String> {
        let mut fingerprint = Self::default();
        write(value, &mut fingerprint)?;
        Ok(fingerprint)
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.len += bytes.len() as u64;
        for byte in bytes {
            // Scatter each byte, so that different bytes don't add up to the same sum.
            let scattered = (u64::from(*byte) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            self.sum = self.sum.wrapping_add((scattered ^ (scattered >> 29)).wrapping_mul(scattered));
        }
    }
}

impl Write for Fingerprint {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A buffer that stops an encoding once it is too long.
struct Limited {
    bytes: Vec<u8>,
    len_max: usize,
    is_full: bool,
}

impl Write for Limited {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.is_full = bytes.len() > self.len_max - self.bytes.len();
        if self.is_full { Err(io::ErrorKind::FileTooLarge.into()) } else { self.bytes.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
