//! Generates the gRPC clients and servers for the messages in `src/messages.rs`, without needing protoc or a
//! `.proto` file.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    Builder::new().compile(&[master(), member(), sibling()]);
}

/// nano's registration service.
fn master() -> Service {
    let methods = [
        ("register", "Register", "RegisterRequest", "RegisterResponse"),
        ("unregister", "Unregister", "UnregisterRequest", "UnregisterResponse"),
        ("heartbeat", "Heartbeat", "HeartbeatRequest", "HeartbeatResponse"),
    ];
    service("clusterpb", "Master", &methods)
}

/// The nano service that every node runs.
fn member() -> Service {
    let methods = [
        ("handle_request", "HandleRequest", "RequestMessage", "MemberHandleResponse"),
        ("handle_notify", "HandleNotify", "NotifyMessage", "MemberHandleResponse"),
        ("handle_push", "HandlePush", "PushMessage", "MemberHandleResponse"),
        ("handle_response", "HandleResponse", "ResponseMessage", "MemberHandleResponse"),
        ("new_member", "NewMember", "NewMemberRequest", "NewMemberResponse"),
        ("del_member", "DelMember", "DelMemberRequest", "DelMemberResponse"),
        ("session_closed", "SessionClosed", "SessionClosedRequest", "SessionClosedResponse"),
        ("close_session", "CloseSession", "CloseSessionRequest", "CloseSessionResponse"),
    ];
    service("clusterpb", "Member", &methods)
}

/// The service through which dunlin nodes agree on where a Go node's calls run.
fn sibling() -> Service {
    let methods = [
        ("ping", "Ping", "PingRequest", "PingResponse"),
        ("claim", "Claim", "ClaimRequest", "ClaimResponse"),
        ("visit", "Visit", "ClaimRequest", "MemberHandleResponse"),
        ("leave", "Leave", "LeaveRequest", "MemberHandleResponse"),
        ("relay", "Relay", "RelayRequest", "MemberHandleResponse"),
        ("ended", "Ended", "EndedRequest", "MemberHandleResponse"),
    ];
    service("dunlin.nano", "Sibling", &methods)
}

fn service(package: &str, name: &str, methods: &[(&str, &str, &str, &str)]) -> Service {
    let service = Service::builder()
        .name(name)
        .package(package)
        .comment("Messages: `crates/dunlin-nano/docs/protocol.md`.");
    let methods = methods.iter().map(|(name, route, input, output)| {
        Method::builder()
            .name(*name)
            .route_name(*route)
            .input_type(format!("crate::messages::{input}"))
            .output_type(format!("crate::messages::{output}"))
            .codec_path("tonic_prost::ProstCodec")
            .build()
    });
    methods.fold(service, tonic_build::manual::ServiceBuilder::method).build()
}
