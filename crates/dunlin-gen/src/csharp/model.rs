//! The C# type of each shape, and the classes, enums and unions that have to be declared for them.
//!
//! - A struct with a flattened enum is like an enum with data. An untagged variant is named after its field:
//!   `Unit.WithSword`.
//! - A struct with a flattened `Option` of an enum is a class in which all variants' fields are optional, as
//!   it is in TypeScript.
//! - Untagged variants are distinguished by their fields, so `{id, name}` isn't read as `{id}`.
//! - Optional tuple items are nullable, and rest items become a final array. A tuple with only one item
//!   before the rest is a `JsonValue`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value;

use super::cases::Case;
use super::names::{Scope, pascal};
use crate::shape::{Defs, Field, Number, Object, Shape, Tuple, Variant};

/// The methods of each generated class.
pub(super) const OF_CLASS: &str = "FromJson ToJson";

/// Below this depth, a named type's members are resolved later, so that a chain of references can't overflow
/// the stack.
const MEMBERS_DEPTH_MAX: usize = 64;

/// C# has no aliases, so a named list, map or tuple is spelled out at each use. One that nests deeper than
/// this, or has more parts, falls back to JSON.
const ALIAS_SIZE_MAX: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Type {
    Json,
    /// `bool`, `string` or a numeric type, identified by its keyword.
    Primitive(&'static str),
    Array(Box<Self>),
    Dictionary(Box<Self>),
    /// At least two items.
    Tuple(Vec<Self>),
    /// A tuple that may end after this many items. If the flag is set, its last item is an array of the
    /// remaining values.
    OpenTuple(Vec<Self>, usize, bool),
    /// Never wraps `Json` or another optional type.
    Optional(Box<Self>),
    /// The names of a class and its view.
    Class(String, String),
    /// The names of an enum and its converter class.
    Enum(String, String),
    Union(String),
}

pub(super) struct Declaration {
    pub(super) docs: String,
    pub(super) body: Body,
}

pub(super) enum Body {
    /// A class and the name of its view.
    Class(Class, String),
    /// The string values with their docs, and the converter class's name.
    Enum(BTreeMap<String, String>, String),
    Union(Vec<Case>),
}

#[derive(Default)]
pub(super) struct Class {
    pub(super) properties: Vec<Property>,
    /// Fields that always have the same value, such as tags. They are written, but have no property.
    pub(super) constants: Vec<(String, Value)>,
    /// The property for all other fields, with the type of their values.
    pub(super) others: Option<(String, Type)>,
}

pub(super) struct Property {
    pub(super) key: String,
    pub(super) name: String,
    pub(super) kind: Type,
    pub(super) is_required: bool,
    /// The value of a new or absent property, if C#'s `null` cannot represent it.
    pub(super) default: Option<Value>,
    pub(super) docs: String,
}

/// The types of one generated file.
pub(super) struct Model<'a> {
    pub(super) defs: &'a Defs,
    /// The names declared in the namespace.
    pub(super) scope: Scope,
    pub(super) declarations: BTreeMap<String, Declaration>,
    /// The classes that occur in synchronized state.
    pub(super) viewed: BTreeSet<String>,
    /// The identifiers for [`Self::defs`], which are assigned before those of any other type.
    identifiers: BTreeMap<&'a str, String>,
    named: BTreeMap<&'a str, Type>,
    /// The number of shapes that are being resolved.
    depth: usize,
    postponed: VecDeque<Postponed<'a>>,
}

/// A named type that is in use, but whose members aren't resolved yet.
struct Postponed<'a> {
    name: String,
    kind: Type,
    def: &'a Variant,
}

/// The construct that a shape needs, ignoring `null`.
enum Form<'s> {
    Plain(&'s Shape),
    Class(&'s Object),
    Enum(BTreeMap<String, String>),
    Union(Vec<&'s Variant>),
}

impl Type {
    pub(super) fn optional(self) -> Self {
        if matches!(self, Self::Json | Self::Optional(_)) { self } else { Self::Optional(Box::new(self)) }
    }

    /// Counts the types that its name spells out.
    fn size(&self) -> usize {
        match self {
            Self::Array(inner) | Self::Dictionary(inner) | Self::Optional(inner) => 1 + inner.size(),
            Self::Tuple(items) | Self::OpenTuple(items, ..) => {
                1 + items.iter().map(Self::size).sum::<usize>()
            }
            _ => 1,
        }
    }
}

impl<'a> Model<'a> {
    pub(super) fn new(defs: &'a Defs) -> Self {
        let mut scope = Scope::default();
        // A type cannot share a name with one of its members.
        for reserved in OF_CLASS.split(' ').chain(["ToString", "Unknown"]) {
            scope.claim(reserved, "");
        }
        let identifiers =
            defs.keys().map(|name| (name.as_str(), scope.claim(&pascal(name), "Type"))).collect();
        let (declarations, viewed, named, postponed) = Default::default();
        let mut model = Self { defs, scope, declarations, viewed, identifiers, named, depth: 0, postponed };
        for name in defs.keys() {
            model.named(name);
        }
        while let Some(Postponed { name, kind, def }) = model.postponed.pop_front() {
            model.declare(name, &kind, form(&def.shape).0, &def.docs);
        }
        model
    }

    /// Returns a shape's type. An anonymous class, enum or union is declared as `hint`.
    pub(super) fn of(&mut self, shape: &Shape, hint: &str) -> Type {
        self.resolve(shape, hint, None)
    }

    /// Like [`of`](Self::of), but for synchronized state, whose classes also get views.
    pub(super) fn of_state(&mut self, shape: &Shape, hint: &str) -> Type {
        let kind = self.of(shape, hint);
        let mut open = vec![&kind];
        while let Some(next) = open.pop() {
            match next {
                Type::Array(inner) | Type::Dictionary(inner) | Type::Optional(inner) => open.push(inner),
                Type::Tuple(items) => open.extend(items),
                Type::Class(name, _) if self.viewed.insert(name.clone()) => {
                    if let Some(Declaration { body: Body::Class(class, _), .. }) = self.declarations.get(name)
                    {
                        open.extend(class.properties.iter().map(|property| &property.kind));
                    }
                }
                _ => {}
            }
        }
        kind
    }

    /// Builds the class members for an object. Their type names start with `hint`.
    pub(super) fn class(&mut self, object: &Object, hint: &str, scope: &mut Scope) -> Class {
        let mut class = Class::default();
        for (key, field) in &object.fields {
            if let Shape::Constant(value) = &field.shape
                && field.is_required
            {
                class.constants.push((key.clone(), value.clone()));
                continue;
            }

            let kind = self.of(&field.shape, &format!("{hint}{}", pascal(key)));
            class.properties.push(Property {
                key: key.clone(),
                name: scope.claim(&pascal(key), "Value"),
                kind: if field.is_required { kind } else { kind.optional() },
                is_required: field.is_required,
                default: if field.default.is_some() && self.needs_default(field) {
                    field.default.clone()
                } else {
                    None
                },
                docs: field.docs.clone(),
            });
        }

        let others = object.others.as_ref().map(|shape| self.of(shape, &format!("{hint}Other")));
        class.others = others.map(|kind| (scope.claim("Others", "Value"), kind));
        class
    }

    /// A tag has to be sent, and `null` has to differ from the default.
    fn needs_default(&self, field: &Field) -> bool {
        field.is_tag
            || matches!(field.shape, Shape::Constant(_))
            || field.shape.alternatives(self.defs).contains(&&Shape::Null)
    }

    fn named(&mut self, name: &str) -> Type {
        let Some((name, def)) = self.defs.get_key_value(name) else { return Type::Json };
        if let Some(known) = self.named.get(name.as_str()) {
            return known.clone();
        }
        let is_alias = matches!(form(&def.shape).0, Form::Plain(_));
        if is_alias && self.depth > MEMBERS_DEPTH_MAX + ALIAS_SIZE_MAX {
            return Type::Json;
        }

        // C# has no recursive aliases, so a list that contains itself falls back to JSON there.
        self.named.insert(name, Type::Json);
        let identifier = self.identifiers.get(name.as_str()).cloned().unwrap_or_default();
        let kind = self.resolve(&def.shape, &identifier, Some((name, def)));
        let kind = if kind.size() <= ALIAS_SIZE_MAX { kind } else { Type::Json };
        self.named.insert(name, kind.clone());
        kind
    }

    /// For a named type, `def` holds its key and definition, and `hint` is its identifier.
    fn resolve(&mut self, shape: &Shape, hint: &str, def: Option<(&'a str, &'a Variant)>) -> Type {
        let (form, is_optional) = form(shape);
        let wrap = |kind: Type| if is_optional { kind.optional() } else { kind };
        if let Form::Plain(shape) = form {
            self.depth += 1;
            let kind = self.plain(shape, hint);
            self.depth -= 1;
            return wrap(kind);
        }

        let name = if def.is_some() { hint.to_owned() } else { self.scope.claim(hint, "Type") };
        let kind = match form {
            Form::Class(_) => Type::Class(name.clone(), self.scope.claim(&format!("{name}View"), "")),
            Form::Enum(_) => Type::Enum(name.clone(), self.scope.claim(&format!("{name}Json"), "")),
            _ => Type::Union(name.clone()),
        };
        // The members may refer to the type itself.
        self.named.extend(def.map(|(key, _)| (key, wrap(kind.clone()))));

        match def {
            Some((_, def)) if self.depth > MEMBERS_DEPTH_MAX => {
                self.postponed.push_back(Postponed { name, kind: kind.clone(), def });
            }
            Some((_, def)) => self.declare(name, &kind, form, &def.docs),
            None => self.declare(name, &kind, form, ""),
        }
        wrap(kind)
    }

    /// Resolves the members of a class, enum or union.
    fn declare(&mut self, name: String, kind: &Type, form: Form<'_>, docs: &str) {
        self.depth += 1;
        let body = match (form, kind) {
            (Form::Class(object), Type::Class(_, view)) => {
                let class = self.class(object, &name, &mut Scope::of_type(&name, OF_CLASS));
                Some(Body::Class(class, view.clone()))
            }
            (Form::Enum(texts), Type::Enum(_, converter)) => Some(Body::Enum(texts, converter.clone())),
            (Form::Union(variants), _) => Some(Body::Union(self.cases(&name, &variants))),
            _ => None,
        };
        self.depth -= 1;

        if let Some(body) = body {
            self.declarations.insert(name, Declaration { docs: docs.to_owned(), body });
        }
    }

    fn plain(&mut self, shape: &Shape, hint: &str) -> Type {
        match shape {
            Shape::Bool | Shape::Constant(Value::Bool(_)) => Type::Primitive("bool"),
            Shape::Text(_) => Type::Primitive("string"),
            Shape::Constant(value) if value.is_i64() => Type::Primitive("long"),
            Shape::Number(number) => Type::Primitive(keyword(number)),
            Shape::Named(name) => self.named(name),
            Shape::List(item, _) => Type::Array(Box::new(self.of(item, &format!("{hint}Item")))),
            Shape::Object(Object { others: Some(values), .. }) => {
                Type::Dictionary(Box::new(self.of(values, &format!("{hint}Value"))))
            }
            Shape::Tuple(tuple) if tuple.items.len() > 1 => self.tuple(tuple, hint),
            _ => Type::Json,
        }
    }

    fn tuple(&mut self, tuple: &Tuple, hint: &str) -> Type {
        let required_count = tuple.required_count();
        let items = tuple.items.iter().zip(1..).map(|(item, number)| {
            let kind = self.of(item, &format!("{hint}Item{number}"));
            if number <= required_count { kind } else { kind.optional() }
        });
        let mut items: Vec<_> = items.collect();
        items.extend(
            tuple.rest.iter().map(|rest| Type::Array(Box::new(self.of(rest, &format!("{hint}Rest"))))),
        );
        if required_count == items.len() {
            Type::Tuple(items)
        } else {
            Type::OpenTuple(items, required_count, tuple.rest.is_some())
        }
    }
}

/// Also returns whether the shape permits `null`.
fn form(shape: &Shape) -> (Form<'_>, bool) {
    let all = match shape {
        Shape::Union(all) => all,
        Shape::Object(object) if !object.fields.is_empty() => return (Form::Class(object), false),
        Shape::Constant(Value::String(text)) => {
            return (Form::Enum([(text.clone(), String::new())].into()), false);
        }
        _ => return (Form::Plain(shape), false),
    };

    let variants: Vec<_> = all.iter().filter(|variant| variant.shape != Shape::Null).collect();
    let is_optional = variants.len() < all.len();

    let is_integer = |variant: &&Variant| matches!(&variant.shape, Shape::Constant(value) if value.is_i64());
    let texts = variants.iter().map(|variant| match &variant.shape {
        Shape::Constant(Value::String(text)) => Some((text.clone(), variant.docs.clone())),
        _ => None,
    });
    let texts = texts.collect::<Option<_>>();
    let form = match variants.as_slice() {
        [] => Form::Plain(&Shape::Any),
        [only] => form(&only.shape).0,
        [first, ..] if variants.iter().all(is_integer) => Form::Plain(&first.shape),
        _ => texts.map_or(Form::Union(variants), Form::Enum),
    };
    (form, is_optional)
}

/// `usize` is used for counts, which are signed in C#. C# 9 has no 128-bit integers, so those get 64 bits,
/// as in synchronized state, and reading a larger value throws.
fn keyword(number: &Number) -> &'static str {
    match (number.is_integer, number.format.as_deref()) {
        (false, Some("float")) => "float",
        (false, _) => "double",
        (_, Some("uint8")) => "byte",
        (_, Some("int8")) => "sbyte",
        (_, Some("uint16")) => "ushort",
        (_, Some("int16")) => "short",
        (_, Some("uint32")) => "uint",
        (_, Some("int32")) => "int",
        (_, Some("uint64" | "uint128")) => "ulong",
        _ => "long",
    }
}
