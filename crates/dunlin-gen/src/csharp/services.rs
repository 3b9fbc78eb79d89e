//! Writes a class per service with methods for its routes, and an error class per route.

use std::collections::BTreeMap;

use super::model::{Model, Type};
use super::names::{Scope, pascal};
use super::syntax::{block, docs, literal};
use crate::document::{Kind, RoomOfRoute, Route, Target};
use crate::shape::Shape;

/// The routes of one service, and the class of its rooms' state.
pub(super) struct Service<'d> {
    /// The prefix of the service's type names.
    pub(super) prefix: String,
    pub(super) routes: BTreeMap<&'d str, &'d Route<Shape>>,
    /// The state class, and whether a session may be in several rooms.
    pub(super) state: Option<(String, bool)>,
}

/// The parts of a route's methods.
struct Method<'d> {
    route: &'d Route<Shape>,
    name: String,
    /// The route as a literal.
    path: String,
    payload: Option<Type>,
}

impl Service<'_> {
    /// Writes the class `name`, followed by its error classes.
    pub(super) fn classes(&self, name: &str, model: &mut Model<'_>) -> Vec<String> {
        let mut scope = Scope::of_type(name, "");
        let mut members = vec![
            "private readonly dn::DunlinClient client;".to_owned(),
            format!("internal {name}(dn::DunlinClient client) => this.client = client;"),
        ];

        let mut classes = Vec::new();
        for (path, route) in &self.routes {
            let name = pascal(path.rsplit('.').next().unwrap_or_default());
            let hint = format!("{}{name}", self.prefix);
            let payload = route.payload.as_ref().unwrap_or(&Shape::Any);
            let payload = if *payload == Shape::Null {
                None
            } else {
                Some(model.of(payload, &format!("{hint}Payload")))
            };
            let method = Method { route, name, path: literal(path), payload };

            if route.kind == Kind::Notify {
                members.push(method.notify(&mut scope));
                continue;
            }

            let response = model.of(route.answer.as_ref().unwrap_or(&Shape::Any), &format!("{hint}Answer"));
            members.push(method.request(&response, &mut scope));
            if let Some(room) = route.room.as_ref()
                && room.target.enters()
            {
                members.extend(method.entering(room, &response, self.state.as_ref(), &mut scope));
            }
            if !route.errors.is_empty() {
                classes.push(errors(path, route, &hint, model));
            }
        }

        classes.insert(0, block(&format!("public sealed partial class {name}"), &members));
        classes
    }
}

impl Method<'_> {
    fn parameters(&self, others: &[&str]) -> String {
        let payload = self.payload.iter().map(|kind| format!("{} payload", kind.name()));
        payload.chain(others.iter().map(|&other| other.to_owned())).collect::<Vec<_>>().join(", ")
    }

    /// The route and body arguments.
    fn message(&self) -> String {
        let body = self
            .payload
            .as_ref()
            .map_or_else(|| "dn::JsonValue.Null".to_owned(), |kind| kind.write("payload"));
        format!("{}, {body}", self.path)
    }

    fn notify(&self, scope: &mut Scope) -> String {
        let docs = docs(&self.route.docs);
        let name = scope.claim(&self.name, "Notify");
        format!(
            "{docs}public bool {name}({}) =>\n    client.Notify({});",
            self.parameters(&[]),
            self.message()
        )
    }

    fn request(&self, response: &Type, scope: &mut Scope) -> String {
        let docs = docs(&self.route.docs);
        let name = scope.claim(&format!("{}Async", self.name), "");
        let parameters = self.parameters(&[
            "sys::Threading.CancellationToken cancellationToken = default",
            "sys::TimeSpan? timeout = null",
        ]);
        let kind = response.name();
        let message = self.message();
        let reader = response.reader();
        format!(
            "{docs}public sys::Threading.Tasks.Task<{kind}> {name}({parameters}) =>\n    \
             client.RequestAsync<{kind}>(new dn::Request({message}), {reader}, timeout, cancellationToken);"
        )
    }

    /// The methods for a route that enters a room.
    fn entering(
        &self,
        room: &RoomOfRoute,
        response: &Type,
        state: Option<&(String, bool)>,
        scope: &mut Scope,
    ) -> Vec<String> {
        let kind = response.name();
        let reader = response.reader();
        let path = &self.path;
        let is_create = room.target == Target::Create;
        let call = format!("new dn::Request({})", self.message());

        let stay = self.parameters(&[
            &format!("sys::Action<{kind}>? entered = null"),
            "dn::StayOptions? options = null",
        ]);
        let mut methods = vec![
            docs(&format!("Enters a room with {path}, and again whenever the session may have left it."))
                + &format!("public dn::Stay {}({stay}) =>\n", scope.claim(&format!("Stay{}", self.name), ""))
                + &format!("    client.Stay<{kind}>({call}, {reader}, entered, options);"),
        ];

        // With `many`, the handle needs the key up front, which isn't known when creating a room.
        if let Some((class, has_many)) = state
            && !(*has_many && is_create)
        {
            let field = room.field.as_ref().map(|field| format!("[{}]", literal(field))).unwrap_or_default();
            let key = if *has_many { format!(", {call}.Body{field}") } else { String::new() };
            let name = scope.claim(&format!("Sync{}", self.name), "");
            let sync = self.parameters(&[&format!("dn::SyncOptions<{kind}>? options = null")]);
            methods.push(
                docs(&format!("Stays in a room with {path}, and follows its state."))
                    + &format!("public api::{class} {name}({sync}) =>\n")
                    + &format!("    new(client, {call}, (options ?? new()).Reading({reader}{key}));"),
            );
        }
        methods
    }
}

fn errors(path: &str, route: &Route<Shape>, hint: &str, model: &mut Model<'_>) -> String {
    let class = model.scope.claim(&format!("{hint}Error"), "Codes");
    let mut scope = Scope::of_type(&class, "");
    let mut members = Vec::new();

    for (code, error) in &route.errors {
        let name = scope.claim(&pascal(&error.name), "Code");
        members.push(format!("{}public const long {name} = {code};", docs(&error.docs)));

        let Some(details) = &error.details else { continue };
        let details = model.of(details, &format!("{hint}{name}"));
        let method = scope.claim(&format!("{name}Details"), "");
        members.push(format!(
            "{}public static {} {method}(dn::DunlinException error) => {};",
            docs(&format!("Reads the details of an error with the code {name}.")),
            details.name(),
            details.read("error.Details"),
        ));
    }

    let docs = docs(&format!("The values of DunlinException.Code that {} declares.", literal(path)));
    block(&format!("{docs}public static class {class}"), &members)
}
