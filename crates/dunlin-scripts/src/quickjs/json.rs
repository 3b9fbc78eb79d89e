//! Writes ordinary states and payloads as JSON, which is much faster than doing it in the interpreter.
//!
//! Invariant: the text is that of `js/state.js` or `js/payloads.js`. For a value that is unusual or wrong,
//! this gives up, and those convert it or explain the mistake.

use std::io::Write as _;

use foldhash::HashMap;
use rquickjs::atom::PredefinedAtom;
use rquickjs::convert::Coerced;
use rquickjs::{Array, Atom, Ctx, Function, Object, Value};

/// Within the limits of both files.
const DEPTH_MAX: usize = 200;
/// The text is outside the runtime's heap, and no interruption stops its writing. Near its memory limit, a
/// room must also prove that it has space for the copies that a load makes.
const LEN_MAX: usize = 4 << 20;
/// Beyond this, the keys are probably IDs, which don't repeat.
const LABELS_MAX: usize = 256;

enum Stop {
    Unusual,
    /// A getter has thrown, or the memory is full.
    Failed(rquickjs::Error),
}

impl From<rquickjs::Error> for Stop {
    fn from(error: rquickjs::Error) -> Self {
        Self::Failed(error)
    }
}

struct Writer<'js> {
    text: Vec<u8>,
    /// `None` for a payload.
    state: Option<State<'js>>,
    plain_prototype: Option<Object<'js>>,
    array_prototype: Option<Object<'js>>,
    /// The text before a field's value.
    labels: HashMap<Atom<'js>, Vec<u8>>,
}

struct State<'js> {
    /// `unfold` of `js/state.js`.
    unfold: Function<'js>,
    ids: HashMap<Object<'js>, usize>,
}

pub(super) fn write_payload<'js>(ctx: Ctx<'js>, value: Value<'js>) -> rquickjs::Result<Option<String>> {
    write(ctx, value, None)
}

pub(super) fn write_state<'js>(
    ctx: Ctx<'js>,
    value: Value<'js>,
    unfold: Function<'js>,
) -> rquickjs::Result<Option<String>> {
    write(ctx, value, Some(State { unfold, ids: HashMap::default() }))
}

fn write<'js>(
    ctx: Ctx<'js>,
    value: Value<'js>,
    state: Option<State<'js>>,
) -> rquickjs::Result<Option<String>> {
    let mut writer = Writer {
        text: Vec::new(),
        state,
        plain_prototype: Object::new(ctx.clone())?.get_prototype(),
        array_prototype: Array::new(ctx)?.as_object().get_prototype(),
        labels: HashMap::default(),
    };
    match writer.value(value, 0) {
        Ok(()) => Ok(String::from_utf8(writer.text).ok()),
        Err(Stop::Unusual) => Ok(None),
        Err(Stop::Failed(error)) => Err(error),
    }
}

impl<'js> Writer<'js> {
    fn value(&mut self, value: Value<'js>, depth: usize) -> Result<(), Stop> {
        if self.text.len() > LEN_MAX {
            return Err(Stop::Unusual);
        }

        if let Some(integer) = value.as_int() {
            serde_json::to_writer(&mut self.text, &integer).map_err(|_| Stop::Unusual)
        } else if let Some(number) = value.as_float() {
            self.float(number, value)
        } else if let Some(string) = value.as_string() {
            quote(&mut self.text, string.clone())
        } else if let Some(object) = value.as_object() {
            self.object(object, depth)
        } else if let Some(is_true) = value.as_bool() {
            self.push(if is_true { "true" } else { "false" });
            Ok(())
        } else if value.is_null() {
            self.push("null");
            Ok(())
        } else {
            self.unfolded(value, depth)
        }
    }

    fn float(&mut self, number: f64, value: Value<'js>) -> Result<(), Stop> {
        if !number.is_finite() || (number == 0.0 && number.is_sign_negative()) {
            return self.unfolded(value, 0);
        }

        // Rust has other rules for exponents, and for a tie in the last digit.
        let Coerced(text) = value.get::<Coerced<String>>()?;
        self.push(&text);
        Ok(())
    }

    fn object(&mut self, object: &Object<'js>, depth: usize) -> Result<(), Stop> {
        // A proxy's trap could throw, which `get_prototype` doesn't expect.
        if depth > DEPTH_MAX || object.is_proxy() {
            return Err(Stop::Unusual);
        }
        if let Some(State { ids, .. }) = &mut self.state {
            let count = ids.len();
            let id = *ids.entry(object.clone()).or_insert(count);
            if id < count {
                return write!(self.text, r#"{{"$":"Ref","v":{id}}}"#).map_err(|_| Stop::Unusual);
            }
        }

        let prototype = object.get_prototype();
        let is_array = object.is_array();
        let expected = if is_array { &self.array_prototype } else { &self.plain_prototype };
        if prototype != *expected {
            return self.unfolded(object.as_value().clone(), depth);
        }
        if object.get::<_, Value<'js>>(PredefinedAtom::ToJSON)?.is_function() {
            return Err(Stop::Unusual);
        }

        self.push(if is_array { "[" } else { "{" });
        if is_array {
            self.items(object, depth)?;
        } else {
            self.fields(object, depth)?;
        }
        self.push(if is_array { "]" } else { "}" });
        Ok(())
    }

    fn items(&mut self, array: &Object<'js>, depth: usize) -> Result<(), Stop> {
        for index in 0..array.get::<_, u32>(PredefinedAtom::Length)? {
            if index > 0 {
                self.push(",");
            }
            self.value(array.get(index)?, depth + 1)?;
        }
        Ok(())
    }

    fn fields(&mut self, object: &Object<'js>, depth: usize) -> Result<(), Stop> {
        let start = self.text.len();
        for key in object.keys::<Atom<'js>>() {
            let key = key?;
            let value: Value<'js> = object.get(key.clone())?;
            if value.is_undefined() && self.state.is_none() {
                continue;
            }

            if self.text.len() > start {
                self.push(",");
            }
            self.label(key)?;
            self.value(value, depth + 1)?;
        }
        Ok(())
    }

    fn label(&mut self, key: Atom<'js>) -> Result<(), Stop> {
        if let Some(label) = self.labels.get(&key) {
            self.text.extend_from_slice(label);
            return Ok(());
        }

        let start = self.text.len();
        quote(&mut self.text, key.to_js_string()?)?;
        self.push(":");
        let label = &self.text[start..];

        // The reader would take the object for a tagged value.
        let tag = if self.state.is_some() { r#""$":"# } else { r#""$bytes":"# };
        if label == tag.as_bytes() {
            return Err(Stop::Unusual);
        }
        if self.labels.len() < LABELS_MAX {
            self.labels.insert(key, label.to_vec());
        }
        Ok(())
    }

    /// Writes a value that JSON lacks, such as a `Map` in a state.
    fn unfolded(&mut self, value: Value<'js>, depth: usize) -> Result<(), Stop> {
        let Some(State { unfold, .. }) = &self.state else { return Err(Stop::Unusual) };
        let form = unfold.call::<_, Option<Array<'js>>>((value,))?.ok_or(Stop::Unusual)?;

        self.push(&form.get::<String>(0)?);
        self.items(&form.get::<Object<'js>>(1)?, depth)?;
        self.push(&form.get::<String>(2)?);
        Ok(())
    }

    fn push(&mut self, text: &str) {
        self.text.extend_from_slice(text.as_bytes());
    }
}

fn quote(text: &mut Vec<u8>, string: rquickjs::String<'_>) -> Result<(), Stop> {
    let bytes = string.to_cstring()?;
    // Half of a surrogate pair is invalid UTF-8.
    let string = str::from_utf8(bytes.as_bytes()).map_err(|_| Stop::Unusual)?;
    if string.len() > LEN_MAX {
        return Err(Stop::Unusual);
    }
    serde_json::to_writer(text, string).map_err(|_| Stop::Unusual)
}

#[cfg(test)]
mod tests;
