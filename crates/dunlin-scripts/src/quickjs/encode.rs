//! Feeds JavaScript values straight to the encoder of synchronized state. Going through JSON would make a
//! round several times as expensive.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use dunlin_wire::sync::Encoded;
use rquickjs::{Array, Atom, Error, Exception, Function, Object, Value};
use serde::ser::{self, Serialize, SerializeMap as _, SerializeSeq as _, Serializer};

use super::engine::Runner;
use super::precision::Precision;

/// The cache is searched linearly. A game has few kinds of objects, apart from those that it uses as maps.
const SHAPES_MAX: usize = 32;
/// `Number.MAX_SAFE_INTEGER`.
const INTEGER_MAX: f64 = 9_007_199_254_740_991.0;

/// The keys that several objects share.
struct Shape<'js> {
    keys: Vec<Atom<'js>>,
    /// In the encoder's order, so that it needn't sort each object.
    sorted: Vec<(String, Atom<'js>)>,
    /// The key `toJSON`, if the objects have it.
    to_json: Option<Atom<'js>>,
}

pub(crate) struct Encoder<'js> {
    flatten: Function<'js>,
    plain_prototype: Option<Object<'js>>,
    array_prototype: Option<Object<'js>>,
    shapes: RefCell<Vec<Rc<Shape<'js>>>>,
    /// A reused buffer.
    keys: RefCell<Vec<Atom<'js>>>,
    /// The current part's.
    precision: Cell<Option<Precision>>,
    /// The engine's error, which serde can't carry.
    failure: Cell<Option<Error>>,
}

impl<'js> Encoder<'js> {
    pub(crate) fn new(runner: &Runner<'js>) -> rquickjs::Result<Self> {
        Ok(Self {
            flatten: runner.function("flatten")?,
            plain_prototype: Object::new(runner.ctx().clone())?.get_prototype(),
            array_prototype: Array::new(runner.ctx().clone())?.as_object().get_prototype(),
            shapes: RefCell::default(),
            keys: RefCell::default(),
            precision: Cell::default(),
            failure: Cell::default(),
        })
    }

    pub(crate) fn encode(
        &self,
        value: &Value<'js>,
        precision: Option<Precision>,
        previous: Option<&Encoded>,
    ) -> rquickjs::Result<Encoded> {
        self.precision.set(precision);
        Encoded::new(&Walk(self, value), previous).map_err(|error| {
            self.failure.take().unwrap_or_else(|| Exception::throw_message(value.ctx(), &error.to_string()))
        })
    }

    #[inline]
    fn check<T, E: ser::Error>(&self, result: rquickjs::Result<T>) -> Result<T, E> {
        result.map_err(|error| {
            self.failure.set(Some(error));
            E::custom("the script failed")
        })
    }

    fn is_plain(&self, object: &Object<'js>) -> bool {
        // A proxy's trap could throw, which `get_prototype` doesn't expect.
        !object.is_proxy() && object.get_prototype().is_none_or(|found| Some(found) == self.plain_prototype)
    }

    /// A subclass may have a `toJSON`.
    fn is_plain_array(&self, object: &Object<'js>) -> bool {
        !object.is_proxy() && object.get_prototype() == self.array_prototype
    }

    fn shape_of(&self, object: &Object<'js>) -> rquickjs::Result<Rc<Shape<'js>>> {
        let mut keys = self.keys.borrow_mut();
        let mut shapes = self.shapes.borrow_mut();
        keys.clear();
        for key in object.keys() {
            keys.push(key?);
        }

        if let Some(shape) = shapes.iter().rfind(|shape| shape.keys == *keys) {
            return Ok(shape.clone());
        }

        let named = keys.iter().map(|key| Ok((key.to_string_lossy()?, key.clone())));
        let mut sorted = named.collect::<rquickjs::Result<Vec<_>>>()?;
        // Integer keys already come first and in order.
        let integers = sorted.iter().take_while(|(name, _)| name.parse::<u32>().is_ok()).count();
        sorted[integers..].sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let to_json = sorted.iter().find(|(name, _)| name == "toJSON").map(|(_, key)| key.clone());

        let shape = Rc::new(Shape { keys: keys.clone(), sorted, to_json });
        if shapes.len() == SHAPES_MAX {
            shapes.clear();
        }
        shapes.push(shape.clone());
        Ok(shape)
    }

    fn object<S: Serializer>(&self, object: &Object<'js>, serializer: S) -> Result<S::Ok, S::Error> {
        let shape = self.check(self.shape_of(object))?;
        if let Some(key) = &shape.to_json
            && self.check(object.get::<_, Value<'js>>(key.clone()))?.is_function()
        {
            return self.flattened(object.as_value(), serializer);
        }

        let mut map = serializer.serialize_map(None)?;
        for (name, key) in &shape.sorted {
            let value: Value<'js> = self.check(object.get(key.clone()))?;
            if !value.is_undefined() {
                map.serialize_entry(name, &Walk(self, &value))?;
            }
        }
        map.end()
    }

    fn array<S: Serializer>(&self, array: &Array<'js>, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(None)?;
        for index in 0..array.len() {
            list.serialize_element(&Walk(self, &self.check(array.get(index))?))?;
        }
        list.end()
    }

    /// Serializes a collection or the result of `toJSON`, and fails for anything else.
    fn flattened<S: Serializer>(&self, value: &Value<'js>, serializer: S) -> Result<S::Ok, S::Error> {
        let flat: Array<'js> = self.check(self.flatten.call((value.clone(),)))?;
        let Some(keys) = self.check(flat.get::<Option<Array<'js>>>(1))? else {
            return Walk(self, &self.check(flat.get(0))?).serialize(serializer);
        };

        let values: Array<'js> = self.check(flat.get(0))?;
        let mut map = serializer.serialize_map(None)?;
        for index in 0..keys.len() {
            let key = self.check(keys.get(index))?;
            let value = self.check(values.get(index))?;

            // Rounding could merge two keys.
            let precision = self.precision.take();
            map.serialize_key(&Walk(self, &key))?;
            self.precision.set(precision);
            map.serialize_value(&Walk(self, &value))?;
        }
        map.end()
    }
}

/// The encoder limits the depth and the length, so a cyclic value fails.
struct Walk<'a, 'js>(&'a Encoder<'js>, &'a Value<'js>);

impl Serialize for Walk<'_, '_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(encoder, value) = *self;
        if let Some(number) = value.as_number() {
            match encoder.precision.get() {
                Some(precision) if has_fraction(number) => serialize_rounded(number, precision, serializer),
                _ => serialize_number(number, serializer),
            }
        } else if let Some(object) = value.as_object() {
            if encoder.is_plain(object) {
                encoder.object(object, serializer)
            } else if let Some(array) = value.as_array()
                && encoder.is_plain_array(object)
            {
                encoder.array(array, serializer)
            } else {
                encoder.flattened(value, serializer)
            }
        } else if let Some(text) = value.as_string() {
            let text = encoder.check(text.clone().to_cstring())?;
            serializer.serialize_str(&String::from_utf8_lossy(text.as_bytes()))
        } else if let Some(is_true) = value.as_bool() {
            serializer.serialize_bool(is_true)
        } else if value.is_null() || value.is_undefined() {
            serializer.serialize_unit()
        } else {
            encoder.flattened(value, serializer)
        }
    }
}

/// Integers are shorter, and a number must not count as changed when the engine changes its type.
#[inline]
fn serialize_number<S: Serializer>(number: f64, serializer: S) -> Result<S::Ok, S::Error> {
    let integer = number as i64;
    let is_integer = integer as f64 == number && number.abs() <= INTEGER_MAX;
    if is_integer { serializer.serialize_i64(integer) } else { serializer.serialize_f64(number) }
}

fn serialize_rounded<S: Serializer>(
    number: f64,
    precision: Precision,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let near = precision.round(number);
    if has_fraction(near) && precision.fits_float32(near) {
        serializer.serialize_f32(near as f32)
    } else {
        serialize_number(near, serializer)
    }
}

fn has_fraction(number: f64) -> bool {
    number.is_finite() && number.fract() != 0.0
}
