//! Validates snapshots with a real Envoy before clients receive them, by `envoy --mode validate`.
//!
//! [`EnvoyGate`] is a [`Gate`](portolan_translator::Gate): pass it to `with_gate` of a control plane or a publish loop. Envoy needs
//! a few hundred milliseconds for a start, and several starts to find an invalid resource, so raise the
//! [deadline of the loop](portolan_translator::PublishLoopBuilder::with_deadline) above [that of the gate](EnvoyGate::with_deadline).
//!
//! Envoy validates a bootstrap, in which all resources are static. [`EnvoyGate`] makes one of a snapshot: it puts endpoints
//! into their clusters, route configurations and virtual hosts into their listeners, and extension configurations into
//! their filters, at any depth. Envoy validates these like discovered resources, and it also checks that the clusters of
//! routes exist, and that a discovered filter accepts the type of its configuration. References to missing resources stay as they are: Envoy accepts them, and would wait for the resources.
//! Envoy neither fetches resources nor opens connections.
//!
//! ```no_run
//! use portolan::core::Snapshot;
//! use portolan::envoy_gate::{EnvoyGate, Verdict};
//! use portolan::{AddTyped, build};
//!
//! let mut snapshot = Snapshot::builder();
//! let routes = [build::prefix_route("/", "nowhere")];
//! snapshot.add(&build::http_listener("ingress", "0.0.0.0:80".parse()?, "routes"))?;
//! snapshot.add(&build::route_configuration("routes", [build::virtual_host("all", ["*"], routes)]))?;
//!
//! let Verdict::Rejected(rejection) = EnvoyGate::find()?.validate(&snapshot.build())? else {
//!     panic!("the route has no cluster");
//! };
//! assert_eq!(rejection.message(), "route: unknown cluster 'nowhere'");
//! assert_eq!(&**rejection.name().expect("the search finished"), "routes");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Limits
//! Envoy does not validate runtime layers, scoped routes, endpoints of localities, and secrets that no resource uses. It
//! validates a route configuration that no listener uses in a listener of its own. Secrets from a config dump have no
//! content; the gate leaves them out.

mod accepted;
mod blame;
mod error;
mod fold;
mod gate;
mod inline;
mod process;
mod proxies;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use portolan_core::{Name, Snapshot, TypeUrl};
use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
use prost::Message as _;

use self::accepted::Accepted;
use self::blame::{Culprit, Search};
pub use self::error::EnvoyGateError;
use self::fold::{Fold, FoldedResource, Key};
use self::process::Run;
use self::proxies::Proxies;

/// A gate that validates snapshots with Envoy.
#[derive(Clone, Debug)]
pub struct EnvoyGate {
    binary: PathBuf,
    deadline: Duration,
    proxies: Proxies,
    accepted: Accepted,
}

/// Envoy's verdict on a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// Envoy accepts the snapshot.
    Accepted,
    /// Envoy rejects the snapshot.
    Rejected(Rejection),
}

/// Why Envoy rejects a snapshot. It reports only the first error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    message: String,
    invalid: Option<Key>,
}

impl EnvoyGate {
    /// A gate that starts this binary.
    pub fn new(binary: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            deadline: Duration::from_secs(30),
            proxies: Proxies::default(),
            accepted: Accepted::default(),
        }
    }

    /// Uses the binary in the variable `ENVOY_BIN`, or else the `envoy` on the `PATH`.
    ///
    /// # Errors
    /// [`EnvoyGateError::NotFound`], the environment's fault.
    pub fn find() -> Result<Self, EnvoyGateError> {
        let named = std::env::var_os("ENVOY_BIN").map(PathBuf::from);
        let directories = std::env::var_os("PATH").unwrap_or_default();
        let on_path = || {
            let mut places = std::env::split_paths(&directories).map(|path| path.join("envoy"));
            places.find(|place| place.is_file())
        };
        let binary = named.or_else(on_path).ok_or(EnvoyGateError::NotFound)?;
        Ok(Self::new(binary))
    }

    /// The deadline for a verdict, including the search for the invalid resource. Default: 30 seconds, but the publish
    /// loop's deadline of 10 s includes the gates. For a slow Envoy, raise `PublishLoopBuilder::with_deadline` too.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Adds a cluster that clients have from elsewhere, such as their bootstrap, so that routes may refer to it.
    #[must_use]
    pub fn with_cluster(mut self, name: impl Into<String>) -> Self {
        self.proxies.clusters.insert(name.into());
        // Clones without this cluster must not share its verdicts.
        self.accepted = Accepted::default();
        self
    }

    /// Validates as an Envoy with this bootstrap would. Default: the limits of an Envoy without settings.
    ///
    /// The gate takes what decides about a verdict: the static layers of the runtime, which have the limit for regular
    /// expressions, the engine for these, the node, the bootstrap extensions, the static secrets, and the names of the static
    /// clusters. It leaves out the rest, so the certificates for the control plane need not exist on this machine.
    #[must_use]
    pub fn with_bootstrap(mut self, bootstrap: &Bootstrap) -> Self {
        self.proxies.take_from(bootstrap);
        self.accepted = Accepted::default();
        self
    }

    /// The binary.
    #[must_use]
    pub fn binary(&self) -> &Path {
        &self.binary
    }

    /// Validates a snapshot. Blocks the calling thread.
    ///
    /// # Errors
    /// The environment's fault: the binary cannot be started, does not finish in time, or crashes. The data's fault: a
    /// body is not a valid message of its type.
    pub fn validate(&self, snapshot: &Snapshot) -> Result<Verdict, EnvoyGateError> {
        let rejected = self.find_rejection(snapshot, &Snapshot::empty())?;
        Ok(rejected.map_or(Verdict::Accepted, |(rejection, _)| {
            Verdict::Rejected(rejection)
        }))
    }

    /// `None` if Envoy accepts the snapshot. The search for the culprit starts at the changes since `previous`.
    fn find_rejection(
        &self,
        snapshot: &Snapshot,
        previous: &Snapshot,
    ) -> Result<Option<(Rejection, Option<Culprit>)>, EnvoyGateError> {
        let until = Instant::now() + self.deadline;
        let fold = Fold::new(snapshot, &self.proxies);
        let run = |parts: &[FoldedResource]| {
            let bootstrap = fold.bootstrap(parts)?.encode_to_vec();
            process::run(&self.binary, &bootstrap, until, self.deadline)
        };
        let parts = fold.parts()?;
        let Run::Rejected(message) = run(&parts)? else {
            return Ok(None);
        };
        let search = Search {
            snapshot,
            previous,
            proxies: &self.proxies,
            run: &run,
        };
        Ok(Some(search.blame(&parts, message)))
    }
}

impl Rejection {
    /// Envoy's error message, without secrets and without the dump that may precede it: at most 4 KiB.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The type of the invalid resource; `None` if the search did not find it in time.
    #[must_use]
    pub fn type_url(&self) -> Option<&TypeUrl> {
        self.invalid.as_ref().map(|(type_url, _)| type_url)
    }

    /// The name of that resource.
    #[must_use]
    pub fn name(&self) -> Option<&Name> {
        self.invalid.as_ref().map(|(_, name)| name)
    }
}
