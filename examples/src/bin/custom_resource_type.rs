//! A custom resource type: feature flags, served over ADS like Envoy's types.
//!
//! ```text
//! cargo run -p portolan-examples --bin custom_resource_type
//! ```
//!
//! A client subscribes to all flags by a request without names, as ztunnel does with its types. The server sends all
//! flags, then the one that changed, then the name of the one that was removed.

use std::error::Error;
use std::net::SocketAddr;

use portolan::core::node_hash::Constant;
use portolan::core::{ResourceType, TypeUrl};
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan_examples::{DemoClient, node};
use prost::Message;

/// The resource type is a protobuf message. You can also generate it from a `.proto` file with `prost-build`.
#[derive(Clone, PartialEq, Message)]
struct FeatureFlag {
    #[prost(string, tag = "1")]
    name: String,
    /// The percentage of users that have the feature.
    #[prost(uint32, tag = "2")]
    percent: u32,
}

impl TypedResource for FeatureFlag {
    const TYPE_URL: TypeUrl = TypeUrl::from_static("type.googleapis.com/example.v1.FeatureFlag");

    fn resource_name(&self) -> &str {
        &self.name
    }
}

/// The model is the list of flags. All nodes receive the same flags.
fn translate(
    flags: &Vec<FeatureFlag>,
    _: &&'static str,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for flag in flags {
        out.add(flag)?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // An unregistered type is served too, but only by name or `*`: a request without names would subscribe to nothing.
    let flags = ResourceType::new(FeatureFlag::TYPE_URL, "FlagDS").with_legacy_wildcard(true);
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
    client.subscribe(&FeatureFlag::TYPE_URL, &[""; 0]).await;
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
    FeatureFlag {
        name: name.to_owned(),
        percent,
    }
}
