//! Binds the client port's addresses early in the startup, and listens on them once the services are ready.

use std::net::SocketAddr;
use std::sync::Arc;

use dunlin_files::CertificateWarning;

use super::StartError;
use crate::edge::{BoundListener, Listen, Proxies, ServerTls, TlsFiles, bind_shards};

pub(super) type Bound = (Vec<Vec<BoundListener>>, Vec<SocketAddr>, Vec<Arc<ServerTls>>);

pub(super) fn bind_all(listens: &[Listen], shard_count: usize) -> Result<Bound, StartError> {
    let mut bound: Vec<Vec<BoundListener>> = (0..shard_count).map(|_| Vec::new()).collect();
    let mut addrs = Vec::new();
    let mut acceptors = Vec::new();

    for listen in listens {
        let tls = match &listen.tls {
            None => None,
            Some(files) => Some(Arc::new(ServerTls::load(files.clone()).map_err(Arc::new)?)),
        };
        acceptors.extend(tls.clone());

        let proxies = proxies(listen)?.map(Arc::new);
        let bind_error = |source| StartError::Bind { addr: listen.addr.clone(), source: Arc::new(source) };
        let (sockets, addr) = bind_shards(&listen.addr, shard_count).map_err(bind_error)?;
        addrs.push(addr);
        for (shard, socket) in bound.iter_mut().zip(sockets) {
            shard.push(BoundListener { socket, tls: tls.clone(), proxies: proxies.clone() });
        }
    }
    Ok((bound, addrs, acceptors))
}

fn proxies(listen: &Listen) -> Result<Option<Proxies>, StartError> {
    match &*listen.proxies {
        [] => Ok(None),
        ranges => Proxies::parse(ranges, listen.proxy_header.clone())
            .map(Some)
            .map_err(|range| StartError::ProxyRange { range }),
    }
}

impl Listen {
    /// Validates the proxies and certificate files as startup would, but doesn't bind the address. Returns
    /// the reasons why clients might reject the certificate.
    ///
    /// # Errors
    ///
    /// [`StartError::ProxyRange`] or [`StartError::Tls`] if startup would fail with that error.
    pub fn check(&self) -> Result<Vec<CertificateWarning>, StartError> {
        proxies(self)?;
        let warnings = self.tls.as_ref().map(TlsFiles::check).transpose().map_err(Arc::new)?;
        Ok(warnings.unwrap_or_default())
    }
}

pub(super) fn listen_all(listens: &[Listen], bound: &[Vec<BoundListener>]) -> Result<(), StartError> {
    for (listen, listener) in bound.iter().flat_map(|shard| listens.iter().zip(shard)) {
        listener
            .listen()
            .map_err(|source| StartError::Bind { addr: listen.addr.clone(), source: Arc::new(source) })?;
    }
    Ok(())
}
