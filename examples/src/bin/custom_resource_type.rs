//! A custom resource type: feature flags, served over ADS like Envoy's types.
//!
//! ```text
//! cargo run -p portolan-examples --bin custom_resource_type
//! ```
//!
//! A client subscribes to all flags by a request without names, as ztunnel does with its types. The server sends all
//! flags, then the one that changed, then the name of the one that was removed.
//!
//! A flag has a `HashMap`, so equal flags have different bytes. A `MapSorter` gives them equal versions.

use std::collections::HashMap;
use std::error::Error;
use std::net::SocketAddr;

use portolan::core::node_hash::Constant;
use portolan::core::{ResourceType, TypeUrl};
use portolan::prelude::*;
use portolan::resources::MapSorter;
use portolan_examples::{DemoClient, node};
use prost::Message;

const FLAG: TypeUrl = TypeUrl::from_static("type.googleapis.com/example.v1.FeatureFlag");

/// The descriptors of `proto/flags.proto`. `prost-build` writes them with `file_descriptor_set_path`.
const DESCRIPTORS: &[u8] = include_bytes!("../../proto/flags.binpb");

/// The message as `prost-build` generates it. Your version of prost can differ from Portolan's.
#[derive(Clone, PartialEq, Message)]
struct FeatureFlag {
    #[prost(string, tag = "1")]
    name: String,
    /// The percentage of users that have the feature.
    #[prost(uint32, tag = "2")]
    percent: u32,
    /// Other percentages, by country.
    #[prost(map = "string, uint32", tag = "3")]
    countries: HashMap<String, u32>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let sorter = MapSorter::new().with_descriptors(DESCRIPTORS)?;
    // The model is the list of flags. All nodes receive the same flags.
    let translate = move |flags: &Vec<FeatureFlag>, _: &&'static str, out: &mut SnapshotBuilder| {
        for flag in flags {
            out.insert(sorter.resource(FLAG, &flag.name, flag.encode_to_vec())?)?;
        }
        Ok::<_, BoxError>(())
    };
    // An unregistered type is served too, but only by name or `*`: a request without names would subscribe to nothing.
    let flags = ResourceType::new(FLAG, "FlagDS").with_legacy_wildcard(true);
    let plane = ControlPlane::builder(Constant::new("all"), translate)
        .with_resource_type(flags)
        .start();

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));

    follow(address, &plane).await
}

/// Publishes three models and prints each response.
async fn follow(
    server: SocketAddr,
    plane: &ControlPlane<Vec<FeatureFlag>, &'static str>,
) -> Result<(), Box<dyn Error>> {
    let mut client = DemoClient::connect(server, node("shop-1")).await?;
    client.subscribe(&FLAG, &[""; 0]).await;
    for model in [
        vec![
            flag("checkout", 10),
            flag("dark-mode", 50),
            flag("reviews", 100),
        ],
        vec![
            flag("checkout", 20),
            flag("dark-mode", 50),
            flag("reviews", 100),
        ],
        vec![flag("checkout", 20), flag("dark-mode", 50)],
    ] {
        plane.publish(model).await?;
        let response = client.next().await?.ok_or("the server ended the stream")?;
        for resource in &response.resources {
            let body = resource.resource.as_ref().ok_or("a flag without a body")?;
            let flag = FeatureFlag::decode(&*body.value)?;
            println!("{}: enabled for {} % of users", flag.name, flag.percent);
        }
        for name in &response.removed_resources {
            println!("{name}: removed");
        }
        client.accept(&response).await;
    }
    Ok(())
}

fn flag(name: &str, percent: u32) -> FeatureFlag {
    let excluded = ["at", "ch", "de", "fr", "it", "nl"];
    FeatureFlag {
        name: name.to_owned(),
        percent,
        countries: excluded.map(|country| (country.to_owned(), 0)).into(),
    }
}
