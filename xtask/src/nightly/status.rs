//! Gate: the status of a fleet agrees with real clients, when the tools of operators read it.

use anyhow::Result;

use crate::clients_lane::interop;
use crate::program::{Profile, binary};
use crate::workspace::{Workspace, capture, succeed};
use crate::{python, tools};

const GRPCURL: &str = "github.com/fullstorydev/grpcurl/cmd/grpcurl@v1.9.3";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "prometheus")?;
    let programs = workspace.path("target/go");
    let mut go = workspace.command("go");
    capture(go.args(["install", GRPCURL]).env("GOBIN", &programs))?;
    let requirements = ["-r", "tests/real/status/requirements.txt"];
    let python = python::with_packages(workspace, "status", &requirements, "import grpc_csds")?;
    let mut tests = workspace.command(&python.to_string_lossy());
    tests
        .args(["-B", "tests/real/status/test_status.py", "--verbose"])
        .env("PYTHONPATH", workspace.path("tests/real/page"))
        .env("FLEET", binary(workspace, "fleet-server", Profile::Test)?)
        .env("PORTOLAN", binary(workspace, "portolan", Profile::Test)?)
        .env("ENVOY_BIN", interop::envoy(workspace)?)
        .env("GRPCURL", programs.join("grpcurl"));
    succeed(&mut tests)?;
    Ok(String::new())
}
