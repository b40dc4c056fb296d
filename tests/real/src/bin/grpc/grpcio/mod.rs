//! The statements of the manual and of the builders about gRPC, with `grpcio`. Other implementations differ in details.

mod builders;
mod data_errors;
mod failover;
mod mutual_tls;
mod outliers;
mod servers;

use portolan_tests::{Recorded, Runner, TestControlPlane, TestError, eventually};

use crate::client::{Program, TIMEOUT};

pub(crate) fn add(runner: &mut Runner, program: &Program) {
    failover::add(runner, program);
    data_errors::add(runner, program);
    builders::add(runner, program);
    mutual_tls::add(runner, program);
    outliers::add(runner, program);
    servers::add(runner, program);
}

/// Waits for a NACK whose message has this text.
async fn nack(plane: &TestControlPlane, text: &str) -> Result<(), TestError> {
    let is_meant = |event: &Recorded| matches!(event, Recorded::Nacked { message, .. } if message.contains(text));
    let recorder = plane.recorder();
    eventually(&format!("a NACK with {text:?}"), TIMEOUT, || async {
        let found = recorder.since(0).into_iter().find(is_meant);
        found.ok_or_else(|| recorder.trace())
    })
    .await?;
    Ok(())
}
