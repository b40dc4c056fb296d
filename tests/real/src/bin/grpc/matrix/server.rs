//! An xDS-enabled server answers calls while its listener is published.

use std::net::{Ipv4Addr, SocketAddr};

use portolan::prelude::*;
use portolan_tests::{TestError, eventually};
use tokio::net::TcpSocket;
use tonic::Request;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;

use crate::client::{Program, TIMEOUT};
use crate::stage::Stage;

pub(super) async fn run(program: &Program) -> Result<(), TestError> {
    // A socket that does not listen keeps the system from assigning the port again, and the server can still bind it.
    let reserved = TcpSocket::new_v4()?;
    reserved.set_reuseaddr(true)?;
    reserved.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = reserved.local_addr()?;
    let mut listener = build::grpc_server_listener(match program.name {
        "grpc-java" => (Ipv4Addr::UNSPECIFIED, address.port()).into(),
        _ => address,
    });

    let stage = Stage::start().await?;
    stage.plane.publish(|out| out.add(&listener).map(drop))?;
    let _server = program.spawn(
        &["--serve", &address.to_string()],
        &stage.bootstrap(program),
    )?;
    eventually("an answer", TIMEOUT, || call(address)).await?;
    stage.plane.publish(|_| Ok::<_, TestError>(()))?;
    eventually("an error without a listener", TIMEOUT, || async {
        call(address).await.err().ok_or("the server answers")
    })
    .await?;
    // grpc-js would ignore an unchanged listener, as it does with clusters.
    listener.stat_prefix = "again".to_owned();
    stage.plane.publish(|out| out.add(&listener).map(drop))?;
    eventually("an answer after the removal", TIMEOUT, || call(address)).await?;
    Ok(())
}

/// Calls on a new connection.
async fn call(address: SocketAddr) -> Result<(), TestError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let mut client = Grpc::new(endpoint.timeout(TIMEOUT / 10).connect().await?);
    client.ready().await?;
    let method = "/portolan.test.Backend/Name".parse()?;
    let codec = ProstCodec::<(), String>::default();
    client.unary(Request::new(()), method, codec).await?;
    Ok(())
}
