//! Tests of the registry's public API with running members, which use the loopback interface and temporary
//! directories.
#![cfg(test)]

mod backup;
mod conformance;
mod group;
mod grpc;
mod guarded;
mod http;
mod locks;
mod regrouped;
mod restart;
mod running;
mod shared_log;
mod storage;
mod stored;
mod wrong;
