use portolan::core::StreamError;
use portolan::core::node_hash::from_fn;
use portolan::prelude::*;
use portolan::server::AdmissionRequest;

/// The group key: everything the translator needs to know about a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Placement {
    region: String,
}

#[derive(Debug)]
struct Inventory;

impl Admission for Inventory {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        // Query your inventory here. If it is down, return `StreamError::unavailable`.
        let Some((_, region)) = request.node().id().split_once('.') else {
            return Err(StreamError::denied("unknown node"));
        };
        request.attach(Placement { region: region.to_owned() });
        Ok(())
    }
}

fn translate(port: &u16, node: &Placement, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.add(&build::strict_dns_cluster("web", format!("web.{}.internal", node.region), *port))?;
    Ok(())
}

fn start() -> ControlPlane<u16, Placement> {
    let by_placement = from_fn(|_, peer| {
        peer.extension::<Placement>().cloned().ok_or_else(|| StreamError::denied("no placement"))
    });
    ControlPlane::builder(by_placement, translate).with_admission(Inventory).start()
}
