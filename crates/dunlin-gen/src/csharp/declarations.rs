//! Writes the application's types: classes, enums and unions with their conversions, and the views of
//! synchronized state.

use std::collections::BTreeMap;

use super::cases::{Case, Content};
use super::expressions::Place;
use super::model::{Body, Class, Declaration, Model, Property, Type};
use super::names::{Scope, pascal};
use super::syntax::{block, constant, docs, initializer, literal};

const TO_STRING: &str = "public override string ToString() => ToJson().ToString();";

pub(super) fn declarations(model: &Model<'_>) -> Vec<String> {
    let mut items = Vec::new();

    for (name, Declaration { docs: text, body }) in &model.declarations {
        let docs = docs(text);
        match body {
            Body::Class(class, view_name) => {
                let mut members = properties(class, &[]);
                let read = read(class, &format!("new api::{name}"), "json");
                members.push(format!("public static api::{name} FromJson(dn::JsonValue json) => {read};"));
                members.push(format!("public dn::JsonValue ToJson() => {};", write(class)));
                members.push(TO_STRING.to_owned());
                items.push(block(&format!("{docs}public sealed partial class {name}"), &members));

                if model.viewed.contains(name) {
                    items.push(docs + &view(class, name, view_name));
                }
            }
            Body::Enum(texts, converter) => items.extend(enumeration(name, &docs, texts, converter)),
            Body::Union(cases) => items.push(docs + &union(name, cases)),
        }
    }

    items
}

/// The properties that the class does not inherit.
fn properties(class: &Class, inherited: &[&Property]) -> Vec<String> {
    let others = class.others.iter().map(|(name, kind)| {
        let kind = Type::Dictionary(Box::new(kind.clone())).name();
        docs("The fields that have no property.") + &format!("public {kind} {name} {{ get; set; }} = new();")
    });
    let own = class.properties.iter().filter(|one| inherited.iter().all(|other| other.name != one.name));
    own.map(property).chain(others).collect()
}

fn property(one: &Property) -> String {
    let initial = initial(one).map(|value| format!(" = {value};")).unwrap_or_default();
    format!("{}public {} {} {{ get; set; }}{initial}", docs(&one.docs), one.kind.name(), one.name)
}

fn initial(Property { kind, is_required, default, .. }: &Property) -> Option<String> {
    let Some(default) = default else { return kind.initial(*is_required) };
    let kind = if let Type::Optional(inner) = kind { &**inner } else { kind };
    Some(kind.read(&format!("dn::JsonValue.Parse({})", literal(&default.to_string()))))
}

fn read(class: &Class, new: &str, json: &str) -> String {
    let own = class.properties.iter().map(|one @ Property { key, name, kind, .. }| {
        let field = if matches!(kind, Type::Json | Type::Optional(_)) {
            format!("{json}[{}]", literal(key))
        } else {
            format!("{json}.Require({})", literal(key))
        };
        let default = one.default.as_ref().and_then(|_| initial(one));
        let default = default.map(|value| format!("{field}.Kind == dn::JsonKind.Missing ? {value} : "));
        format!("{name} = {}{}", default.unwrap_or_default(), kind.read(&field))
    });
    let others = class.others.iter().map(|(name, kind)| {
        let keys =
            class.properties.iter().map(|one| &one.key).chain(class.constants.iter().map(|(key, _)| key));
        let rest = format!("{json}.Without({})", keys.map(|key| literal(key)).collect::<Vec<_>>().join(", "));
        format!("{name} = {}", Type::Dictionary(Box::new(kind.clone())).read(&rest))
    });
    initializer(new, own.chain(others))
}

fn write(class: &Class) -> String {
    let constants =
        class.constants.iter().map(|(key, value)| format!("[{}] = {}", literal(key), constant(value)));
    let own = class.properties.iter().map(|Property { key, name, kind, is_required, default, .. }| {
        let absent = if *is_required || default.is_some() { "Null" } else { "Missing" };
        format!("[{}] = {}", literal(key), kind.write_or(name, absent))
    });
    let object = initializer("new dn::JsonObject", constants.chain(own));
    match &class.others {
        Some((name, kind)) => {
            format!("{object}.With({})", Type::Dictionary(Box::new(kind.clone())).write(name))
        }
        None => object,
    }
}

fn view(class: &Class, name: &str, view_name: &str) -> String {
    let mut scope = Scope::of_type(view_name, "Changed Copy Exists Node");
    let mut members = vec![
        format!("public {view_name}(dn::StateNode node) => Node = node;"),
        docs("Something in this value has changed.")
            + "public event sys::Action Changed { add => Node.Changed += value; remove => Node.Changed -= value; }",
        docs("The untyped value.") + "public dn::StateNode Node { get; }",
        docs("Whether the state has this value. An absent one reads as the defaults of its fields.")
            + "public bool Exists => Node.Exists;",
    ];

    members.extend(class.properties.iter().map(|Property { key, kind, docs: text, .. }| {
        let value = kind.view(&Place::field("Node", &literal(key)));
        format!(
            "{}public {} {} => {value};",
            docs(text),
            kind.view_name(),
            scope.claim(&pascal(key), "Value")
        )
    }));

    let copy = format!("public api::{name} Copy() => api::{name}.FromJson(Node.Current);");
    members.push(
        docs("Returns the current content, which has to exist, as an object that does not change.") + &copy,
    );
    members.push("public override string ToString() => Node.Current.ToString();".to_owned());
    block(&format!("public readonly partial struct {view_name}"), &members)
}

fn enumeration(
    name: &str,
    head_docs: &str,
    texts: &BTreeMap<String, String>,
    converter: &str,
) -> [String; 2] {
    let mut scope = Scope::default();
    let names: Vec<_> = texts.keys().map(|text| scope.claim(&pascal(text), "Value")).collect();
    let unknown = scope.claim("Unknown", "Value");
    let mut members = vec![docs("A value that this client does not know, or none.") + &unknown + ","];
    members.extend(texts.values().zip(&names).map(|(text, name)| format!("{}{name},", docs(text))));

    let pairs =
        || texts.keys().zip(&names).map(|(text, member)| (literal(text), format!("api::{name}.{member}")));
    let reads = pairs().map(|(text, member)| format!("{text} => {member}"));
    let writes = pairs().map(|(text, member)| format!("{member} => {text}"));
    let read = initializer("json.AsString() switch", reads.chain([format!("_ => api::{name}.{unknown}")]));
    let write = initializer("value switch", writes.chain(["_ => dn::JsonValue.Null".to_owned()]));
    let methods = [
        format!("public static api::{name} FromJson(dn::JsonValue json) => {read};"),
        format!("public static dn::JsonValue ToJson(this api::{name} value) => {write};"),
    ];
    [
        block(&format!("{head_docs}public enum {name}"), &members),
        block(&format!("public static class {converter}"), &methods),
    ]
}

fn union(name: &str, cases: &[Case]) -> String {
    let unknown = Case {
        name: "Unknown".to_owned(),
        docs: "An alternative that this client does not know, or none.".to_owned(),
        condition: String::new(),
        preference: None,
        alias: None,
        wrapper: None,
        content: Content::Value("Json".to_owned(), Type::Json),
    };

    let common = common_properties(name, cases);
    let select = |case: &Case, preference: &str| {
        format!("if ({}{preference}) return {};", case.condition, read_case(name, case))
    };
    let preferred = cases.iter().map(|case| select(case, case.preference.as_deref().unwrap_or_default()));
    let others = cases.iter().filter(|case| case.preference.is_some()).map(|case| select(case, ""));
    // An unknown alternative is not an error, regardless of its fields.
    let readable = common.iter().map(|one @ Property { key, name, kind, .. }| {
        let field = format!("json[{}]", literal(key));
        let initial = initial(one).unwrap_or_else(|| "default".to_owned());
        format!("{name} = {field}.ReadOr<{}>({}, {initial})", kind.name(), kind.reader())
    });
    let last = read_case(name, &unknown);
    let last = if common.is_empty() { last } else { initializer(&last, readable) };
    let reads: Vec<_> = preferred.chain(others).chain([format!("return {last};")]).collect();

    let mut members = vec![format!("private {name}() {{ }}")];
    members.extend(common.iter().copied().map(property));
    members.extend([
        block(&format!("public static api::{name} FromJson(dn::JsonValue json)"), &reads),
        "public abstract dn::JsonValue ToJson();".to_owned(),
        TO_STRING.to_owned(),
    ]);
    members.extend(cases.iter().chain([&unknown]).map(|case| case_class(name, case, &common)));
    block(&format!("public abstract partial class {name}"), &members)
}

/// The properties common to all cases, such as the fields of a struct with a flattened enum.
fn common_properties<'a>(union: &str, cases: &'a [Case]) -> Vec<&'a Property> {
    let mut all = cases.iter().map(|case| match (&case.content, &case.wrapper) {
        (Content::Fields(class), None) => class.properties.as_slice(),
        _ => &[],
    });
    let is_same = |a: &Property, b: &Property| {
        (&a.key, &a.name, &a.kind, a.is_required, &a.default)
            == (&b.key, &b.name, &b.kind, b.is_required, &b.default)
    };
    let first =
        all.next().unwrap_or_default().iter().filter(|one| ![union, "Json"].contains(&one.name.as_str()));
    first.filter(|one| all.clone().all(|others| others.iter().any(|other| is_same(one, other)))).collect()
}

fn read_case(union: &str, case: &Case) -> String {
    let json =
        case.wrapper.as_ref().map_or_else(|| "json".to_owned(), |key| format!("json[{}]", literal(key)));
    let new = format!("new api::{union}.{}", case.alias.as_ref().unwrap_or(&case.name));
    match &case.content {
        Content::Constant(_) => format!("{new}()"),
        Content::Value(_, kind) => format!("{new}({})", kind.read(&json)),
        Content::Fields(class) => read(class, &new, &json),
    }
}

fn case_class(union: &str, case: &Case, common: &[&Property]) -> String {
    let Case { name, docs: text, wrapper, content, alias, .. } = case;
    let (mut members, json) = match content {
        Content::Constant(value) => (Vec::new(), constant(value)),
        Content::Value(property, kind) => {
            let members = vec![
                format!("public {name}({} value) => {property} = value;", kind.name()),
                format!("public {} {property} {{ get; set; }}", kind.name()),
            ];
            (members, kind.write(property))
        }
        Content::Fields(class) => (properties(class, common), write(class)),
    };

    let wrapped = wrapper
        .as_ref()
        .map(|key| initializer("new dn::JsonObject", [format!("[{}] = {json}", literal(key))]));
    members.push(format!("public override dn::JsonValue ToJson() => {};", wrapped.unwrap_or(json)));

    let class = |head: &str, name: &str, base: &str, members: &[String]| {
        block(&format!("{}public {head} class {name} : api::{base}", docs(text)), members)
    };
    match alias {
        Some(alias) => {
            class("partial", name, union, &members)
                + "\n"
                + &class("sealed partial", alias, &format!("{union}.{name}"), &[])
        }
        None => class("sealed partial", name, union, &members),
    }
}
