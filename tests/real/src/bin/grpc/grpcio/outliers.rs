//! `grpc_outlier_detection` with two backends, of which one fails each call.

use std::time::Duration;

use hyper::Response;
use portolan::prelude::*;
use portolan_tests::{Backend, Runner, TestError};
use tokio::time::sleep;
use tonic::Code;

use crate::TARGET;
use crate::client::{Client, Program};
use crate::stage::Stage;

pub(super) fn add(runner: &mut Runner, program: &Program) {
    let name = format!("{}, a failing endpoint is ejected", program.name);
    let program = program.clone();
    runner.add(name, async move || run(&program).await);
}

async fn run(program: &Program) -> Result<(), TestError> {
    let stage = Stage::start().await?;
    let failing = Backend::answering(|_| {
        let mut response = Response::default();
        response
            .headers_mut()
            .insert("grpc-status", (Code::Internal as i32).into());
        response
    })
    .await?;
    let mut detection = build::grpc_outlier_detection(50)?;
    detection.interval = Some(build::duration(Duration::from_millis(500)));
    stage.plane.publish(|out| {
        let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "api")]);
        let manager = build::http_connection_manager("routes");
        let endpoints = [stage.one.address(), failing.address()];
        out.add(&build::api_listener(TARGET, &manager))?
            .add(&build::route_configuration("routes", [all]))?
            .add(&build::eds_cluster("api").with_outlier_detection(detection))?
            .add(&build::assignment("api", endpoints))?;
        Ok::<_, ResourceError>(())
    })?;

    let mut client = Client::start(program, &stage.bootstrap(program))?;
    client.fails_with("INTERNAL").await?;
    // Round robin alternates, so only an ejection gives one backend many calls in a row.
    let ejection = async {
        loop {
            let (good, bad) = (stage.one.calls(), failing.calls());
            while stage.one.calls() < good + 50 {
                sleep(Duration::from_millis(10)).await;
            }
            if failing.calls() == bad {
                return Ok(());
            }
        }
    };
    client.run_during(ejection).await
}
