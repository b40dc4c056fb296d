//! A gateway's control plane, written like the README's: a plain translator, all checks, and an awaited `publish`.
//!
//! `compare.py` starts it as `plain-server SERVICES DIRECTORY [VARIANT]...`, where the directory contains `chain.pem`
//! and `key.pem`. The server prints its address, and then reads one edit per line, such as `route 7`. It prints the
//! edit's number once the edit is published, and exits on any error.
//!
//! `benches/peers/go/plain/server` has the same interface, model and resources.

mod model;
mod translator;

use std::path::Path;
use std::time::Duration;
use std::{env, fs, io};

use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::tonic::transport::Server;

use crate::model::Model;
use crate::translator::{Endpoints, ExtraFields, Gateway};

/// The `node.cluster` of all proxies.
const GROUP: &str = "group-0";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [services, directory, variants @ ..] = arguments.as_slice() else {
        return Err(
            "usage: plain-server SERVICES DIRECTORY [endpoints] [hosts] [varying|direct]".into(),
        );
    };
    let mut model = Model::new(services.parse()?);
    let mut gateway = Gateway {
        certificate_chain: fs::read(Path::new(directory).join("chain.pem"))?.into(),
        private_key: fs::read(Path::new(directory).join("key.pem"))?.into(),
        extra_fields: ExtraFields::ConstantPatches,
        uses_shared_hosts: false,
    };
    let mut has_endpoint_translator = false;
    for variant in variants {
        match variant.as_str() {
            "endpoints" => has_endpoint_translator = true,
            "hosts" => gateway.uses_shared_hosts = true,
            "varying" => gateway.extra_fields = ExtraFields::VaryingPatches,
            "direct" => gateway.extra_fields = ExtraFields::Assignments,
            _ => return Err(format!("unknown variant: {variant}").into()),
        }
    }

    let mut builder = ControlPlane::builder(NodeCluster::default(), gateway)
        .with_all_checks(RegexLimit::ENVOY_DEFAULT);
    if has_endpoint_translator {
        builder = builder
            .with_publish_loop(|publish_loop| publish_loop.with_endpoint_translator(Endpoints));
    }
    let plane = builder.start();
    let publisher = plane.publisher();
    publisher.serve_group(&GROUP.to_owned());

    let incoming = Incoming::bind("127.0.0.1:0")?;
    println!("{}", incoming.local_addr()?);
    let router = Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(30)))
        .add_service(plane.xds().ads())
        .add_service(plane.xds().health());
    tokio::spawn(router.serve_with_incoming(incoming));

    // Blocking is harmless here, because `main` does not run on a worker thread.
    for line in io::stdin().lines() {
        let line = line?;
        let (kind, number) = line.split_once(' ').ok_or("expected KIND NUMBER")?;
        model.edit(kind, number.parse()?)?;
        if has_endpoint_translator && kind == "endpoint" {
            publisher
                .publish_with(model.clone(), Change::endpoints())
                .await?;
        } else {
            plane.publish(model.clone()).await?;
        }
        println!("{number}");
    }
    Ok(())
}
