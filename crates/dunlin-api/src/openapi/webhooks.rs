//! The requests that nodes send to web applications, as `webhooks` of the description. `dunlin-bridge` sends them; `.ci/openapi` compares both.

use serde_json::{Value, json};

/// The operations that a web application offers.
pub(super) fn operations() -> Value {
    let header = |name: &str| json!({ "name": name, "in": "header", "required": true, "schema": { "type": "string" } });
    let content = |name: &str| json!({ "application/json": { "schema": reference(name) } });
    let operation = |id: &str, summary: &str, body: &str, success: Value| {
        json!({ "post": {
            "operationId": id,
            "summary": summary,
            "description": "Signed with the secret of the application, as Standard Webhooks specifies.",
            "tags": ["application"],
            "security": [],
            "parameters": (["webhook-id", "webhook-timestamp", "webhook-signature"].map(header)),
            "requestBody": { "required": true, "content": content(body) },
            "responses": { "200": success },
        } })
    };
    let reply = json!({ "description": "The reply", "content": content("ServiceReply") });
    let taken = json!({ "description": "The events are taken; each status 2xx means that" });
    json!({
        "call": operation("answerCall", "A client calls an HTTP service, connects, or subscribes", "ServiceCall", reply),
        "events": operation("receiveEvents", "Sessions, groups, channels or nodes have changed", "WebhookEvents", taken),
    })
}

/// The schemas of these operations, by name.
pub(super) fn schemas() -> impl Iterator<Item = (String, Value)> {
    let events = list(reference("WebhookEvent"), "The events of one node, in their order.");
    let schemas = [
        ("ServiceCall", call()),
        ("ServiceReply", reply()),
        ("ReplyPush", push()),
        ("WebhookEvents", object(&["events"], json!({ "events": events }))),
        ("WebhookEvent", event()),
        ("WebhookData", data()),
    ];
    schemas.into_iter().map(|(name, schema)| (name.to_owned(), schema))
}

fn call() -> Value {
    let fields = json!({
        "route": of("string", "The route, such as `Chat.say`."),
        "kind": of("string", "`request`, `notify`, `login` for a client that connects, or `subscribe` for a channel."),
        "session": of("string", "Id of the session; `0` for a call without a client."),
        "uid": nullable("string", "User ID, or `null` before the login."),
        "attributes": map(true, "The attributes of the session."),
        "claims": map(true, "The claims of the session's login, if it has any, such as those of its token."),
        "address": nullable("string", "IP address of the client."),
        "headers": map(json!({ "type": "string" }), "The configured headers of a client that connects."),
        "body": { "description": "The payload. For `subscribe` an object with `channel`, its `key`, and the `data` of the client." },
        "body_base64": of("string", "The payload in place of `body`, if the serializer is not JSON."),
    });
    object(&["route", "kind", "session", "uid", "attributes", "address"], fields)
}

fn reply() -> Value {
    let names = |description| list(json!({ "type": "string" }), description);
    let fields = json!({
        "logout": of("boolean", "With `true`, logs the session out."),
        "uid": of("string", "Logs the session in as this user."),
        "expires_in": of("number", "Only for `login`: seconds after which the session ends, unless its login is renewed."),
        "set": map(true, "Attributes of the session; `null` removes one."),
        "leave": names("Groups that the session leaves."),
        "join": names("Groups that the session joins."),
        "push": list(reference("ReplyPush"), "Events for clients."),
        "body": { "description": "The answer to the client." },
        "body_base64": of("string", "The answer in place of `body`, if the serializer is not JSON."),
        "kick": of("string", "Ends the session with this reason, after the answer."),
        "info": { "description": "Only for `subscribe`, whose reply has no other fields than this, `hidden` and `may_send`: what presence shows of the user." },
        "hidden": of("boolean", "Only for `subscribe`: with `true`, presence does not list the user."),
        "may_send": of("boolean", "Only for `subscribe`: whether the client may publish. Default: as the namespace is configured."),
    });
    object(&[], fields)
}

fn push() -> Value {
    let fields = json!({
        "event": of("string", "Name of the event. It is for the caller, or for one of `group`, `user`, `users`, `session`, `channel` and `channels`."),
        "body": { "description": "Payload of the event." },
        "body_base64": of("string", "Payload in place of `body`, if the serializer is not JSON."),
        "group": of("string", "All members of this group."),
        "user": of("string", "All sessions of this user."),
        "users": list(json!({ "type": "string" }), "All sessions of these users."),
        "session": of("string", "One session."),
        "except_caller": of("boolean", "With `true`, the session of the call does not get the event."),
        "channel": of("string", "The channel to which the event is published, without other receivers and `except_caller`."),
        "channels": list(json!({ "type": "string" }), "Several such channels."),
        "id": of("string", "For channels: the event is not published while the history has an item with this id."),
        "author": of("string", "For channels: the user whose content the item is, for `erase`."),
        "passing": of("boolean", "For channels: with `true`, only present subscribers get the event, and no history keeps it."),
    });
    object(&["event"], fields)
}

fn event() -> Value {
    let fields = json!({
        "id": of("string", "The same for each repetition of the event."),
        "type": of("string", "Such as `session.closed` or `group.empty`. Later versions may add types."),
        "time": of("string", "Time of the event, as in RFC 3339."),
        "data": reference("WebhookData"),
    });
    object(&["id", "type", "time", "data"], fields)
}

fn data() -> Value {
    let fields = json!({
        "session": of("string", "For `session.*`: id of the session."),
        "uid": nullable("string", "For `session.*` and `presence.*`: user ID."),
        "address": nullable("string", "For `session.*`: IP address of the client."),
        "node": of("string", "For `session.*` and `node.*`: id of the process."),
        "from": of("string", "For `session.moved`: id of the previous gate."),
        "reason": of("string", "For `session.closed`: the cause, such as `client` or `kicked`."),
        "seconds": of("integer", "For `session.closed`: age of the session."),
        "group": of("string", "For `group.*`: name of the group."),
        "channel": of("string", "For `channel.*` and `presence.*`: name of the channel."),
        "info": { "description": "For `presence.joined`: what presence shows of the user." },
        "name": of("string", "For `node.*`: name of the node."),
        "count": of("integer", "For `events.lost`: number of lost events; 0 if it is unknown."),
    });
    object(&[], fields)
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn of(kind: &str, description: &str) -> Value {
    json!({ "type": kind, "description": description })
}

fn nullable(kind: &str, description: &str) -> Value {
    json!({ "type": [kind, "null"], "description": description })
}

fn list(items: impl Into<Value>, description: &str) -> Value {
    json!({ "type": "array", "items": items.into(), "description": description })
}

fn map(values: impl Into<Value>, description: &str) -> Value {
    json!({ "type": "object", "additionalProperties": values.into(), "description": description })
}

fn object(required: &[&str], fields: impl Into<Value>) -> Value {
    json!({ "type": "object", "required": required, "properties": fields.into() })
}
