use std::path::Path;
use std::time::Duration;

use portolan_tests::{
    Backend, Bootstrap, Envoy, TestControlPlane, TestError, ensure, eventually, free_address, get,
};

use crate::steps;
use crate::world::World;

/// The cluster of the Envoy's node.
const GROUP: &str = "interop";

/// An Envoy, its control plane, and its backends.
pub(crate) struct Scenario {
    pub(crate) variant: Bootstrap,
    pub(crate) plane: TestControlPlane,
    pub(crate) envoy: Envoy,
    pub(crate) world: World,
    pub(crate) one: Backend,
    pub(crate) two: Backend,
}

/// Runs all steps with one Envoy. Each step continues from the state after the previous one.
pub(crate) async fn run(envoy: &Path, variant: Bootstrap) -> Result<(), TestError> {
    let mut scenario = Scenario::start(envoy, variant).await?;
    for (name, step) in steps::ALL {
        if let Err(error) = step(&mut scenario).await {
            let (log, trace) = (scenario.envoy.log(), scenario.plane.recorder().trace());
            return Err(format!("{name}: {error}\n{log}{trace}").into());
        }
    }
    Ok(())
}

impl Scenario {
    async fn start(envoy: &Path, variant: Bootstrap) -> Result<Self, TestError> {
        let (one, two) = (Backend::start("one").await?, Backend::start("two").await?);
        let mut world = World::new(free_address().await?.port(), variant.source());
        world
            .clusters
            .insert("a", crate::world::ClusterSpec::of([one.address()]));
        world.routes = vec![("/", "a")];
        let plane = TestControlPlane::start(GROUP).await?;
        plane.publish(|out| world.fill(out))?;
        let envoy = Envoy::start(envoy, variant, "envoy-1", GROUP, plane.address()).await?;
        let scenario = Self {
            variant,
            plane,
            envoy,
            world,
            one,
            two,
        };
        scenario
            .answers("/", "one", Duration::from_secs(10))
            .await?;
        Ok(scenario)
    }

    /// Publishes the current resources.
    pub(crate) fn publish(&self) -> Result<(), TestError> {
        self.plane.publish(|out| self.world.fill(out))
    }

    /// Waits until the backend `by` answers requests for `path`.
    pub(crate) async fn answers(
        &self,
        path: &str,
        by: &str,
        within: Duration,
    ) -> Result<(), TestError> {
        let listen = self.world.listen;
        eventually(&format!("{path} answered by {by}"), within, || async {
            match get(listen, path).await {
                Ok(reply) if reply.status == 200 && reply.body == by => Ok(()),
                Ok(reply) => Err(format!("{} {:?}", reply.status, reply.body)),
                Err(error) => Err(error.to_string()),
            }
        })
        .await?;
        Ok(())
    }

    /// Waits until no cluster or listener warms and every response was ACKed.
    pub(crate) async fn settles(&self) -> Result<(), TestError> {
        eventually("nothing warming", Duration::from_secs(3), || async {
            let resources = self.envoy.resources().await?;
            ensure(
                resources.warming.is_empty(),
                format!("warming: {:?}", resources.warming),
            )
        })
        .await?;
        Ok(())
    }
}
