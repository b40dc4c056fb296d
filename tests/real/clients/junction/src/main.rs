//! A client on `junction-core` that selects an endpoint again and again until its standard input ends. See ../README.md.

use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};
use std::{env, io, thread};

use http::{HeaderMap, Method};
use junction_core::Client;
use serde_json::Value;
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_millis(4);
const DEADLINE: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let target = env::args().nth(1).ok_or("no target")?;
    let url = target.replace("xds:///", "http://").parse()?;
    // Junction has no bootstrap, so this program takes its three settings from that of gRPC.
    let bootstrap: Value = serde_json::from_str(&env::var("GRPC_XDS_BOOTSTRAP_CONFIG")?)?;
    let setting = |path: &str| {
        let text = bootstrap.pointer(path).and_then(Value::as_str);
        text.map(str::to_owned)
            .ok_or_else(|| format!("the bootstrap has no {path}"))
    };
    let server = format!("http://{}", setting("/xds_servers/0/server_uri")?);
    let client = Client::build(server, setting("/node/id")?, setting("/node/cluster")?).await?;

    let input = thread::spawn(|| io::copy(&mut io::stdin(), &mut io::sink()));
    let (mut calls, mut last, headers) = (0, String::new(), HeaderMap::new());
    while !input.is_finished() {
        let call = client.resolve_http(&Method::GET, &url, &headers);
        let result = match timeout(DEADLINE, call).await {
            Ok(Ok(endpoint)) => format!("answer {}", endpoint.addr()),
            Ok(Err(error)) => format!("error {error}").replace('\n', " "),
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
