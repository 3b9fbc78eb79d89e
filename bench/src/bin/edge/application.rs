//! A web application that echoes the payload of each call from a gate or from Centrifugo.

use std::convert::Infallible;
use std::net::Ipv4Addr;

use anyhow::Result;
use bytes::Bytes;
use dunlin_bench::serve;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// Serves until standard input ends.
pub(super) fn run() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        serve::announce(listener.local_addr()?)?;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).ok();
                tokio::spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)),
                );
            }
        });
        tokio::task::spawn_blocking(serve::wait_for_end).await?;
        Ok(())
    })
}

async fn respond(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let (field, before, after): (&[u8], &[u8], &[u8]) = match request.uri().path() {
        "/centrifugo" => (b"\"data\":", b"{\"result\":{", b"}"),
        _ => (b"\"body\":", b"{", b""),
    };
    let call = request.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    // The payload is the last field of the call, so the end of the call is the end of a reply, too.
    let at = call.windows(field.len()).rposition(|window| window == field).unwrap_or(call.len());
    let reply = [before, call.get(at..).unwrap_or_default(), after].concat();
    Ok(Response::new(Full::new(reply.into())))
}
