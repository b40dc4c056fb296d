//! The Envoy bootstrap for this control plane.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use portolan::files::{WriteError, to_yaml};
use portolan::prelude::*;

/// The address of Envoy's admin interface.
pub(crate) const ADMIN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9901);

/// A bootstrap for a control plane at `address`.
pub(crate) fn yaml(address: SocketAddr) -> Result<String, WriteError> {
    let server = build::static_cluster("control_plane", [address]);
    let node = build::node("quickstart", "quickstart");
    to_yaml(&build::bootstrap(node, server).with_admin(ADMIN))
}

/// Prints how to start Envoy with the bootstrap.
pub(crate) fn explain(bootstrap: &str) {
    println!("\nsave this as envoy.yaml:\n\n{bootstrap}");
    println!("then run: envoy -c envoy.yaml");
    println!("without Envoy, run the quickstart with --demo-client\n");
}
