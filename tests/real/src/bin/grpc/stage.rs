//! The usual start of a scenario.

use portolan::resources::build;
use portolan_files::GrpcBootstrap;
use portolan_tests::{Backend, TestControlPlane, TestError, eventually};

use crate::GROUP;
use crate::client::{Client, Program, TIMEOUT};
use crate::scenario::fill;

/// Two backends, and a control plane that routes calls to the cluster `a` with the first one.
pub(crate) struct Stage {
    pub(crate) plane: TestControlPlane,
    pub(crate) one: Backend,
    pub(crate) two: Backend,
}

impl Stage {
    pub(crate) async fn start() -> Result<Self, TestError> {
        let (one, two) = (Backend::start("one").await?, Backend::start("two").await?);
        let plane = TestControlPlane::start(GROUP).await?;
        plane.publish(|out| fill(out, "a", &one))?;
        Ok(Self { plane, one, two })
    }

    pub(crate) fn bootstrap(&self, program: &Program) -> GrpcBootstrap {
        let node = build::node(program.name, GROUP);
        GrpcBootstrap::new(node, program.server(self.plane.address()))
    }

    /// Starts a client and waits for its first answer.
    pub(crate) async fn client(&self, program: &Program) -> Result<Client, TestError> {
        let mut client = Client::start(program, &self.bootstrap(program))?;
        client.is_answered_by("one").await?;
        Ok(client)
    }

    /// Checks that the client ACKs all responses, and that none of its calls failed.
    pub(crate) async fn end(&self, client: Client) -> Result<(), TestError> {
        let recorder = self.plane.recorder();
        eventually("all ACKs", TIMEOUT, || async { recorder.all_accepted() }).await?;
        client.end_without_failures().await
    }
}
