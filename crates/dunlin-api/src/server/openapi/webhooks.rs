//! The description's `webhooks`: the requests that nodes send to web applications.
//! `interop/openapi/run` checks that it matches what `http_services/` and `webhooks/` send.

use serde_json::{Value, json};

/// The operations that a web application implements.
pub(super) fn operations() -> Value {
    let header = |name: &str| json!({ "name": name, "in": "header", "required": true, "schema": { "type": "string" } });
    let content = |name: &str| json!({ "application/json": { "schema": reference(name) } });
    let operation = |id: &str, summary: &str, body: &str, success: Value| {
        json!({ "post": {
            "operationId": id,
            "summary": summary,
            "description": "Signed with the application's secret, following Standard Webhooks.",
            "tags": ["application"],
            "security": [],
            "parameters": (["webhook-id", "webhook-timestamp", "webhook-signature"].map(header)),
            "requestBody": { "required": true, "content": content(body) },
            "responses": { "200": success },
        } })
    };

    let reply = json!({ "description": "The reply", "content": content("ServiceReply") });
    let taken = json!({ "description": "Any 2xx status acknowledges the events" });
    json!({
        "call": operation("answerCall", "A client calls an HTTP service, connects, or subscribes", "ServiceCall", reply),
        "events": operation("receiveEvents", "Sessions, groups, channels or nodes have changed", "WebhookEvents", taken),
    })
}

/// The schemas of these operations, by name.
pub(super) fn schemas() -> impl Iterator<Item = (String, Value)> {
    let events = list(reference("WebhookEvent"), "One node's events, in order.");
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
        "session": of("string", "The session ID, or `0` for a server-side call."),
        "uid": nullable("string", "The user ID, or `null` before login."),
        "attributes": map(true, "The session's attributes."),
        "claims": map(true, "The session's login claims, if any, such as those in its token."),
        "address": nullable("string", "The client's IP address."),
        "headers": map(json!({ "type": "string" }), "The configured headers from a connecting client."),
        "body": { "description": "The payload. For `subscribe`, an object with `channel`, its `key`, and the client's `data`." },
        "body_base64": of("string", "Replaces `body` if the serializer is not JSON."),
    });
    object(&["route", "kind", "session", "uid", "attributes", "address"], fields)
}

fn reply() -> Value {
    let names = |description| list(json!({ "type": "string" }), description);
    let fields = json!({
        "logout": of("boolean", "If `true`, logs the session out."),
        "uid": of("string", "Logs the session in as this user."),
        "claims": map(true, "Only with `uid`: claims, which rooms and channels read like a token's."),
        "expires_in": of("number", "Only for `login`: seconds after which the session ends, unless its login is renewed."),
        "set": map(true, "Session attributes to set; `null` removes one."),
        "leave": names("Groups that the session leaves."),
        "join": names("Groups that the session joins."),
        "push": list(reference("ReplyPush"), "Events for clients."),
        "body": { "description": "The response to the client." },
        "body_base64": of("string", "Replaces `body` if the serializer is not JSON."),
        "kick": of("string", "Ends the session with this reason, after the response."),
        "info": { "description": "Only for `subscribe`: the user's presence info. That reply can only contain `info`, `hidden` and `may_send`." },
        "hidden": of("boolean", "Only for `subscribe`: if `true`, hides the user from presence."),
        "may_send": of("boolean", "Only for `subscribe`: whether the client may publish. Default: the namespace's setting."),
    });

    object(&[], fields)
}

fn push() -> Value {
    let fields = json!({
        "event": of("string", "The event name. The event goes to the caller, unless you set `group`, `user`, `users`, `session`, `channel` or `channels`."),
        "body": { "description": "The event's payload." },
        "body_base64": of("string", "Replaces `body` if the serializer is not JSON."),
        "group": of("string", "All members of this group."),
        "user": of("string", "All sessions of this user."),
        "users": list(json!({ "type": "string" }), "All sessions of these users."),
        "session": of("string", "One session."),
        "except_caller": of("boolean", "If `true`, excludes the calling session."),
        "channel": of("string", "The channel to publish to. Excludes other recipients and `except_caller`."),
        "channels": list(json!({ "type": "string" }), "Several such channels."),
        "id": of("string", "For channels: skips a duplicate with this ID. A different item fails."),
        "author": of("string", "For channels: the item's author, for `erase`."),
        "passing": of("boolean", "For channels: if `true`, the event is ephemeral and only reaches current subscribers."),
    });
    object(&["event"], fields)
}

fn event() -> Value {
    let fields = json!({
        "id": of("string", "The event ID, which stays the same across retries."),
        "type": of("string", "Such as `session.closed` or `group.empty`. Later versions may add types."),
        "time": of("string", "The event's time, in RFC 3339 format."),
        "data": reference("WebhookData"),
    });
    object(&["id", "type", "time", "data"], fields)
}

fn data() -> Value {
    let fields = json!({
        "session": of("string", "For `session.*`: the session ID."),
        "uid": nullable("string", "For `session.*` and `presence.*`: user ID."),
        "address": nullable("string", "For `session.*`: the client's IP address."),
        "node": of("string", "For `session.*` and `node.*`: the ID of the node's process."),
        "from": of("string", "For `session.moved`: the previous gate's ID."),
        "reason": of("string", "For `session.closed`: the cause, such as `client` or `kicked`."),
        "seconds": of("integer", "For `session.closed`: the session's age."),
        "group": of("string", "For `group.*`: the group name."),
        "channel": of("string", "For `channel.*` and `presence.*`: the channel name."),
        "info": { "description": "For `presence.joined`: the user's presence info." },
        "name": of("string", "For `node.*`: the node name."),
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
