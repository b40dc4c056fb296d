//! The example `own_data_plane`: a cluster on demand appears, changes and is deleted.

use std::future::pending;

use portolan::prelude::*;
use portolan_examples::own_data_plane::{Model, Plane};
use portolan_tests::{Backend, Envoy, TestError, ensure, get_with};

use super::{GROUP, LOOPBACK, Stage, soon};

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    let plane = Plane::start(LOOPBACK);
    plane.update(Model::default()).await?;
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let server = incoming.local_addr()?;
    let serving = tokio::spawn(plane.control.serve(incoming).until(pending::<()>()));
    let envoy = Envoy::start(&stage.program, stage.bootstrap, "envoy-1", GROUP, server).await?;
    soon("a request for a service that does not exist", || async {
        let reply = get_with(
            envoy.listener("ingress").await?,
            "/",
            &[("x-service", "cart")],
        )
        .await?;
        ensure(reply.status == 503, format!("{reply:?}"))
    })
    .await?;

    for name in ["created", "moved"] {
        let backend = Backend::start(name).await?;
        let mut model = Model::default();
        model.services.insert("cart".to_owned(), backend.address());
        plane.update(model).await?;
        soon(name, || async {
            get_with(
                envoy.listener("ingress").await?,
                "/",
                &[("x-service", "cart")],
            )
            .await?;
            ensure(backend.calls() > 0, "the backend has had no request")
        })
        .await?;
    }

    plane.update(Model::default()).await?;
    soon("the removal", || async {
        let clusters = envoy.resources().await?.active;
        ensure(clusters.is_empty(), format!("{clusters:?}"))
    })
    .await?;
    serving.abort();
    let rejected = plane.rejected.borrow();
    ensure(rejected.is_empty(), format!("{rejected:?}"))
}
