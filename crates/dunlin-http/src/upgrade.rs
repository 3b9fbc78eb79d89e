//! Upgraded connections: the byte stream after `101 Switching Protocols` or a successful `CONNECT`.

use http::Response;
use hyper_util::rt::TokioIo;

use crate::body::ResponseBody;
use crate::error::{Error, ErrorKind};

/// The byte stream of an upgraded connection. Dropping it frees the connection's slot in the pool.
pub type Upgraded = TokioIo<hyper::upgrade::Upgraded>;

/// Takes over the connection after a 101 response or a successful `CONNECT`.
///
/// # Errors
///
/// Returns an [`Error`] if the response has no upgraded connection.
///
/// # Cancel safety
///
/// Dropping the future closes the connection.
pub async fn upgrade(response: Response<ResponseBody>) -> Result<Upgraded, Error> {
    let key = response.body().conn().map(|conn| conn.key.clone());
    let upgraded = hyper::upgrade::on(response).await.map_err(|error| {
        let error = Error::new(ErrorKind::Protocol).with_source(error).with_sent_bytes(true);
        match &key {
            Some(key) => error.with_target(key),
            None => error,
        }
    })?;
    Ok(TokioIo::new(upgraded))
}
