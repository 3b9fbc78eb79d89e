//! The clients, with a common trait.

use std::future::Future;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use dunlin_etcd::client::Etcd;
use dunlin_etcd::messages::{PutRequest, RangeRequest, WatchCreateRequest, WatchResponse};
use dunlin_http::{RequestBody, Transport};
use dunlin_registry::grpc::RemoteRegistry;
use dunlin_registry::store::KeyRange;
use dunlin_registry::{Consistency, Registry as _, RegistryExt as _};
use http::{Method, Request};
use http_body_util::BodyExt as _;
use tonic::transport::{Channel, Endpoint};

/// A client with a connection of its own.
pub trait Client: Send + Sized + 'static {
    /// A client of the first of these members.
    ///
    /// # Errors
    ///
    /// When a URL is malformed.
    fn new(members: &[String]) -> Result<Self>;

    /// Puts a key. The call returns after a quorum has written it to the disk.
    fn put(&mut self, key: String, value: Vec<u8>) -> impl Future<Output = Result<()>> + Send;

    /// Reads a key and returns the length of its value.
    fn get(&mut self, key: String, is_stale: bool) -> impl Future<Output = Result<usize>> + Send;
}

/// A client of a store that has watches.
pub trait Watching: Client {
    /// A watch of one key.
    type Watch: Watch;

    /// Watches a key. The watch has begun when the call returns.
    fn watch(&mut self, key: String) -> impl Future<Output = Result<Self::Watch>> + Send;
}

/// A watch of one key.
pub trait Watch: Send + 'static {
    /// Value of the next event.
    fn next(&mut self) -> impl Future<Output = Result<Vec<u8>>> + Send;
}

/// Client of dunlin's registry.
#[derive(Debug)]
pub struct Dunlin(RemoteRegistry);

impl Client for Dunlin {
    fn new(members: &[String]) -> Result<Self> {
        Ok(Self(RemoteRegistry::new(members.iter().map(String::as_str))?))
    }

    async fn put(&mut self, key: String, value: Vec<u8>) -> Result<()> {
        self.0.put(key, value, 0).await?;
        Ok(())
    }

    async fn get(&mut self, key: String, is_stale: bool) -> Result<usize> {
        let consistency = if is_stale { Consistency::Stale } else { Consistency::Linearizable };
        let (response, _) = self.0.range(KeyRange::key(key), 1, consistency).await?;
        Ok(response.entries.first().context("there is no such key")?.value.len())
    }
}

impl Watching for Dunlin {
    type Watch = dunlin_registry::Watch;

    async fn watch(&mut self, key: String) -> Result<dunlin_registry::Watch> {
        Ok(self.0.watch(KeyRange::key(key), 0).await?)
    }
}

impl Watch for dunlin_registry::Watch {
    async fn next(&mut self) -> Result<Vec<u8>> {
        Ok(Self::next(self).await?.entry.value.to_vec())
    }
}

impl Client for Etcd {
    fn new(members: &[String]) -> Result<Self> {
        let first = members.first().context("no member is given")?;
        let channel: Channel = Endpoint::from_shared(first.clone())?.tcp_nodelay(true).connect_lazy();
        Ok(Self::new(channel))
    }

    async fn put(&mut self, key: String, value: Vec<u8>) -> Result<()> {
        // Only new events are requested; dunlin's registry would send earlier ones only on request.
        let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        Self::put(self, request).await?;
        Ok(())
    }

    async fn get(&mut self, key: String, is_stale: bool) -> Result<usize> {
        let request = RangeRequest { key: key.into(), serializable: is_stale, ..RangeRequest::default() };
        let response = self.range(request).await?;
        Ok(response.kvs.first().context("there is no such key")?.value.len())
    }
}

impl Watching for Etcd {
    type Watch = EtcdWatch;

    async fn watch(&mut self, key: String) -> Result<EtcdWatch> {
        let create = WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
        let mut stream = Self::watch(self, create).await?;
        match stream.message().await? {
            Some(first) if first.created => Ok(EtcdWatch { stream, values: Vec::new() }),
            _ => bail!("the watch did not begin"),
        }
    }
}

/// A watch of etcd's.
#[derive(Debug)]
pub struct EtcdWatch {
    stream: tonic::Streaming<WatchResponse>,
    values: Vec<Bytes>,
}

impl Watch for EtcdWatch {
    async fn next(&mut self) -> Result<Vec<u8>> {
        while self.values.is_empty() {
            let response = self.stream.message().await?.context("the watch has ended")?;
            self.values =
                response.events.into_iter().rev().filter_map(|event| Some(event.kv?.value)).collect();
        }
        Ok(self.values.pop().context("an event without a value")?.to_vec())
    }
}

/// Client of a store with the HTTP routes of etcd's raftexample.
#[derive(Debug)]
pub struct Http {
    url: String,
    transport: Transport,
}

impl Http {
    async fn send(&self, method: Method, key: &str, body: Vec<u8>) -> Result<Bytes> {
        let request = Request::builder().method(method).uri(format!("{}/{key}", self.url));
        let response = self.transport.round_trip(request.body(RequestBody::from(body))?).await?;
        ensure!(response.status().is_success(), "status {}", response.status());
        Ok(response.into_body().collect().await?.to_bytes())
    }
}

impl Client for Http {
    fn new(members: &[String]) -> Result<Self> {
        let url = members.first().context("no member is given")?.clone();
        Ok(Self { url, transport: Transport::builder().build() })
    }

    async fn put(&mut self, key: String, value: Vec<u8>) -> Result<()> {
        self.send(Method::PUT, &key, value).await.map(drop)
    }

    /// The store decides whether a read can be stale.
    async fn get(&mut self, key: String, _is_stale: bool) -> Result<usize> {
        Ok(self.send(Method::GET, &key, Vec::new()).await?.len())
    }
}
