//! Reads JSON Schema as schemars, Pydantic and zod write it. `rules.rs` handles the keywords that client
//! types cannot express.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::rules::rules;
use super::{Bounds, Defs, Field, Number, Object, Rule, Shape, TAG_KEYWORD, Text, Tuple, Variant};

/// Limits the recursion of types that are merged with themselves.
const DEPTH_MAX: usize = 64;

/// Why a schema cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ShapeError {
    #[error("`{0}` is not a schema; expected an object or `true`")]
    NotSchema(String),
    #[error("`{0}` is not a JSON Schema type")]
    UnknownType(String),
    #[error("the reference `{0}` is not `#/$defs/NAME` with a name from the document's `$defs`")]
    UnknownReference(String),
    #[error("the type's definition is circular, or nests more than {DEPTH_MAX} levels")]
    TooDeep,
}

type Result<T> = std::result::Result<T, ShapeError>;

/// Reads the schemas of one document.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    defs: &'a Map<String, Value>,
    depth: usize,
    /// Whether to preserve every schema constraint, for checks. Otherwise, shapes are just the types that
    /// generators need.
    is_exact: bool,
    /// Set once the exact shapes may have a rule that is no limit, or fail where the types don't.
    may_lose_rules: &'a Cell<bool>,
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(
        defs: &'a Map<String, Value>,
        is_exact: bool,
        may_lose_rules: &'a Cell<bool>,
    ) -> Self {
        Self { defs, depth: 0, is_exact, may_lose_rules }
    }

    /// All named types, or the name of the first invalid one with its error.
    pub(crate) fn defs(self) -> std::result::Result<Defs, (&'a str, ShapeError)> {
        let read = |schema: &Value| {
            let def = self.variant(schema)?;
            self.check_not_circular(&def.shape).map(|()| def)
        };
        let defs = self.defs.iter();
        defs.map(|(name, schema)| Ok((name.clone(), read(schema).map_err(|error| (&**name, error))?)))
            .collect()
    }

    pub(crate) fn shape(self, schema: &Value) -> Result<Shape> {
        self.part(schema, false)
    }

    /// `is_of_object` says that the schema adds fields to an object, as serde's `flatten` does.
    fn part(self, schema: &Value, is_of_object: bool) -> Result<Shape> {
        let schema = match schema {
            Value::Object(schema) => schema,
            Value::Bool(true) => return Ok(Shape::Any),
            Value::Bool(false) => return Ok(Shape::Union(Vec::new())),
            other => return Err(ShapeError::NotSchema(other.to_string())),
        };

        let inner = self.deeper()?;
        let mut shape = inner.own_shape(schema)?;
        let is_of_object = is_of_object || matches!(shape, Shape::Object(_));

        if let Some(reference) = schema.get("$ref").and_then(Value::as_str) {
            shape = inner.both(shape, inner.named(reference)?)?;
        }
        for part in list(schema, "allOf") {
            shape = inner.both(shape, inner.part(part, is_of_object)?)?;
        }
        for key in ["anyOf", "oneOf"].into_iter().filter(|key| schema.contains_key(*key)) {
            let variants = list(schema, key).iter().map(|variant| inner.variant(variant));
            let variants: Vec<_> = variants.collect::<Result<_>>()?;
            let is_optional = is_of_object && variants.iter().any(|variant| variant.shape == Shape::Any);
            shape =
                inner.both(shape, if is_optional { inner.optional(variants)? } else { union(variants) })?;
        }

        shape = self.ruled(shape, rules(schema, self.defs));
        // OpenAPI 3.0 has no `null` type.
        if schema.get("nullable") == Some(&Value::Bool(true)) {
            shape = any_of([shape, Shape::Null]);
        }
        Ok(shape)
    }

    /// A flattened `Option` of an enum. Clients get the fields of all its variants as optional ones.
    fn optional(self, variants: Vec<Variant>) -> Result<Shape> {
        let objects = variants.into_iter().map(|one| self.both(Shape::Object(Object::default()), one.shape));
        let objects = any_of(objects.collect::<Result<Vec<_>>>()?);
        if self.is_exact {
            return Ok(objects);
        }
        let mut all = Object::default();
        let no_defs = Defs::new();
        for object in objects.alternatives(&no_defs) {
            let Shape::Object(Object { fields, others, .. }) = object else { continue };
            all.others = all.others.or_else(|| others.clone());
            for (name, field) in fields {
                let known = all.fields.remove(name).map(|known| known.shape);
                let shape = any_of(known.into_iter().chain([field.shape.clone()]));
                all.fields.insert(name.clone(), Field { shape, is_required: false, ..field.clone() });
            }
        }
        Ok(Shape::Object(all))
    }

    fn ruled(self, shape: Shape, rules: BTreeSet<Rule>) -> Shape {
        if rules.iter().any(|rule| !rule.is_limit()) {
            self.may_lose_rules.set(true);
        }
        if self.is_exact && !rules.is_empty() { Shape::Ruled(Box::new(shape), rules) } else { shape }
    }

    fn deeper(self) -> Result<Self> {
        if self.depth < DEPTH_MAX {
            Ok(Self { depth: self.depth + 1, ..self })
        } else {
            Err(ShapeError::TooDeep)
        }
    }

    fn variant(self, schema: &Value) -> Result<Variant> {
        let docs = schema.get("description").and_then(Value::as_str).unwrap_or_default().to_owned();
        Ok(Variant { shape: self.shape(schema)?, docs })
    }

    fn named(self, reference: &str) -> Result<Shape> {
        match reference.strip_prefix("#/$defs/") {
            Some(name) if self.defs.contains_key(name) => Ok(Shape::Named(name.to_owned())),
            _ => Err(ShapeError::UnknownReference(reference.to_owned())),
        }
    }

    fn resolved(self, name: &str) -> Result<Shape> {
        self.shape(self.defs.get(name).unwrap_or(&Value::Bool(true)))
    }

    fn check_not_circular(self, shape: &Shape) -> Result<()> {
        match shape {
            Shape::Named(name) => self.deeper()?.check_not_circular(&self.resolved(name)?),
            Shape::Union(variants) => variants.iter().try_for_each(|one| self.check_not_circular(&one.shape)),
            Shape::Ruled(inner, _) => self.check_not_circular(inner),
            _ => Ok(()),
        }
    }

    /// Derives the shape from the keywords that do not combine schemas.
    fn own_shape(self, schema: &Map<String, Value>) -> Result<Shape> {
        let constant =
            |value: &Value| if value.is_null() { Shape::Null } else { Shape::Constant(value.clone()) };
        if let Some(value) = schema.get("const") {
            return Ok(constant(value));
        }
        let shapes: Vec<_> = match (schema.get("enum"), schema.get("type")) {
            (Some(_), _) => list(schema, "enum").iter().map(constant).collect(),
            (_, Some(Value::Array(kinds))) => {
                kinds.iter().map(|kind| self.of_type(kind, schema)).collect::<Result<_>>()?
            }
            (_, Some(kind)) => vec![self.of_type(kind, schema)?],
            _ if schema.contains_key("properties") => vec![self.object(schema)?],
            _ => vec![Shape::Any],
        };
        Ok(any_of(shapes))
    }

    fn of_type(self, kind: &Value, schema: &Map<String, Value>) -> Result<Shape> {
        let text = |key| schema.get(key).and_then(Value::as_str).map(str::to_owned);
        Ok(match kind.as_str() {
            Some("null") => Shape::Null,
            Some("boolean") => Shape::Bool,
            Some(kind @ ("integer" | "number")) => {
                Shape::Number(number(kind == "integer", text("format"), schema))
            }
            Some("string") => Shape::Text(Text {
                len: bounds(schema, "minLength", "maxLength", 0.0),
                rules: text("format").into_iter().chain(text("pattern")).collect(),
            }),
            Some("array") => match (schema.get("prefixItems"), schema.get("items")) {
                (Some(Value::Array(items)), rest) => self.tuple(items, rest, schema)?,
                (_, Some(Value::Array(items))) => self.tuple(items, schema.get("additionalItems"), schema)?,
                (_, item) => {
                    let item = item.map_or(Ok(Shape::Any), |item| self.shape(item))?;
                    Shape::List(Box::new(item), bounds(schema, "minItems", "maxItems", 0.0))
                }
            },
            Some("object") => self.object(schema)?,
            other => {
                return Err(ShapeError::UnknownType(other.map_or_else(|| kind.to_string(), str::to_owned)));
            }
        })
    }

    /// Without `minItems` all `items` are required, and a `rest` exists only if it has a schema.
    fn tuple(self, items: &[Value], rest: Option<&Value>, schema: &Map<String, Value>) -> Result<Shape> {
        let count = u32::try_from(items.len()).map_or(f64::INFINITY, f64::from);
        let mut len = bounds(schema, "minItems", "maxItems", count);
        let rest = rest.filter(|rest| **rest != Value::Bool(false) && len.max > count);
        if rest.is_none() {
            len.max = len.max.min(count);
        }
        let items = items.iter().map(|item| self.shape(item)).collect::<Result<_>>()?;
        let rest = rest.map(|rest| self.shape(rest)).transpose()?.map(Box::new);
        Ok(Shape::Tuple(Tuple { items, rest, len }))
    }

    fn object(self, schema: &Map<String, Value>) -> Result<Shape> {
        let entries = |key| schema.get(key).and_then(Value::as_object).into_iter().flatten();
        let required: BTreeSet<_> = list(schema, "required").iter().filter_map(Value::as_str).collect();
        let mut fields = BTreeMap::new();
        for (name, field) in entries("properties") {
            let Variant { shape, docs } = self.variant(field)?;
            let is_required = required.contains(name.as_str());
            let is_tag = field.get(TAG_KEYWORD).is_some();
            let default = match field.get("default") {
                Some(value) if !is_required && !value.is_null() => Some(value.clone()),
                _ => None,
            };
            let is_required = is_required || (is_tag && self.is_exact);
            fields.insert(name.clone(), Field { shape, is_required, is_tag, default, docs });
        }

        let additional = ["additionalProperties", "unevaluatedProperties"].map(|key| schema.get(key));
        let others =
            entries("patternProperties").map(|(_, value)| value).chain(additional.into_iter().flatten());
        let others = others.filter(|value| **value != Value::Bool(false)).map(|value| self.variant(value));
        let others = others.collect::<Result<Vec<_>>>()?;

        let patterns =
            entries("patternProperties").map(|(pattern, _)| Shape::Text(Text::any([pattern.clone()])));
        let patterns: Vec<_> = patterns.collect();
        if schema.contains_key("propertyNames") {
            self.may_lose_rules.set(true);
        }
        let keys = match schema.get("propertyNames") {
            _ if !self.is_exact => None,
            Some(keys) => Some(self.shape(keys)?),
            None if !patterns.is_empty() && patterns.len() == others.len() => Some(any_of(patterns)),
            None => None,
        };

        let others = if others.is_empty() { None } else { Some(Box::new(union(others))) };
        Ok(Shape::Object(Object { fields, others, keys: keys.map(Box::new) }))
    }

    /// Intersects two shapes. serde's `flatten` and `tag` need this for objects.
    fn both(self, first: Shape, second: Shape) -> Result<Shape> {
        Ok(match (first, second) {
            (Shape::Any, other) | (other, Shape::Any) => other,
            (first, second) if first == second => first,
            (Shape::Ruled(inner, rules), other) | (other, Shape::Ruled(inner, rules)) => {
                self.ruled(self.both(other, *inner)?, rules)
            }
            (Shape::Named(name), other) | (other, Shape::Named(name)) => {
                let inner = self.deeper()?;
                inner.both(other, inner.resolved(&name)?)?
            }
            (Shape::Union(variants), other) | (other, Shape::Union(variants)) => {
                let merged = variants.into_iter().map(|Variant { shape, docs }| {
                    Ok(Variant { shape: self.both(other.clone(), shape)?, docs })
                });
                union(merged.collect::<Result<_>>()?)
            }
            (Shape::Object(first), Shape::Object(second)) => Shape::Object(self.both_objects(first, second)?),
            (Shape::Constant(value), _) | (_, Shape::Constant(value)) => Shape::Constant(value),
            (Shape::Number(first), Shape::Number(second)) => Shape::Number(Number {
                is_integer: first.is_integer || second.is_integer,
                range: first.range.intersection(second.range),
                ..first
            }),
            (Shape::Text(first), Shape::Text(second)) => Shape::Text(Text {
                len: first.len.intersection(second.len),
                rules: &first.rules | &second.rules,
            }),
            (Shape::List(first, len), Shape::List(second, other_len)) => {
                Shape::List(Box::new(self.both(*first, *second)?), len.intersection(other_len))
            }
            (tuple @ Shape::Tuple(_), other @ (Shape::Tuple(_) | Shape::List(..)))
            | (other @ Shape::List(..), tuple @ Shape::Tuple(_)) => self
                .ruled(tuple, [Rule { keyword: "allOf".to_owned(), content: format!("{other:?}") }].into()),
            _ => Shape::Union(Vec::new()),
        })
    }

    fn both_objects(self, mut object: Object, other: Object) -> Result<Object> {
        for (name, mut field) in other.fields {
            if let Some(known) = object.fields.remove(&name) {
                field.shape = self.both(known.shape, field.shape)?;
                field.is_required |= known.is_required;
            }
            object.fields.insert(name, field);
        }
        if object.others.is_some() && other.others.is_some() {
            self.may_lose_rules.set(true);
        }

        let either = |first: Option<Box<Shape>>, second: Option<Box<Shape>>| match (first, second) {
            (Some(first), Some(second)) if self.is_exact => {
                self.both(*first, *second).map(|both| Some(Box::new(both)))
            }
            (first, second) => Ok(first.or(second)),
        };
        let others = either(object.others, other.others)?;
        let keys = either(object.keys, other.keys)?;
        Ok(Object { fields: object.fields, others, keys })
    }
}

fn any_of(shapes: impl IntoIterator<Item = Shape>) -> Shape {
    union(shapes.into_iter().map(|shape| Variant { shape, docs: String::new() }).collect())
}

/// Flattens nested unions, and unwraps a single alternative.
fn union(variants: Vec<Variant>) -> Shape {
    let mut flat: Vec<Variant> = Vec::new();
    for variant in variants {
        match variant.shape {
            Shape::Any => return Shape::Any,
            Shape::Union(inner) => flat.extend(inner),
            _ if flat.contains(&variant) => {}
            _ => flat.push(variant),
        }
    }
    <[Variant; 1]>::try_from(flat).map_or_else(Shape::Union, |[only]| only.shape)
}

fn number(is_integer: bool, format: Option<String>, schema: &Map<String, Value>) -> Number {
    let mut range = bounds(schema, "minimum", "maximum", f64::NEG_INFINITY);
    let open = bounds(schema, "exclusiveMinimum", "exclusiveMaximum", f64::NEG_INFINITY);
    let above = |limit: f64| match limit {
        f64::NEG_INFINITY => limit,
        _ if is_integer => limit.floor() + 1.0,
        _ => limit.next_up(),
    };
    range = range.intersection(Bounds { min: above(open.min), max: -above(-open.max) });
    if let Some((sign, bits)) = format.as_deref().and_then(|format| format.split_once("int")) {
        let count = 2f64.powi(bits.parse().unwrap_or(64));
        let (min, max) = if sign == "u" { (0.0, count - 1.0) } else { (-count / 2.0, count / 2.0 - 1.0) };
        range = range.intersection(Bounds { min, max });
    }
    Number { is_integer, format, range }
}

fn bounds(schema: &Map<String, Value>, min: &str, max: &str, min_default: f64) -> Bounds {
    let limit = |key| schema.get(key).and_then(Value::as_f64);
    Bounds { min: limit(min).unwrap_or(min_default), max: limit(max).unwrap_or(f64::INFINITY) }
}

fn list<'a>(schema: &'a Map<String, Value>, key: &str) -> &'a [Value] {
    schema.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}
