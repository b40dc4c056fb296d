//! A gRPC client that calls without a pause until its standard input ends. See ../README.md.

use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};
use std::{env, io, thread};

use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;
use tonic_xds::{XdsChannelBuilder, XdsChannelConfig, XdsUri};

const PAUSE: Duration = Duration::from_millis(4);
const DEADLINE: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let target = XdsUri::parse(&env::args().nth(1).ok_or("no target")?)?;
    let channel = XdsChannelBuilder::new(XdsChannelConfig::new(target)).build_grpc_channel()?;
    let mut client = Grpc::new(channel);
    let input = thread::spawn(|| io::copy(&mut io::stdin(), &mut io::sink()));
    let (mut calls, mut last) = (0, String::new());
    while !input.is_finished() {
        let call = async {
            client.ready().await.map_err(Status::from_error)?;
            let method = PathAndQuery::from_static("/portolan.test.Backend/Name");
            let codec = ProstCodec::<(), String>::default();
            client.unary(Request::new(()), method, codec).await
        };
        let result = match timeout(DEADLINE, call).await {
            Ok(Ok(name)) => format!("answer {}", name.get_ref()),
            Ok(Err(status)) => format!("error {:?} {:?}", status.code(), status.message()),
            Err(elapsed) => format!("error {elapsed}"),
        };
        if result != last {
            println!("{:.6} {result}", UNIX_EPOCH.elapsed()?.as_secs_f64());
        }
        (calls, last) = (calls + 1, result);
        sleep(PAUSE).await;
    }
    println!("end {calls} calls");
    Ok(())
}
