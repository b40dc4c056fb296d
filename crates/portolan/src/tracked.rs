//! A translator that runs only the functions whose inputs changed.
//!
//! The model is a set of [`Tables`] with text keys. A [`Part`] is a function that translates the object with one key: it reads
//! the tables through a [`Reader`], and adds resources. The function of a group includes the parts that its nodes need.
//! [`Tracked`] records each read, so you declare nothing about changes.
//!
//! ```
//! use std::net::SocketAddr;
//!
//! use portolan::prelude::*;
//! use portolan::tracked::{Part, Reader, Table, Tracked};
//!
//! const ENDPOINTS: Table<Vec<SocketAddr>> = Table::new("endpoints");
//! const SERVICE: Part = Part::new("service", service);
//!
//! /// Runs once for each changed service. All groups share the result.
//! fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
//!     let endpoints = model.get(ENDPOINTS, name).into_iter().flatten().copied();
//!     let host = build::virtual_host(name, [name], [build::prefix_route("/", name)]);
//!     out.add(&build::api_listener(name, &build::http_connection_manager(name)))?
//!         .add(&build::route_configuration(name, [host]))?
//!         .add(&build::eds_cluster(name))?
//!         .add(&build::assignment(name, endpoints))?;
//!     Ok(())
//! }
//!
//! /// Proxyless gRPC clients get all services. Runs again only if a service is added or removed.
//! fn clients(_group: &String, model: &Reader, _: &mut SnapshotBuilder) -> Result<(), BoxError> {
//!     model.keys(ENDPOINTS, "").for_each(|name| model.include(SERVICE, name));
//!     Ok(())
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), BoxError> {
//! let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(clients)).start();
//! # plane.publisher().serve_group(&"grpc".to_owned());
//! let cart = vec!["127.0.0.1:9001".parse()?];
//! plane.edit(|model| model.insert(ENDPOINTS, "cart", cart)).await?;
//! assert_eq!(plane.part_status(SERVICE, "cart").error, None);
//! # Ok(())
//! # }
//! ```
//!
//! The example `sidecar_mesh` has a group for each node, and the page `docs/guide/translators.md` of the repository has a gateway
//! whose parts return values.
//!
//! # Rules
//!
//! - A function must be pure. Besides its key and the `Reader`, it may read only values that never change. Put the content of a
//!   file into a table, and the arguments of the program into the [settings](Tracked::with_settings).
//! - A part runs once for all groups, and again after a change of something that it has read. It is freed with the last group that
//!   includes it.
//! - Without failures, each snapshot equals the result of running all functions on one model.
//! - Several parts of a group can add the same resource if its content is equal.
//! - A change takes the [short debounce](crate::translator::DebounceConfig) if it affects a function that has added endpoints, or
//!   one whose value such a function reads.
//!
//! # Failures
//!
//! A *unit* is a listener with the filter chains, route configurations, virtual hosts and filter configurations that it uses.
//!
//! | cause | the group keeps the published version of |
//! |---|---|
//! | a part returns an error or panics | its resources; the parts that it included stay up to date |
//! | a check denies a resource, or its body is malformed | this resource, and the endpoints of such a cluster |
//! | two parts add different resources with one name | this resource; both parts get an error |
//! | a resource of a unit is kept | the whole unit, so that a route is never published without its access rule |
//! | a new version refers to a resource that is missing during a failure | the referring cluster or unit |
//! | a kept resource refers to one that the model has removed | the removed resource |
//!
//! Everything else is published, and `edit` and `publish` return `Ok`. [`PartStatus`], the
//! [report](crate::translator::PublishReport::failed_parts), the fleet page and a metric show the failure. Your own gates and the
//! mass deletion guard still deny a whole snapshot.
//!
//! - **Kept resources stay without a time limit**, so a revoked permission waits behind the failure of its unit. To prevent
//!   that, [handle the error](Reader::include_value).
//! - **A part that has never succeeded has no resources.** After a restart without a store, proxies therefore lose the resources of
//!   a part that fails. So they do if an object gets a new key while it is invalid.
//! - **A new group has no published versions.** It takes the clusters, endpoints and secrets that other groups keep, but not their
//!   units: it lacks the unit of a failed part. It publishes nothing if its own function fails, or if a check denies a unit that the
//!   other groups do not already lack. A group without nodes is freed as usual, unless it keeps a unit.
//! - **Clusters are independent of units.** A kept route leads to the newest version of its cluster, so give a cluster a new name
//!   when it gets a backend with other access rules.

use portolan_core::GroupKey;
pub use portolan_translator::tracked::{
    Part, PartError, PartStatus, Reader, Table, Tables, Tracked,
};
use portolan_translator::{PublishError, Reports};

use crate::ControlPlane;

impl<K: GroupKey, D> ControlPlane<Tables, K, D> {
    /// Changes the newest model, and waits until it is published for the affected groups. Short for
    /// [`Publisher::edit`](crate::translator::Publisher::edit).
    ///
    /// # Errors
    /// Returns the reason if nothing was published for a group. A [failed part](crate::tracked#failures) is usually no error.
    pub async fn edit(
        &self,
        edit: impl FnOnce(&mut Tables),
    ) -> Result<Reports<K>, PublishError<K>> {
        self.publisher.edit(edit).await
    }

    /// Whether a part has failed, and how many nodes have ACKed its result. Short for
    /// [`Publisher::part_status`](crate::translator::Publisher::part_status).
    #[must_use]
    pub fn part_status<T>(&self, part: Part<T>, key: &str) -> PartStatus
    where
        T: PartialEq + Send + Sync + 'static,
    {
        self.publisher.part_status(part, key)
    }
}
