//! Models the values that a schema permits as programming language types. There are no intersections:
//! `read.rs` merges them.

mod read;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

pub(crate) use self::read::Reader;
pub(crate) use self::rules::Rule;

/// Marks the schema of a field that the `discriminator` of a union names.
pub(crate) const TAG_KEYWORD: &str = "x-dunlin-tag";

/// A set of JSON values.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Shape {
    Any,
    Null,
    Bool,
    Number(Number),
    Text(Text),
    /// One value that is not `null`.
    Constant(Value),
    List(Box<Self>, Bounds),
    Tuple(Tuple),
    Object(Object),
    /// Any of these alternatives, none of which is itself a union. An empty union matches nothing.
    Union(Vec<Variant>),
    /// A reference into [`Defs`], which defines every name in use.
    Named(String),
    /// A shape with extra keywords. Only an exact [`Reader`] returns this, so generators never see it.
    Ruled(Box<Self>, BTreeSet<Rule>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Tuple {
    pub(crate) items: Vec<Shape>,
    /// The type of any further items.
    pub(crate) rest: Option<Box<Shape>>,
    pub(crate) len: Bounds,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Number {
    pub(crate) is_integer: bool,
    /// As schemars writes it: `uint8` to `uint128`, `int8` to `int128`, `uint` and `int` for `usize` and
    /// `isize`, `float`, `double`.
    pub(crate) format: Option<String>,
    /// Includes the limits of the format.
    pub(crate) range: Bounds,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Text {
    pub(crate) len: Bounds,
    /// Its `format` and its `pattern`.
    pub(crate) rules: BTreeSet<String>,
}

/// Inclusive bounds. Infinity means unbounded.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Bounds {
    pub(crate) min: f64,
    pub(crate) max: f64,
}

/// A struct, a map (no fields, but `others`), or a struct with a flattened map.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Object {
    pub(crate) fields: BTreeMap<String, Field>,
    /// The values of all other keys, if the schema describes them.
    pub(crate) others: Option<Box<Shape>>,
    /// The allowed names of those keys, if the schema restricts them. Only an exact [`Reader`] sets this.
    pub(crate) keys: Option<Box<Shape>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Field {
    pub(crate) shape: Shape,
    pub(crate) is_required: bool,
    /// Whether the field is a union's tag. The union requires it even if the object does not.
    pub(crate) is_tag: bool,
    /// The value of an absent field, unless that is `null`.
    pub(crate) default: Option<Value>,
    pub(crate) docs: String,
}

/// An alternative of a union, or a named type.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Variant {
    pub(crate) shape: Shape,
    pub(crate) docs: String,
}

/// A document's named types. Any recursion passes through a list or an object.
pub(crate) type Defs = BTreeMap<String, Variant>;

impl Bounds {
    pub(crate) fn contains(self, other: Self) -> bool {
        self.min <= other.min && other.max <= self.max
    }

    const fn intersection(self, other: Self) -> Self {
        Self { min: self.min.max(other.min), max: self.max.min(other.max) }
    }
}

impl Text {
    /// A string of any length.
    pub(crate) fn any(rules: impl IntoIterator<Item = String>) -> Self {
        Self { len: Bounds { min: 0.0, max: f64::INFINITY }, rules: rules.into_iter().collect() }
    }
}

impl Tuple {
    /// The number of items that a value must have; the others may be absent.
    pub(crate) fn required_count(&self) -> usize {
        (0..=u32::MAX).zip(&self.items).take_while(|(index, _)| f64::from(*index) < self.len.min).count()
    }
}

impl Shape {
    /// The shapes directly inside this one.
    pub(crate) fn children(&self) -> Vec<&Self> {
        match self {
            Self::List(inner, _) | Self::Ruled(inner, _) => vec![inner],
            Self::Tuple(Tuple { items, rest, .. }) => items.iter().chain(rest.as_deref()).collect(),
            Self::Object(Object { fields, others, .. }) => {
                fields.values().map(|field| &field.shape).chain(others.as_deref()).collect()
            }
            Self::Union(variants) => variants.iter().map(|variant| &variant.shape).collect(),
            _ => Vec::new(),
        }
    }

    /// The alternatives of this shape, with names and unions resolved.
    pub(crate) fn alternatives<'a>(&'a self, defs: &'a Defs) -> Vec<&'a Self> {
        match self {
            Self::Named(name) => defs.get(name).map(|def| def.shape.alternatives(defs)).unwrap_or_default(),
            Self::Union(variants) => {
                variants.iter().flat_map(|variant| variant.shape.alternatives(defs)).collect()
            }
            Self::Ruled(inner, _) => inner.alternatives(defs),
            _ => vec![self],
        }
    }

    /// The rules that apply to one of the [`alternatives`](Self::alternatives); `None` for another shape.
    pub(crate) fn rules<'a>(&'a self, alternative: &Self, defs: &'a Defs) -> Option<BTreeSet<&'a Rule>> {
        match self {
            Self::Named(name) => defs.get(name)?.shape.rules(alternative, defs),
            Self::Union(variants) => variants.iter().find_map(|one| one.shape.rules(alternative, defs)),
            Self::Ruled(inner, own) => Some(inner.rules(alternative, defs)?.into_iter().chain(own).collect()),
            _ if std::ptr::eq(self, alternative) => Some(BTreeSet::new()),
            _ => None,
        }
    }
}

/// Calls `visit` for each object in a JSON value, outer ones first.
pub(crate) fn for_each_object(value: &mut Value, visit: &mut impl FnMut(&mut Map<String, Value>)) {
    match value {
        Value::Array(items) => {
            for item in items {
                for_each_object(item, visit);
            }
        }
        Value::Object(fields) => {
            visit(fields);
            for field in fields.values_mut() {
                for_each_object(field, visit);
            }
        }
        _ => {}
    }
}

/// The names of the types that `roots` use, directly or through other types.
pub(crate) fn reachable<'a>(roots: impl IntoIterator<Item = &'a Shape>, defs: &'a Defs) -> BTreeSet<&'a str> {
    let mut open = Vec::from_iter(roots);
    let mut names = BTreeSet::new();
    while let Some(shape) = open.pop() {
        match shape {
            Shape::Named(name) if names.insert(name.as_str()) => {
                open.extend(defs.get(name).map(|def| &def.shape));
            }
            _ => open.extend(shape.children()),
        }
    }
    names
}
