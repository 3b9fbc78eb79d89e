//! A mock issuer on loopback, whose response each test controls.

use std::sync::Arc;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

/// The server.
#[derive(Clone)]
pub(crate) struct Issuer {
    pub(crate) port: u16,
    /// Bytes of the response; requests wait while it is `None`.
    response: watch::Sender<Option<String>>,
    /// First lines of all requests.
    requests: watch::Sender<Vec<String>>,
}

impl Issuer {
    /// Starts a server that hangs.
    pub(crate) async fn start(tls: Option<rustls::ServerConfig>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let issuer = Self { port, response: watch::Sender::default(), requests: watch::Sender::default() };
        let (server, tls) = (issuer.clone(), tls.map(|config| TlsAcceptor::from(Arc::new(config))));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                match &tls {
                    None => drop(tokio::spawn(server.clone().serve(stream))),
                    Some(tls) => drop(
                        tls.accept(stream).await.map(|stream| tokio::spawn(server.clone().serve(stream))),
                    ),
                }
            }
        });
        issuer
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.is_ok_and(|len| len > 0) {}
        self.requests.send_modify(|requests| requests.extend(head.lines().next().map(str::to_owned)));
        let response = self.response.subscribe().wait_for(Option::is_some).await.unwrap().clone().unwrap();
        // The client may have given up.
        stream.write_all(response.as_bytes()).await.ok();
        stream.shutdown().await.ok();
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/keys/@app?code=hunter2", self.port)
    }

    /// Sets the status and body of future responses. Header lines may follow the status.
    pub(crate) fn respond(&self, status: &str, body: &str) {
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        self.response.send_replace(Some(response));
    }

    pub(crate) fn hang(&self) {
        self.response.send_replace(None);
    }

    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.borrow().clone()
    }

    /// Waits until the server has received this many requests in all.
    pub(crate) async fn wait_for_requests(&self, count: usize) {
        let mut requests = self.requests.subscribe();
        let received = requests.wait_for(|requests| requests.len() >= count);
        assert!(
            tokio::time::timeout(std::time::Duration::from_secs(20), received).await.is_ok(),
            "no request {count}"
        );
    }
}
