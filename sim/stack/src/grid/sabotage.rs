//! Planted bugs, one for each rule of moves. They rewrite frames in flight, so the shipped code has none.

use std::io;

use clap::ValueEnum;
use dunlin_cluster::frame::{Batch, Said};
use dunlin_cluster::{Io, Listening, MemoryNetwork, Network};
use futures_util::future::BoxFuture;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split};

/// A bug that breaks one rule of `docs/design/008-moving-sessions.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub enum Sabotage {
    /// A gate that takes a session back announces the old epoch.
    EpochNotAnnounced,
}

impl Sabotage {
    fn apply(self, said: &mut Said) {
        match (self, said) {
            (Self::EpochNotAnnounced, Said::Rehome(rehome)) => rehome.epoch = rehome.epoch.min(2),
            _ => {}
        }
    }

    /// Copies one direction of a link, batch by batch.
    async fn relay(
        self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        loop {
            let len = from.read_u32().await?;
            if len >> 24 != 0 {
                // This connection uses gRPC, so it is no link.
                to.write_u32(len).await?;
                return tokio::io::copy(&mut from, &mut to).await.map(drop);
            }
            let mut bytes = vec![0; len as usize];
            from.read_exact(&mut bytes).await?;
            let mut batch = Batch::read(bytes.into()).map_err(io::Error::other)?;
            batch.frames.iter_mut().filter_map(|frame| frame.said.as_mut()).for_each(|said| self.apply(said));
            to.write_u32(batch.encoded_len() as u32).await?;
            to.write_all(&batch.encode_to_vec()).await?;
        }
    }
}

#[derive(Debug)]
pub(super) struct SabotagedNetwork {
    pub(super) network: MemoryNetwork,
    pub(super) sabotage: Option<Sabotage>,
}

impl Network for SabotagedNetwork {
    fn listen(&self, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Listening>>> {
        self.network.listen(addr)
    }

    fn dial(&self, from: &str, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        let dialing = self.network.dial(from, addr);
        let Some(sabotage) = self.sabotage else { return dialing };
        Box::pin(async move {
            let (near, far) = duplex(256 * 1024);
            let ((from_opener, to_opener), (from_other, to_other)) = (split(far), split(dialing.await?));
            tokio::spawn(async move {
                tokio::select! {
                    _ = sabotage.relay(from_opener, to_other) => {}
                    _ = sabotage.relay(from_other, to_opener) => {}
                }
            });
            Ok(Box::new(near) as Box<dyn Io>)
        })
    }
}
