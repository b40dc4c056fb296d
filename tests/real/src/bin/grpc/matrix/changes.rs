//! Clients follow the changes of their resources.

use std::time::Duration;

use portolan::core::ResourceFailure;
use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan_tests::TestError;

use crate::TARGET;
use crate::client::{Client, Program};
use crate::scenario::fill;
use crate::stage::Stage;

pub(super) async fn first_call(program: &Program) -> Result<(), TestError> {
    let stage = Stage::start().await?;
    let client = stage.client(program).await?;
    stage.end(client).await
}

pub(super) async fn endpoints(program: &Program) -> Result<(), TestError> {
    move_to_second_backend(program, "a").await
}

/// The same publication removes the old cluster.
pub(super) async fn route(program: &Program) -> Result<(), TestError> {
    move_to_second_backend(program, "b").await
}

async fn move_to_second_backend(program: &Program, cluster: &str) -> Result<(), TestError> {
    let stage = Stage::start().await?;
    let mut client = stage.client(program).await?;
    stage.plane.publish(|out| fill(out, cluster, &stage.two))?;
    client.is_answered_by("two").await?;
    stage.end(client).await
}

/// Calls fail while the cluster of their route does not exist.
pub(super) async fn removal(program: &Program) -> Result<(), TestError> {
    let stage = Stage::start().await?;
    let mut client = stage.client(program).await?;
    stage.plane.edit(|out| {
        out.remove(&CLUSTER, "a");
        Ok::<_, TestError>(())
    })?;
    client.fails_with("").await?;
    stage.plane.publish(|out| fill(out, "a", &stage.two))?;
    let answered = client.is_answered_by("two").await;
    answered.map_err(|error| format!("{error}\n{}", stage.plane.recorder().trace()).into())
}

/// Calls fail with the reason of the control plane. The error after the client's own timer of 15 s does not have it.
pub(super) async fn resource_error(program: &Program) -> Result<(), TestError> {
    const REASON: &str = "the service was retired";
    let stage = Stage::start().await?;
    stage.plane.edit(|out| {
        out.upsert_failure(LISTENER, TARGET, ResourceFailure::not_found(REASON))
            .map(drop)
    })?;
    let program = program.with_variable("GRPC_EXPERIMENTAL_XDS_DATA_ERROR_HANDLING=true");
    let mut client = Client::start(&program, &stage.bootstrap(&program))?;
    client.fails_with(REASON).await?;
    stage.plane.publish(|out| fill(out, "a", &stage.one))?;
    client.is_answered_by("one").await
}

/// The endpoints change while the control plane is down.
pub(super) async fn restart(program: &Program) -> Result<(), TestError> {
    let mut stage = Stage::start().await?;
    let mut client = stage.client(program).await?;
    let down = Duration::from_millis(100);
    stage
        .plane
        .restart(down, |out| fill(out, "a", &stage.two))
        .await?;
    client.is_answered_by("two").await?;
    stage.end(client).await
}
