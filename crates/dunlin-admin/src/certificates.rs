//! Expiry times of this process's certificates, for metrics and the cluster page.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use dunlin::Node;
use dunlin::internal::UsedCertificate;
use serde::Serialize;

use crate::PortState;
use crate::families::{Kind, write_family};

/// A certificate in use.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Certificate {
    /// Purpose: `clients`, `cluster`, `authority` (of the cluster), `etcd`, `etcd-authority` or `admin`.
    #[serde(rename = "use")]
    usage: &'static str,
    path: String,
    /// Expiry time as a Unix timestamp.
    expires_at: u64,
}

impl Certificate {
    fn new(used: &UsedCertificate, usage: &'static str) -> Self {
        let expires_at = used.expires_at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        Self { usage, path: used.path.display().to_string(), expires_at }
    }
}

/// Returns the certificates used by a node and by the admin port.
pub(crate) fn certificates(shared: &PortState, node: &Node) -> Vec<Certificate> {
    let of_port = shared.tls.as_ref().and_then(|tls| tls.certificate());
    let of_node = node.certificates();
    let of_node = of_node.iter().map(|used| Certificate::new(used, used.usage));
    of_node.chain(of_port.iter().map(|used| Certificate::new(used, "admin"))).collect()
}

/// Writes the expiry metric for all nodes of this process.
pub(crate) fn write(shared: &PortState, nodes: &[(Arc<str>, Arc<Node>)], text: &mut String) {
    let all: Vec<(&str, Certificate)> = nodes
        .iter()
        .flat_map(|(name, node)| {
            certificates(shared, node).into_iter().map(|certificate| (&**name, certificate))
        })
        .collect();
    let series = all.iter().map(|(node, certificate)| {
        let Certificate { usage, path, expires_at } = certificate;
        ([("node", *node), ("use", *usage), ("path", path.as_str())], *expires_at as f64)
    });
    write_family(text, "dunlin_certificate_expiry_timestamp_seconds", Kind::Gauge, series);
}
