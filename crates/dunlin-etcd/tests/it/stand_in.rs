//! Mock etcd members with scripted responses, so tests don't need a server.

use std::convert::Infallible;

use http_body_util::Full;
use prost::Message;
use tokio::net::TcpListener;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

/// Starts a mock member that dispatches on the request path, such as `/etcdserverpb.KV/Put`, and returns its
/// URL. It stops with the test's runtime.
pub(crate) async fn serve(
    respond: impl Fn(&str) -> Result<Vec<u8>, Status> + Clone + Send + Sync + 'static,
) -> String {
    serve_async(move |path| std::future::ready(respond(path))).await
}

/// Like [`serve`], but for a member that responds asynchronously.
pub(crate) async fn serve_async<F: Future<Output = Result<Vec<u8>, Status>> + Send + 'static>(
    respond: impl Fn(&str) -> F + Clone + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let service = tower::service_fn(move |request: Request<_>| {
        let response = respond(request.uri().path());
        async move { Ok::<_, Infallible>(response.await.map_or_else(Status::into_http::<Body>, |body| ok(&body))) }
    });
    let routes = Routes::from(Routes::default().into_axum_router().fallback_service(service));
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    tokio::spawn(Server::builder().add_routes(routes).serve_with_incoming(incoming));
    url
}

/// Wraps a message in an uncompressed, length-prefixed response body.
fn ok(message: &[u8]) -> Response<Body> {
    let len = u32::try_from(message.len()).unwrap().to_be_bytes();
    let body = [&[0][..], &len, message].concat();
    let response = Response::builder().header("content-type", "application/grpc").header("grpc-status", "0");
    response.body(Body::new(Full::from(body))).unwrap()
}

/// Encodes a message.
pub(crate) fn encoded(message: &impl Message) -> Result<Vec<u8>, Status> {
    Ok(message.encode_to_vec())
}
