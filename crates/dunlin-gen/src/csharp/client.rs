//! Writes the subclasses of the package's base classes: the client, each room service's state, and each
//! channel namespace.

use std::collections::BTreeMap;

use super::expressions::Place;
use super::model::{Model, Type};
use super::names::{Scope, pascal};
use super::services::Service;
use super::syntax::{block, docs, literal};
use crate::document::{Channel, Document, Room};
use crate::shape::Shape;

/// The members of `DunlinClient`, `Synced` and `Channel`, which generated members must not hide. A test in
/// the package checks these lists.
const OF_CLIENT: &str = "AddListener ApiOutdated CheckAsync Dispose Dropped Error Gap Handshake \
    IsApiOutdated Kicked LeaveRoomAsync Notify NotifyBytes On OnBytes PingAsync ReadyAsync Reason \
    Reconnected RemoveListener RenewLoginAsync RequestAsync RequestBytesAsync \
    RetryWhileFullAsync RoundTrip RunAsync State StateChanged Stay Subscribe Sync SyncRoot Update Version";
const OF_SYNCED: &str = "Dispose IsLive Now Status StatusChanged Time Updated Value WhenLiveAsync";
const OF_CHANNEL: &str = "AddListener Dispose HistoryAfterAsync HistoryAsync HistoryCut IsLive ItemsErased \
    MembersAsync Name On OnClient PassAsync Position Presence Received RemoveListener Reset SendAsync \
    SetInfo Status StatusChanged UpdateInfo";

/// The client, followed by the classes that it returns.
pub(super) fn client(document: &Document, model: &mut Model<'_>) -> Vec<String> {
    let application = if document.name.is_empty() { "Api".to_owned() } else { pascal(&document.name) };
    let name = model.scope.claim(&format!("{application}Client"), "");
    let mut scope = Scope::of_type(&name, OF_CLIENT);
    let events = document
        .events
        .iter()
        .map(|(route, shape)| (route.as_str(), model.of(shape, &format!("{}Event", pascal(route)))));
    let events: BTreeMap<_, _> = events.collect();

    let mut classes = Vec::new();
    let mut members = vec![format!(
        "{}public {name}(string url, dn::ClientOptions? options = null) : base(url, options, \"{}\") {{ }}",
        docs("Creates a client, which connects with its first update."),
        document.id(),
    )];
    for (key, mut service) in services(document) {
        if let Some(room) = document.rooms.get(key)
            && !room.parts.is_empty()
        {
            let class = model.scope.claim(&format!("{}State", service.prefix), "Handle");
            classes.push(state(&class, room, &service.prefix, model));
            service.state = Some((class, room.has_many));
        }
        let class = model.scope.claim(&format!("{}Service", service.prefix), "Routes");
        members
            .push(format!("public api::{class} {} => new(this);", scope.claim(&service.prefix, "Service")));
        classes.extend(service.classes(&class, model));
    }
    members.extend(events.iter().map(|(route, kind)| event(route, kind, &mut scope)));
    for (namespace, channel) in &document.channels {
        let class = model.scope.claim(&format!("{}Channel", pascal(namespace)), "Handle");
        members.push(format!(
            "{}public api::{class} {}(string key, dn::SubscribeOptions? options = null) => new(this, {} + key, options);",
            docs(&format!("Subscribes to the channel {namespace}:KEY.")),
            scope.claim(&format!("Subscribe{}", pascal(namespace)), "Channel"),
            literal(&format!("{namespace}:")),
        ));
        classes.push(subscription(&class, channel, &events, model));
    }
    classes.insert(0, block(&format!("public sealed partial class {name} : dn::DunlinClient"), &members));
    classes
}

/// Groups the routes by what precedes their last dot.
fn services(document: &Document) -> BTreeMap<&str, Service<'_>> {
    let mut services = BTreeMap::new();
    for (path, route) in &document.routes {
        let key = path.rsplit_once('.').map_or("", |(service, _)| service);
        let prefix = if key.is_empty() { "Routes".to_owned() } else { pascal(key) };
        let service = services.entry(key).or_insert(Service { prefix, routes: BTreeMap::new(), state: None });
        service.routes.insert(path.as_str(), route);
    }
    services
}

fn event(route: &str, kind: &Type, scope: &mut Scope) -> String {
    let head = format!("public event sys::Action<{}> {}", kind.name(), scope.claim(&pascal(route), "Event"));
    let route = literal(route);
    let accessors = [
        format!("add => AddListener<{}>({route}, value, {});", kind.name(), kind.reader()),
        format!("remove => RemoveListener({route}, value);"),
    ];
    block(&head, &accessors)
}

fn state(name: &str, room: &Room<Shape>, prefix: &str, model: &mut Model<'_>) -> String {
    // A part named `now` keeps its natural name, and hides `Synced`'s clock.
    let mut scope = Scope::of_type(name, &OF_SYNCED.replace(" Now ", " "));
    let parameters = "dn::DunlinClient client, dn::Request request, dn::SyncOptions<dn::JsonValue> options";
    let mut members =
        vec![format!("internal {name}({parameters})\n    : base(client, request, options) {{ }}")];
    members.extend(room.parts.iter().map(|(key, shape)| {
        let kind = model.of_state(shape, &format!("{prefix}{}", pascal(key)));
        let value = kind.view(&Place::field("Value", &literal(key)));
        let part = scope.claim(&pascal(key), "Part");
        format!("public {}{} {part} => {value};", if part == "Now" { "new " } else { "" }, kind.view_name())
    }));
    let docs = docs("The synchronized state of a room. Before the first snapshot its parts read as empty.");
    block(&format!("{docs}public sealed partial class {name} : dn::Synced"), &members)
}

fn subscription(
    name: &str,
    channel: &Channel<Shape>,
    events: &BTreeMap<&str, Type>,
    model: &mut Model<'_>,
) -> String {
    let mut scope = Scope::of_type(name, &format!("{OF_CHANNEL} Members"));
    let info = model.of_state(channel.info.as_ref().unwrap_or(&Shape::Any), &format!("{name}Info"));
    let infos = Type::Dictionary(Box::new(info.clone()));

    let parameters = "dn::DunlinClient client, string name, dn::SubscribeOptions? options";
    let mut members = vec![format!("internal {name}({parameters})\n    : base(client, name, options) {{ }}")];
    let own = events.iter().filter(|(route, _)| channel.events.contains(**route));
    members.extend(own.map(|(route, kind)| event(route, kind, &mut scope)));

    members.push(format!(
        "{}public {} Members => {};",
        docs("The info of each user in the channel, by ID. The first use starts presence."),
        infos.view_name(),
        infos.view(&Place::field("Presence().Value", "\"members\"")),
    ));
    if info != Type::Json {
        let setter =
            format!("public void SetInfo({} info) => base.SetInfo({});", info.name(), info.write("info"));
        members.push(
            docs("Sets this user's info as soon as possible, and again after each new subscription.")
                + &setter,
        );
    }

    block(&format!("public sealed partial class {name} : dn::Channel"), &members)
}
