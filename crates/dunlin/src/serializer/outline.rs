//! [`outline`]: a hash that shows whether something was added to a value, at a cost that doesn't grow with
//! the value. It covers all of a small value, and otherwise each further collection's length and first items.

use std::fmt::{self, Display};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde::ser::{self, Serialize, Serializer};

/// The items of all collections that count as a whole.
const WHOLE_ITEMS_MAX: usize = 4_096;
/// The items that count in any other collection, by the number of such collections around it.
const ITEMS_MAX: [usize; 3] = [32, 4, 1];
/// How deeply values may be nested and still count.
const DEPTH_MAX: usize = 16;
/// The bytes that count in a string.
const TEXT_LEN_MAX: usize = 256;

pub(crate) fn outline<T: Serialize + ?Sized>(value: &T) -> u64 {
    let mut outline = Outline::default();
    outline.add_value(value);
    outline.hasher.finish()
}

#[derive(Default)]
struct Outline {
    hasher: DefaultHasher,
    depth: usize,
    /// The collections around the current value that count only in part.
    collections: usize,
    /// The items so far in collections that count as a whole.
    whole_items: usize,
}

/// The items of a collection, or the fields of a struct or tuple.
struct Items<'a> {
    outline: &'a mut Outline,
    is_partial: bool,
    /// How many more of them count.
    remaining: usize,
}

/// A value's own failure to serialize, which only ends the outline of that value.
#[derive(Debug)]
struct Unserializable;

type Result<T = ()> = std::result::Result<T, Unserializable>;

impl Outline {
    fn add_value<T: Serialize + ?Sized>(&mut self, value: &T) {
        if self.depth < DEPTH_MAX {
            self.depth += 1;
            value.serialize(&mut *self).is_ok().hash(&mut self.hasher);
            self.depth -= 1;
        }
    }

    fn fields(&mut self, variant: u32) -> Items<'_> {
        variant.hash(&mut self.hasher);
        Items { outline: self, is_partial: false, remaining: usize::MAX }
    }

    /// `values_per_item` is 2 in a map.
    fn items(&mut self, len: Option<usize>, values_per_item: usize) -> Items<'_> {
        len.hash(&mut self.hasher);
        if let Some(len) = len
            && len <= WHOLE_ITEMS_MAX - self.whole_items
        {
            self.whole_items += len;
            return Items { outline: self, is_partial: false, remaining: len * values_per_item };
        }

        let remaining = ITEMS_MAX.get(self.collections).map_or(0, |count| count * values_per_item);
        Items { outline: self, is_partial: true, remaining }
    }
}

impl Items<'_> {
    fn add_item<T: Serialize + ?Sized>(&mut self, value: &T) {
        let Some(remaining) = self.remaining.checked_sub(1) else { return };
        self.remaining = remaining;

        let nesting = usize::from(self.is_partial);
        self.outline.collections += nesting;
        self.outline.add_value(value);
        self.outline.collections -= nesting;
    }
}

macro_rules! hash_scalars {
    ($($method:ident: $type:ty),*) => {
        $(fn $method(self, value: $type) -> Result {
            value.hash(&mut self.hasher);
            Ok(())
        })*
    };
}

impl<'a> Serializer for &'a mut Outline {
    type Ok = ();
    type Error = Unserializable;
    type SerializeSeq = Items<'a>;
    type SerializeTuple = Items<'a>;
    type SerializeTupleStruct = Items<'a>;
    type SerializeTupleVariant = Items<'a>;
    type SerializeMap = Items<'a>;
    type SerializeStruct = Items<'a>;
    type SerializeStructVariant = Items<'a>;

    hash_scalars!(serialize_bool: bool, serialize_char: char);
    hash_scalars!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    hash_scalars!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);
    hash_scalars!(serialize_i128: i128, serialize_u128: u128);

    fn serialize_f32(self, value: f32) -> Result {
        self.serialize_u32(value.to_bits())
    }

    fn serialize_f64(self, value: f64) -> Result {
        self.serialize_u64(value.to_bits())
    }

    fn serialize_str(self, value: &str) -> Result {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result {
        (value.len(), value.get(..TEXT_LEN_MAX).unwrap_or(value)).hash(&mut self.hasher);
        Ok(())
    }

    fn serialize_none(self) -> Result {
        self.serialize_bool(false)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        self.fields(1).add_item(value);
        Ok(())
    }

    fn serialize_unit(self) -> Result {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, variant: u32, _: &'static str) -> Result {
        self.serialize_u32(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result {
        self.add_value(value);
        Ok(())
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        value: &T,
    ) -> Result {
        self.fields(variant).add_item(value);
        Ok(())
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Items<'a>> {
        Ok(self.items(len, 1))
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Items<'a>> {
        Ok(self.items(len, 2))
    }

    fn serialize_tuple(self, _: usize) -> Result<Items<'a>> {
        Ok(self.fields(0))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Items<'a>> {
        Ok(self.fields(0))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Items<'a>> {
        Ok(self.fields(0))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Items<'a>> {
        Ok(self.fields(variant))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Items<'a>> {
        Ok(self.fields(variant))
    }

    // The standard collections use these two methods, which stop iterating early.

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result {
        let items = items.into_iter();
        let mut counted = self.items(items.size_hint().1, 1);
        for item in items.take(counted.remaining) {
            counted.add_item(&item);
        }
        Ok(())
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, entries: I) -> Result {
        self.collect_seq(entries)
    }
}

macro_rules! impl_items {
    ($name:ident: $($method:ident($($key:ty)?)),+) => {
        impl ser::$name for Items<'_> {
            type Ok = ();
            type Error = Unserializable;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Result {
                self.add_item(value);
                Ok(())
            })+

            fn end(self) -> Result {
                Ok(())
            }
        }
    };
}

impl_items!(SerializeSeq: serialize_element());
impl_items!(SerializeTuple: serialize_element());
impl_items!(SerializeTupleStruct: serialize_field());
impl_items!(SerializeTupleVariant: serialize_field());
impl_items!(SerializeMap: serialize_key(), serialize_value());
impl_items!(SerializeStruct: serialize_field(&'static str));
impl_items!(SerializeStructVariant: serialize_field(&'static str));

impl Display for Unserializable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the value cannot be serialized")
    }
}

impl std::error::Error for Unserializable {}

impl ser::Error for Unserializable {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Clone, Default, serde::Serialize)]
    struct World {
        tiles: Vec<u8>,
        players: BTreeMap<u32, String>,
        seats: [Option<u32>; 2],
        teams: Vec<Vec<u32>>,
        guests: u32,
    }

    #[test]
    fn an_addition_changes_the_outline_wherever_it_is() {
        let world = World {
            tiles: vec![0; 10_000],
            players: (0..1_000).map(|id| (id, String::new())).collect(),
            teams: vec![vec![0; 100]; 2],
            ..World::default()
        };
        let changes: [fn(&mut World); 6] = [
            |world| world.teams[1][99] = 7,
            |world| world.players.get_mut(&999).unwrap().push('a'),
            |world| drop(world.players.insert(5_000, "ann".to_owned())),
            |world| world.seats[1] = Some(7),
            |world| world.teams[1].push(7),
            |world| world.guests += 1,
        ];

        assert_eq!(outline(&world), outline(&world.clone()));
        for (index, change) in changes.into_iter().enumerate() {
            let mut changed = world.clone();
            change(&mut changed);
            assert_ne!(outline(&changed), outline(&world), "change {index}");
        }
    }

    #[test]
    fn the_rest_of_a_long_collection_is_not_read() {
        struct Endless;

        impl Serialize for Endless {
            fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
                serializer.collect_seq((0..).inspect(|index| assert!(*index < 100)).map(|_| Self))
            }
        }

        assert_eq!(outline(&Endless), outline(&Endless));
    }
}
