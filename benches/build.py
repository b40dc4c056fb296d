"""Measures the cost of depending on Portolan: the builds of the README's program, beside a plain tonic server with `envoy-types`.

    python3 benches/build.py              # debug builds
    python3 benches/build.py --release

Each program is a new package with cargo's default profiles and the versions in our Cargo.lock. Downloads do not count. The incremental
build follows an edit of `main.rs`. Needs Linux and `strip`.
"""

import json
import re
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
MANIFEST = """\
[package]
name = "program"
edition = "2024"
rust-version = "1.100"

[workspace]

[dependencies]
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
tracing-subscriber = "0.3"
"""
PLAIN_DEPENDENCIES = """\
envoy-types = "0.8"
prost = "0.14"
tokio-stream = "0.1"
tonic = "0.14"
"""
PLAIN = """\
use std::pin::Pin;

use envoy_types::pb::envoy::config::cluster::v3::Cluster;
use envoy_types::pb::envoy::service::discovery::v3::aggregated_discovery_service_server::*;
use envoy_types::pb::envoy::service::discovery::v3::*;
use envoy_types::pb::google::protobuf::Any;
use prost::Message;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

struct Ads;

#[tonic::async_trait]
impl AggregatedDiscoveryService for Ads {
    type StreamAggregatedResourcesStream = Responses<DiscoveryResponse>;
    type DeltaAggregatedResourcesStream = Responses<DeltaDiscoveryResponse>;

    async fn stream_aggregated_resources(
        &self,
        requests: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Responses<DiscoveryResponse>>, Status> {
        let respond = |request: Result<DiscoveryRequest, Status>| {
            let type_url = request?.type_url;
            let mut cluster = Cluster::default();
            cluster.name = "web".into();
            let mut resource = Any::default();
            resource.type_url = type_url.clone();
            resource.value = cluster.encode_to_vec();
            let mut response = DiscoveryResponse::default();
            response.type_url = type_url;
            response.resources = vec![resource];
            Ok(response)
        };
        Ok(Response::new(Box::pin(requests.into_inner().take(1).map(respond))))
    }

    async fn delta_aggregated_resources(
        &self,
        _: Request<Streaming<DeltaDiscoveryRequest>>,
    ) -> Result<Response<Responses<DeltaDiscoveryResponse>>, Status> {
        Err(Status::unimplemented("delta"))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let ads = AggregatedDiscoveryServiceServer::new(Ads);
    tonic::transport::Server::builder().add_service(ads).serve("127.0.0.1:18000".parse()?).await?;
    Ok(())
}
"""


def build(package: Path, flags: list[str]) -> str:
    """Returns the wall time and the CPU time."""

    def cpu() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    began, before = time.monotonic(), cpu()
    command = ["cargo", "build", "--quiet", "--target-dir=target", *flags]
    subprocess.run(command, cwd=package, check=True)
    return f"{time.monotonic() - began:.1f} s, {cpu() - before:.1f} s"


def slowest(package: Path) -> str:
    """The crates that took longest, from cargo's report."""
    report = (package / "target/cargo-timings/cargo-timing.html").read_text()
    found = re.search(r"const UNIT_DATA = (\[.*?\]);", report, re.DOTALL)
    units = json.loads(found[1]) if found else []
    units.sort(key=lambda unit: -unit["duration"])
    return ", ".join(f"{unit['name']} {unit['duration']:.0f} s" for unit in units[:6])


def measure(name: str, dependencies: str, source: str, flags: list[str]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        package = Path(directory)
        (package / "src").mkdir()
        (package / "src/main.rs").write_text(source)
        (package / "Cargo.toml").write_text(MANIFEST + dependencies)
        shutil.copy(ROOT / "Cargo.lock", package)
        subprocess.run(["cargo", "fetch", "--quiet"], cwd=package, check=True)
        cold = build(package, [*flags, "--timings"])
        (package / "src/main.rs").write_text(source.replace("18000", "18001"))
        incremental = build(package, flags)
        program = package / "target" / ("release" if flags else "debug") / "program"
        subprocess.run(["strip", program], check=True)
        size = f"{program.stat().st_size / 2**20:.1f} MiB"
        print(f"| {name} | {cold} | {incremental} | {size} | {slowest(package)} |")


def main() -> None:
    flags = sys.argv[1:]
    if flags not in ([], ["--release"]):
        sys.exit(__doc__)
    print("| program | cold: time, CPU | incremental | stripped | slowest crates |")
    print("|---|--:|--:|--:|---|")
    portolan = f'portolan = {{ path = "{ROOT / "crates/portolan"}" }}\n'
    program = (ROOT / "examples/src/bin/embed_in_tonic.rs").read_text()
    measure("Portolan", portolan, program, flags)
    measure("tonic and `envoy-types`", PLAIN_DEPENDENCIES, PLAIN, flags)


if __name__ == "__main__":
    main()
