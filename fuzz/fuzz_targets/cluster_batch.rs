//! Arbitrary batches of frames between nodes: no panic, and a decoded batch can be encoded and decodes to the same value.
#![no_main]

use dunlin_cluster_proto::frame::{BATCH_FRAMES_MAX, Batch};
use libfuzzer_sys::fuzz_target;
use prost::Message;

fuzz_target!(|data: &[u8]| {
    let Ok(batch) = Batch::read(data.to_vec().into()) else { return };
    assert!(batch.frames.len() <= BATCH_FRAMES_MAX);
    for frame in &batch.frames {
        assert!(frame.size() > 0);
    }
    assert_eq!(Batch::read(batch.encode_to_vec().into()).expect("an encoded value is valid"), batch);
});
