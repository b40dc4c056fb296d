//! The resources of the example `proxyless_grpc`.

use portolan_examples::proxyless_grpc::{Release, Server, Service, translate};
use portolan_tests::{Backend, TestError};

use crate::client::Program;
use crate::stage::Stage;

/// Calls stay in the client's zone while it has a server, and the canary receives calls once it has a share.
pub(super) async fn run(program: &Program) -> Result<(), TestError> {
    let (stage, canary) = (Stage::start().await?, Backend::start("canary").await?);
    let server = |backend: &Backend, zone, release| Server {
        address: backend.address(),
        zone,
        release,
        is_ready: true,
    };
    let mut service = Service {
        name: crate::TARGET,
        servers: vec![
            server(&stage.one, "west", Release::Stable),
            server(&stage.two, "east", Release::Stable),
            server(&canary, "east", Release::Canary),
        ],
        canary_percent: 0,
        identities: None,
    };
    let publish = |service: &Service| stage.plane.publish(|out| translate(service, "west", out));
    publish(&service)?;
    let mut client = stage.client(program).await?;
    service.canary_percent = 5;
    publish(&service)?;
    for backend in ["canary", "one"].repeat(3) {
        client.is_answered_by(backend).await?;
    }
    if stage.two.calls() > 0 {
        return Err("calls left the zone of the client".into());
    }
    service.servers[0].is_ready = false;
    publish(&service)?;
    client.is_answered_by("two").await
}
