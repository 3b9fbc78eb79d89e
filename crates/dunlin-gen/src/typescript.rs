//! Writes an application's types for `dunlin.js`: its named types, and the `Api` interface that
//! `connect<Api>` takes.
//!
//! The file imports nothing and uses no global types, so application types can have any name.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use unicode_ident::{is_xid_continue, is_xid_start};

use crate::document::{Document, Kind, Route};
use crate::shape::{Object, Shape, Tuple, Variant, reachable};
use crate::text::{comment_lines, header, is_special};
use crate::warnings::wide_integers;

/// Words that cannot name a type, and the names that the file uses itself.
const RESERVED: &str = "Api any await bigint boolean break case catch class const continue debugger default delete do else enum export extends false \
    finally for function if implements import in infer instanceof interface keyof let never new null number object package private protected \
    public readonly return static string super switch symbol this throw true try typeof undefined unique unknown var void while with yield";

/// The client's built-in events. Pushes with these routes are prefixed with `push:`.
const CLIENT_EVENTS: [&str; 6] = ["drop", "error", "gap", "kick", "reconnect", "state"];

/// Fixed-length lists up to this length are written as tuples.
const TUPLE_LEN_MAX: u8 = 16;

const IS_ERROR: &str = r#"
/** Whether `error` has this code of the route. It gives `details` its type. */
export function isError<R extends keyof Api["requests"], C extends keyof Api["requests"][R]["errors"]>(
  error: unknown,
  _route: R,
  code: C,
): error is { code: C; message: string; details: Api["requests"][R]["errors"][C] } {
  return typeof error === "object" && error !== null && "code" in error && error.code === code;
}
"#;

/// The kind of file that [`typescript`] writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TypeScriptFile {
    /// A `.ts` file, which also exports `API_ID` and `isError`.
    Module,
    /// A `.d.ts` file with types only, for JavaScript without a build step.
    Declarations,
}

/// Returns the generated source, and a warning for each type or route with integers that JavaScript may
/// round.
#[must_use]
pub fn typescript(document: &Document, file: TypeScriptFile) -> (String, Vec<String>) {
    let parts = document.rooms.values().flat_map(|room| room.parts.values());
    let infos = document.channels.values().filter_map(|channel| channel.info.as_ref());
    let synced = reachable(parts.chain(infos), &document.defs);
    let writer = Writer { document, names: &names(document), is_readonly: false, indent: 0 };

    let mut text = header(document);
    for (name, def) in &document.defs {
        text += &Writer { is_readonly: synced.contains(name.as_str()), ..writer }.def(name, def);
    }
    text += &writer.api();
    if file == TypeScriptFile::Module {
        text += "\n/** For the option `api` of `connect`, by which the server recognizes old clients. */\n";
        text += &format!("export const API_ID = \"{}\";\n{IS_ERROR}", document.id());
    }
    (text, wide_integers(document))
}

#[derive(Clone, Copy)]
struct Writer<'a> {
    document: &'a Document,
    /// The identifier of each named type.
    names: &'a BTreeMap<&'a str, String>,
    is_readonly: bool,
    indent: usize,
}

impl Writer<'_> {
    fn def(&self, name: &str, def: &Variant) -> String {
        let docs = self.docs(&def.docs);
        let name = self.name(name);
        let shape = self.shape(&def.shape);
        match &def.shape {
            Shape::Object(Object { others: None, .. }) => {
                format!("\n{docs}export interface {name} {shape}\n")
            }
            _ => format!(
                "\n{docs}export type {name} ={}{shape};\n",
                if shape.starts_with('\n') { "" } else { " " }
            ),
        }
    }

    fn api(&self) -> String {
        let Document { routes, events, rooms, channels, .. } = self.document;
        let section = self.inner();
        let entry = self.inner().inner();
        let synced = Self { is_readonly: true, ..entry.inner() };

        let of_kind = |kind| routes.iter().filter(move |(_, route)| route.kind == kind);
        let requests = of_kind(Kind::Request)
            .map(|(name, route)| entry.line(&route.docs, name, &entry.request(name, route)));
        let notifies =
            of_kind(Kind::Notify).map(|(name, route)| entry.line(&route.docs, name, &entry.payload(route)));
        let pushes = events.iter().map(|(name, shape)| {
            let prefix = if CLIENT_EVENTS.contains(&name.as_str()) { "push:" } else { "" };
            entry.line("", &format!("{prefix}{name}"), &entry.shape(shape))
        });

        let rooms = rooms.iter().map(|(name, room)| {
            let parts = room.parts.iter().map(|(name, part)| synced.line("", name, &synced.shape(part)));
            entry.line("", name, &entry.block(parts))
        });
        let channels = channels.iter().map(|(name, channel)| {
            let field = entry.inner();
            let event = entry.inner().inner();
            let events = channel
                .events
                .iter()
                .map(|name| event.line("", name, &event.shape(self.document.event(name))));
            let info = synced.shape(channel.info.as_ref().unwrap_or(&Shape::Any));
            entry.line(
                "",
                name,
                &entry.block([field.line("", "events", &field.block(events)), field.line("", "info", &info)]),
            )
        });

        let sections = [
            ("requests", section.block(requests)),
            ("notifies", section.block(notifies)),
            ("pushes", section.block(pushes)),
            ("rooms", section.block(rooms)),
            ("channels", section.block(channels)),
        ];
        let api = self.block(sections.map(|(name, block)| section.line("", name, &block)));
        format!("\n/** For `connect<Api>(url)`. */\nexport interface Api {api}\n")
    }

    fn request(&self, name: &str, route: &Route<Shape>) -> String {
        let field = self.inner();
        let error = self.inner().inner();
        let errors = route.errors.iter().map(|(code, of)| {
            let details =
                of.details.as_ref().map_or_else(|| "undefined".to_owned(), |shape| error.shape(shape));
            let docs = if of.docs.is_empty() { of.name.clone() } else { format!("{}: {}", of.name, of.docs) };
            error.line(&docs, &code.to_string(), &details)
        });

        let room = route.room.as_ref().map(|room| {
            let service = literal(&name.rsplit_once('.').map_or(name, |(service, _)| service).into());
            field.line("", "room", &format!("{{ service: {service}; enters: {} }}", room.target.enters()))
        });

        let lines = [
            field.line("", "in", &field.payload(route)),
            field.line("", "out", &field.shape(route.answer.as_ref().unwrap_or(&Shape::Any))),
            field.line("", "errors", &field.block(errors)),
        ];
        self.block(lines.into_iter().chain(room))
    }

    /// Payloads are read-only, so that synchronized values are assignable to them.
    fn payload(&self, route: &Route<Shape>) -> String {
        match route.payload.as_ref().unwrap_or(&Shape::Any) {
            Shape::Null => "undefined".to_owned(),
            shape => Self { is_readonly: true, ..*self }.shape(shape),
        }
    }

    fn shape(&self, shape: &Shape) -> String {
        let readonly = if self.is_readonly { "readonly " } else { "" };
        match shape {
            Shape::Any => "any".to_owned(),
            Shape::Null => "null".to_owned(),
            Shape::Bool => "boolean".to_owned(),
            Shape::Number(_) => "number".to_owned(),
            Shape::Text(_) => "string".to_owned(),
            Shape::Constant(value) => literal(value),
            Shape::Named(name) => self.name(name).to_owned(),
            Shape::List(item, len) => {
                let fixed = (0..=TUPLE_LEN_MAX)
                    .find(|count| (len.min, len.max) == (f64::from(*count), f64::from(*count)));
                let text = self.shape(item);
                match fixed {
                    Some(count) => format!("{readonly}[{}]", vec![text; count.into()].join(", ")),
                    None if matches!(**item, Shape::Union(_)) || text.starts_with("readonly ") => {
                        format!("{readonly}({text})[]")
                    }
                    None => format!("{readonly}{text}[]"),
                }
            }
            Shape::Tuple(tuple) => format!("{readonly}[{}]", self.items(tuple).join(", ")),
            Shape::Ruled(inner, _) => self.shape(inner),
            Shape::Object(object) => self.object(object),
            Shape::Union(variants) => self.union(variants),
        }
    }

    fn items(&self, tuple: &Tuple) -> Vec<String> {
        let items = tuple.items.iter().map(|item| self.shape(item)).enumerate();
        let items = items
            .map(|(index, item)| if index < tuple.required_count() { item } else { format!("({item})?") });
        items.chain(tuple.rest.iter().map(|rest| format!("...({})[]", self.shape(rest)))).collect()
    }

    fn object(&self, Object { fields, others, .. }: &Object) -> String {
        let inner = self.inner();
        let readonly = if self.is_readonly { "readonly " } else { "" };
        if let Some(values) = others.as_ref()
            && fields.is_empty()
        {
            return format!("{{ {readonly}[key: string]: {} }}", self.shape(values));
        }

        let fields = fields.iter().map(|(name, field)| {
            let optional = if field.is_required { "" } else { "?" };
            let docs = inner.docs(&field.docs);
            let shape = inner.shape(&field.shape);
            inner.member(&docs, &format!("{}{optional}", key(name)), &shape)
        });
        // An index signature has to include the types of all fields.
        self.block(fields.chain(others.as_ref().map(|_| inner.member("", "[key: string]", "any"))))
    }

    fn union(&self, variants: &[Variant]) -> String {
        let tags = |one: &Variant| {
            let Shape::Named(name) = &one.shape else { return Vec::new() };
            let Some(Variant { shape: Shape::Object(object), .. }) = self.document.defs.get(name) else {
                return Vec::new();
            };
            object.fields.iter().filter(|(_, field)| field.is_tag).collect()
        };

        // A tag with a default is optional in its type, but the union needs it.
        let is_tagged = variants.iter().filter(|one| !tags(one).is_empty()).count() > 1;
        let write = |writer: &Self, one: &Variant| {
            let optional = tags(one).into_iter().filter(|(_, field)| is_tagged && !field.is_required);
            let required = optional
                .map(|(name, field)| format!(" & {{ {}: {} }}", key(name), writer.shape(&field.shape)));
            writer.shape(&one.shape) + &required.collect::<String>()
        };

        // The indentation only shows in a variant with several lines.
        let inner = self.inner().inner();
        let texts: Vec<_> = variants.iter().map(|one| write(&inner, one)).collect();
        if variants.is_empty() {
            return "never".to_owned();
        } else if variants.iter().zip(&texts).all(|(one, text)| one.docs.is_empty() && !text.contains('\n')) {
            return texts.join(" | ");
        }

        let bar = self.inner();
        let lines = variants
            .iter()
            .zip(texts)
            .map(|(one, text)| format!("\n{}{}| {text}", bar.docs(&one.docs), bar.margin()));
        lines.collect()
    }

    /// Formats a member, quoting its name if necessary.
    fn line(&self, docs: &str, name: &str, shape: &str) -> String {
        self.member(&self.docs(docs), &key(name), shape)
    }

    fn member(&self, docs: &str, key: &str, shape: &str) -> String {
        let readonly = if self.is_readonly { "readonly " } else { "" };
        let space = if shape.starts_with('\n') { "" } else { " " };
        format!("{docs}{}{readonly}{key}:{space}{shape};\n", self.margin())
    }

    fn block(&self, members: impl IntoIterator<Item = String>) -> String {
        let members: String = members.into_iter().collect();
        if members.is_empty() { "{}".to_owned() } else { format!("{{\n{members}{}}}", self.margin()) }
    }

    fn docs(&self, docs: &str) -> String {
        if docs.is_empty() {
            return String::new();
        }

        // The compiler obeys comments such as `@ts-ignore`.
        let lines = comment_lines(&docs.replace("*/", "*\\/").replace("@ts-", "\\@ts-"));
        let margin = self.margin();
        match lines.as_slice() {
            [] => String::new(),
            [line] => format!("{margin}/** {line} */\n"),
            _ => {
                let lines =
                    lines.iter().map(|line| format!("{margin} * {line}").trim_end().to_owned() + "\n");
                format!("{margin}/**\n{}{margin} */\n", lines.collect::<String>())
            }
        }
    }

    fn name<'n>(&'n self, name: &'n str) -> &'n str {
        self.names.get(name).map_or(name, String::as_str)
    }

    fn inner(&self) -> Self {
        Self { indent: self.indent + 1, ..*self }
    }

    fn margin(&self) -> String {
        "  ".repeat(self.indent)
    }
}

/// Assigns each named type a unique identifier.
fn names(document: &Document) -> BTreeMap<&str, String> {
    let reserved: BTreeSet<_> = RESERVED.split(' ').collect();
    let is_valid =
        |name: &str| key(name) == name && !name.starts_with(char::is_numeric) && !reserved.contains(name);

    let mut taken: BTreeSet<_> = document.defs.keys().cloned().collect();
    let names = document.defs.keys().map(|name| {
        if is_valid(name) {
            return (name.as_str(), name.clone());
        }
        let mut identifier = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        if identifier.starts_with(char::is_numeric) {
            identifier.insert(0, '_');
        }
        while !is_valid(&identifier) || !taken.insert(identifier.clone()) {
            identifier.push('_');
        }
        (name.as_str(), identifier)
    });
    names.collect()
}

/// Formats a member key, quoting it unless it is an identifier or a number.
fn key(name: &str) -> String {
    let is_word = name.starts_with(|letter| is_xid_start(letter) || letter == '_')
        && name.chars().all(|letter| letter.is_alphabetic() || letter.is_ascii_digit() || letter == '_')
        && name.chars().all(is_xid_continue);
    let is_number = name.parse::<u32>().is_ok_and(|number| number.to_string() == name);
    if is_number || is_word { name.to_owned() } else { literal(&name.into()) }
}

/// Formats JSON with extra escapes. Special characters can only occur inside its strings.
fn literal(value: &Value) -> String {
    let mut text = String::new();
    for letter in value.to_string().chars() {
        if is_special(letter) {
            text += &format!("\\u{:04x}", u32::from(letter));
        } else {
            text.push(letter);
        }
    }
    text
}
