//! Compares the status of a fleet with real clients, and reads it with the tools of operators.

use anyhow::{Context, Result};

use crate::program::{Profile, binary};
use crate::workspace::{Workspace, capture, succeed};
use crate::{interop, python};

const GRPCURL: &str = "github.com/fullstorydev/grpcurl/cmd/grpcurl@v1.9.3";

pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    capture(workspace.command("prometheus").arg("--version"))
        .context("install Prometheus, for example with `apt-get install prometheus`")?;
    let programs = workspace.path("target/go");
    let mut go = workspace.command("go");
    capture(go.args(["install", GRPCURL]).env("GOBIN", &programs))?;
    let requirements = ["-r", "tests/status/requirements.txt"];
    let python = python::with_packages(workspace, "status", &requirements, "import grpc_csds")?;
    let mut tests = workspace.command(&python.to_string_lossy());
    tests
        .args(["-B", "tests/status/test_status.py", "--verbose"])
        .env("PYTHONPATH", workspace.path("tests/page"))
        .env("FLEET", binary(workspace, "fleet", Profile::Test)?)
        .env("PORTOLAN", binary(workspace, "portolan", Profile::Test)?)
        .env("ENVOY_BIN", interop::envoy(workspace)?)
        .env("GRPCURL", programs.join("grpcurl"));
    succeed(&mut tests)
}
