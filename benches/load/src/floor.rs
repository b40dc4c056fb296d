use std::io::stdin;

use bytes::Bytes;
use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::types::Any;
use portolan::types::envoy::service::discovery::v3::DiscoveryResponse;
use prost::Message;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::Error;
use crate::resources::{assignment, cluster};

/// The encoded SotW responses of a server without xDS.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FloorResponses {
    /// One for each of a client's first requests.
    pub first: Vec<Bytes>,
    /// The response after a change.
    pub change: Bytes,
}

/// Runs a server that only sends bytes, to measure the cost of its transport. It has the commands `load`, `cluster` and
/// `endpoints` of a [`Server`](crate::Server). `prepare` converts each encoded response once. `serve` receives the results, and a
/// notification for each change.
///
/// # Errors
/// The address or a command is invalid.
pub fn run_floor<F>(
    prepare: fn(Bytes) -> Bytes,
    serve: impl FnOnce(TcpListener, watch::Receiver<FloorResponses>) -> F,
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
    let mut size = 0;
    for line in stdin().lines() {
        let line = line?;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["load", _, clusters] => {
                size = clusters.parse()?;
                let change = prepare(floor_response(size));
                response.send_replace(FloorResponses {
                    first: vec![change.clone()],
                    change,
                });
            }
            ["endpoints", "0"] => response.send_modify(|responses| {
                let endpoints = |len| {
                    prepare(encode(&ENDPOINT, len, |index| {
                        Any::pack(&assignment(index, 0))
                    }))
                };
                responses.first.push(endpoints(size));
                responses.change = endpoints(1);
            }),
            ["cluster" | "endpoints", _] => response.send_modify(|_| {}),
            _ => return Err(format!("unknown command: {line}").into()),
        }
        println!("ok");
    }
    Ok(())
}

/// The response of [`run_floor`] with this number of clusters.
#[must_use]
pub fn floor_response(clusters: usize) -> Bytes {
    encode(&CLUSTER, clusters, |index| Any::pack(&cluster(index, 0)))
}

fn encode(url: &TypeUrl, len: usize, resource: fn(usize) -> Any) -> Bytes {
    let response = DiscoveryResponse {
        version_info: "1".to_owned(),
        nonce: "1".to_owned(),
        type_url: url.to_string(),
        resources: (0..len).map(resource).collect(),
        ..DiscoveryResponse::default()
    };
    response.encode_to_vec().into()
}
