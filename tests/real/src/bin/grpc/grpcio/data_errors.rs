//! The calls of a client after its listener was deleted, or after it NACKed an update (gRFC A88).

use portolan::core::well_known::LISTENER;
use portolan::prelude::*;
use portolan_files::GrpcBootstrap;
use portolan_tests::{Runner, TestError, ensure, eventually};

use super::nack;
use crate::client::{Client, Program, TIMEOUT};
use crate::stage::Stage;
use crate::{GROUP, TARGET};

#[derive(Clone, Copy, Debug)]
enum Setup {
    Defaults,
    Feature,
    Variable,
    VariableAndFeature,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Deletion,
    Nack,
}

#[derive(Clone, Copy, Debug)]
enum Calls {
    Continue,
    Fail,
}

/// The table in `docs/guide/clients.md`: the calls after a deletion, and after a NACK.
const TABLE: [(Setup, Calls, Calls); 4] = [
    (Setup::Defaults, Calls::Fail, Calls::Continue),
    (Setup::Feature, Calls::Fail, Calls::Continue),
    (Setup::Variable, Calls::Continue, Calls::Continue),
    (Setup::VariableAndFeature, Calls::Fail, Calls::Fail),
];

pub(super) fn add(runner: &mut Runner, program: &Program) {
    for (setup, deletion, nack) in TABLE {
        for (fault, calls) in [(Fault::Deletion, deletion), (Fault::Nack, nack)] {
            let (client, program) = (program.name, program.clone());
            let name = format!("{client}, data errors: {setup:?}, {fault:?}, calls {calls:?}");
            runner.add(name, async move || run(program, setup, fault, calls).await);
        }
    }
}

async fn run(
    mut program: Program,
    setup: Setup,
    fault: Fault,
    calls: Calls,
) -> Result<(), TestError> {
    let stage = Stage::start().await?;
    let mut server = program.server(stage.plane.address());
    if matches!(setup, Setup::Feature | Setup::VariableAndFeature) {
        server = server.with_feature("fail_on_data_errors");
    }
    if matches!(setup, Setup::Variable | Setup::VariableAndFeature) {
        program = program.with_variable("GRPC_EXPERIMENTAL_XDS_DATA_ERROR_HANDLING=true");
    }
    let bootstrap = GrpcBootstrap::new(build::node(program.name, GROUP), server);
    let mut client = Client::start(&program, &bootstrap)?;
    client.is_answered_by("one").await?;
    match fault {
        Fault::Deletion => delete_listener(&stage).await?,
        Fault::Nack => {
            let manager = build::http_connection_manager("routes").with_trusted_hops(1);
            let invalid = build::api_listener(TARGET, &manager).to_resource();
            stage.plane.edit(|out| out.upsert(invalid).map(drop))?;
            nack(&stage.plane, "xff_num_trusted_hops").await?;
        }
    }
    match calls {
        Calls::Fail => client.fails_with("UNAVAILABLE").await,
        Calls::Continue => {
            // A client that follows a later change has handled the fault.
            let moved = build::assignment("a", [stage.two.address()]).to_resource();
            stage.plane.edit(|out| out.upsert(moved).map(drop))?;
            client.is_answered_by("two").await?;
            client.end_without_failures().await
        }
    }
}

/// Returns after the client has ACKed the deletion.
async fn delete_listener(stage: &Stage) -> Result<(), TestError> {
    let recorder = stage.plane.recorder();
    let mark = recorder.mark();
    stage.plane.edit(|out| {
        out.remove(&LISTENER, TARGET);
        Ok::<_, TestError>(())
    })?;
    eventually("the ACK of the deletion", TIMEOUT, || async {
        ensure(recorder.responses("LDS", mark) > 0, "no response")?;
        recorder.all_accepted().map_err(TestError::from)
    })
    .await?;
    Ok(())
}
