//! Generates the gRPC client and server for the frames of `dunlin-cluster-proto`, so that no protoc and no
//! `.proto` file is needed.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    let open = Method::builder()
        .name("open")
        .route_name("Open")
        .input_type("dunlin_cluster_proto::frame::Batch")
        .output_type("dunlin_cluster_proto::frame::Batch")
        .codec_path("crate::link::BatchCodec")
        .client_streaming()
        .server_streaming()
        .build();

    let ask = Method::builder()
        .name("ask")
        .route_name("Ask")
        .input_type("dunlin_cluster_proto::frame::Batch")
        .output_type("dunlin_cluster_proto::frame::Batch")
        .codec_path("crate::link::BatchCodec")
        .build();

    let link = Service::builder()
        .name("Link")
        .package("dunlin.cluster.v1")
        .comment("A link between two nodes. Frames: `crates/dunlin-cluster-proto/docs/protocol.md`.")
        .method(open)
        .method(ask)
        .build();
    Builder::new().compile(&[link]);
}
