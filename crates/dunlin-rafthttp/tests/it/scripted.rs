//! A mock peer that records requests and returns canned responses.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// The response to a request, or `None` to never respond.
pub(crate) type ScriptedResponse = Option<Response<Full<Bytes>>>;

/// An HTTP server that follows a script.
#[derive(Debug, Clone)]
pub(crate) struct Scripted {
    pub(crate) url: String,
    asked: Arc<Mutex<Vec<(Parts, Bytes)>>>,
}

impl Scripted {
    pub(crate) async fn start(
        respond: impl Fn(&Parts) -> ScriptedResponse + Clone + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let scripted = Self { url, asked: Arc::default() };
        let asked = scripted.asked.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (asked, respond) = (asked.clone(), respond.clone());
                let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                    let (asked, respond) = (asked.clone(), respond.clone());
                    async move {
                        let (head, body) = request.into_parts();
                        let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
                        let response = respond(&head);
                        asked.lock().unwrap().push((head, body));
                        match response {
                            Some(response) => Ok::<_, Infallible>(response),
                            None => std::future::pending().await,
                        }
                    }
                });
                let connection = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service);
                tokio::spawn(async { connection.await.ok() });
            }
        });
        scripted
    }

    /// Starts a peer that responds to every request with `status` and no version.
    pub(crate) async fn responding(status: StatusCode) -> Self {
        Self::start(move |_| Some(with_status(status))).await
    }

    /// The `POST` requests that it received.
    pub(crate) fn posts(&self) -> Vec<(Parts, Bytes)> {
        let asked = self.asked.lock().unwrap();
        asked.iter().filter(|(head, _)| head.method == http::Method::POST).cloned().collect()
    }

    /// The requests for this path.
    pub(crate) fn asked(&self, path: &str) -> Vec<(Parts, Bytes)> {
        let asked = self.asked.lock().unwrap();
        asked.iter().filter(|(head, _)| head.uri.path().starts_with(path)).cloned().collect()
    }
}

pub(crate) fn with_status(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    *response.status_mut() = status;
    response
}

/// Builds a response with a version header, so that the dialer looks at the status.
pub(crate) fn with_version(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = with_status(status);
    response.headers_mut().insert("x-server-version", "3.5.0".parse().unwrap());
    response
}
