//! Converts the payload field that `enter`, `join`, `watch` or `to` names into a room's key.

use super::room_key;
use crate::error::Result;

/// A type that can name a room: text, or an integer, whose key is its decimal form.
///
/// The compiler infers `Kind`, which only keeps the two kinds of implementations from overlapping.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a room's key",
    label = "neither text nor an integer",
    note = "name the payload's field that holds the key, as in `enter = table`, or implement `AsRef<str>`"
)]
pub trait KeyField<Kind: ?Sized> {
    /// Returns the room's key.
    ///
    /// # Errors
    ///
    /// 400 if the key is empty or too long.
    fn to_room_key(&self) -> Result<String>;
}

impl<T: AsRef<str> + ?Sized> KeyField<str> for T {
    fn to_room_key(&self) -> Result<String> {
        room_key(self)
    }
}

macro_rules! integer_keys {
    ($($integer:ty),+) => {$(
        impl KeyField<Self> for $integer {
            fn to_room_key(&self) -> Result<String> {
                Ok(self.to_string())
            }
        }
    )+};
}

integer_keys!(i8, i16, i32, i64, isize, u8, u16, u32, u64, usize);
