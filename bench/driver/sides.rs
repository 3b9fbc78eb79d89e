//! The programs that are compared: dunlin, and the peers of each area.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Side {
    /// dunlin, which is always measured.
    #[value(skip)]
    Ours,
    /// `edge`, `game`: a server on Bun, with the same packets.
    Bun,
    /// `edge`, `cluster`: the Go framework nano.
    Nano,
    /// `edge`: raw frames on the npm package ws.
    NodeWs,
    /// `edge`: raw bytes or frames on dunlin's own poll layout; `game`: only the system calls.
    Bare,
    /// `edge`: nginx as a reverse proxy of the web application that a gate calls; `web`: of the same app.
    Nginx,
    /// `edge`: the same server without calls that hang.
    Calm,
    /// `edge`: the same server with clients that do not use resume or TLS, or with a serial service
    /// instead of a room; `game`: the same cluster with rooms that are not saved, or not scripted;
    /// `web`: the same rooms, with an app that listens behind nginx instead of being mounted.
    Plain,
    /// `game`: as many nodes without a cluster; players connect to the node of their room.
    Unconnected,
    /// `game`: dunlin with the room in TypeScript, on QuickJS.
    Scripted,
    /// `game`: the same on Node.
    OnNode,
    /// `http`: hyper's connections without a pool.
    Hyper,
    /// `http`: hyper-util's legacy client.
    HyperUtil,
    /// `http`: reqwest.
    Reqwest,
    /// `http`: Go's net/http; `rafthttp`: etcd's package, which is written in Go.
    Go,
    /// `registry`: etcd.
    Etcd,
    /// `replicated`: etcd's raftexample.
    Raftexample,
    /// `game`: Colyseus on Node, with its `ws` transport; `state`: its npm package @colyseus/schema.
    Colyseus,
    /// `game`: the same program on Bun, which replaces `ws` with its native sockets.
    ColyseusBun,
    /// `game`: a server of socket.io.
    SocketIo,
    /// `game`, `channels`: Centrifugo.
    Centrifugo,
    /// `channels`: pgbench, which calls the SQL function for publishing without a node.
    Pgbench,
    /// `channels`: Sockudo, a server of Pusher's protocol.
    Sockudo,
}

impl Side {
    /// Whether the measured program is dunlin, with any settings.
    pub(crate) const fn is_dunlin(self) -> bool {
        matches!(
            self,
            Self::Ours | Self::Calm | Self::Plain | Self::Unconnected | Self::Scripted | Self::OnNode
        )
    }

    /// Whether the measured program is Colyseus, on any runtime.
    pub(crate) const fn is_colyseus(self) -> bool {
        matches!(self, Self::Colyseus | Self::ColyseusBun)
    }

    /// Name in arguments, tables and JSON lines.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::Bun => "bun",
            Self::Nano => "nano",
            Self::NodeWs => "node-ws",
            Self::Bare => "bare",
            Self::Nginx => "nginx",
            Self::Calm => "calm",
            Self::Plain => "plain",
            Self::Unconnected => "unconnected",
            Self::Scripted => "scripted",
            Self::OnNode => "on-node",
            Self::Hyper => "hyper",
            Self::HyperUtil => "hyper-util",
            Self::Reqwest => "reqwest",
            Self::Go => "go",
            Self::Etcd => "etcd",
            Self::Raftexample => "raftexample",
            Self::Colyseus => "colyseus",
            Self::ColyseusBun => "colyseus-bun",
            Self::SocketIo => "socket-io",
            Self::Centrifugo => "centrifugo",
            Self::Pgbench => "pgbench",
            Self::Sockudo => "sockudo",
        }
    }
}
