//! Cancels a connection's statement.
//!
//! Like libpq, it keeps the request's socket open until the server closes it. `tokio-postgres` closes it at
//! once, which can crash PgBouncer 1.18.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use crate::dialer::Dialed;
use crate::tls::{Closer, Stream};

pub(crate) async fn cancel(dialed: &Dialed) -> io::Result<()> {
    let server = &dialed.server;
    match server.address {
        Some(address) => send(dialed, TcpStream::connect((address, server.port)).await?).await,
        None => {
            let path = format!("{}/.s.PGSQL.{}", server.host, server.port);
            send(dialed, UnixStream::connect(path).await?).await
        }
    }
}

async fn send<S>(Dialed { client, tls, server, .. }: &Dialed, socket: S) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let stream = Stream { socket, closer: Closer::Server };
    let handshake = tls.handshake(&server.host, Closer::Server);
    client.cancel_token().cancel_query_raw(stream, handshake).await.map_err(io::Error::other)
}
