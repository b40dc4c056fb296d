use std::io::stdin;

use bytes::Bytes;
use portolan::core::well_known::CLUSTER;
use portolan::types::Any;
use portolan::types::envoy::service::discovery::v3::DiscoveryResponse;
use prost::Message;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::Error;
use crate::resources::cluster;

/// Runs a server that only sends bytes, to measure the cost of its transport. It has the commands `load` and `cluster` of a
/// [`Server`](crate::Server). `serve` receives the encoded SotW response, and a notification for each change.
///
/// # Errors
/// The address or a command is invalid.
pub fn run_floor<F>(
    serve: impl FnOnce(TcpListener, watch::Receiver<Bytes>) -> F,
) -> Result<(), Error>
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    let runtime = Runtime::new()?;
    let _context = runtime.enter();
    let socket = TcpSocket::new_v4()?;
    socket.bind(std::env::args().nth(1).ok_or("no address")?.parse()?)?;
    let listener = socket.listen(4096)?;
    println!("{}", listener.local_addr()?);
    let response = watch::Sender::default();
    let serving = serve(listener, response.subscribe());
    runtime.spawn(async { eprintln!("the server has ended: {:?}", serving.await) });
    for line in stdin().lines() {
        let line = line?;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["load", _, size] => drop(response.send_replace(floor_response(size.parse()?))),
            ["cluster", _] => response.send_modify(|_| {}),
            _ => return Err(format!("unknown command: {line}").into()),
        }
        println!("ok");
    }
    Ok(())
}

/// The response of [`run_floor`] with this number of clusters.
#[must_use]
pub fn floor_response(clusters: usize) -> Bytes {
    let response = DiscoveryResponse {
        version_info: "1".to_owned(),
        nonce: "1".to_owned(),
        type_url: CLUSTER.to_string(),
        resources: (0..clusters)
            .map(|index| Any::pack(&cluster(index, 0)))
            .collect(),
        ..DiscoveryResponse::default()
    };
    response.encode_to_vec().into()
}
