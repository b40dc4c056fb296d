//! Measures a control plane in another process, with thousands of clients on the loopback interface. It needs Linux.
//!
//! The clients share the machine with the server, so they must be cheap. They implement only the necessary part of HTTP/2,
//! and they neither store nor decode resources.

mod ads;
mod cpu_time;
mod fleet;
mod floor;
mod http2;
pub mod mesh;
pub mod mesh_server;
mod proxy;
mod resources;
mod response;
mod server;
mod sidecars;
mod sparse;
mod tls;

pub use cpu_time::CpuTime;
pub use fleet::{Fleet, Progress};
pub use floor::{FloorResponses, floor_response, run_floor};
pub use http2::{server_frames, server_preface};
pub use proxy::{Proxy, ProxyStream};
pub use resources::{assignment, cluster};
pub use response::Response;
pub use server::Server;
pub use sidecars::{MeshChange, Received, Sidecars};
pub use sparse::Sparse;
pub use tls::Certificates;

/// The error of a measurement.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The CPU time of all threads of this process, also of those that have ended. It has steps of 10 ms.
///
/// # Errors
/// The system has no `/proc`.
pub fn own_cpu_time() -> Result<std::time::Duration, Error> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let (_name, fields) = stat.rsplit_once(')').ok_or("no name in stat")?;
    let user_and_system = fields.split_whitespace().skip(11).take(2);
    let ticks: Result<u64, _> = user_and_system.map(str::parse::<u64>).sum();
    Ok(std::time::Duration::from_millis(10 * ticks?))
}

/// The name of a cluster and of its endpoints.
#[must_use]
pub fn resource_name(index: usize) -> String {
    format!("outbound|8080||service-{index:06}.production.svc.cluster.local")
}
