//! The resources of the example `proxyless_grpc`.

use portolan_tests::{Backend, TestError};

use self::service::{Service, translate};
use crate::client::Program;
use crate::stage::Stage;

#[path = "../../../../../examples/src/bin/proxyless_grpc/service.rs"]
mod service;

/// Calls stay in the client's zone while it has a server, and the canary receives calls once it has a share.
pub(super) async fn run(program: &Program) -> Result<(), TestError> {
    let (stage, canary) = (Stage::start().await?, Backend::start("canary").await?);
    let mut service = Service {
        name: crate::TARGET,
        stable: [
            ("west", vec![stage.one.address()]),
            ("east", vec![stage.two.address()]),
        ]
        .into(),
        canary: [("east", vec![canary.address()])].into(),
        canary_percent: 0,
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
    service.stable.remove("west");
    publish(&service)?;
    client.is_answered_by("two").await
}
