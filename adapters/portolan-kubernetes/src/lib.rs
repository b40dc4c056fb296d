//! Follows `EndpointSlice`s and custom resources in Kubernetes as the model of a Portolan control plane.
//!
//! [`KubernetesTables`] fills the tables of a [tracked translator](portolan_translator::tracked), so that a changed
//! `EndpointSlice` runs only the part of its service:
//!
//! ```no_run
//! use k8s_openapi::api::core::v1::Service;
//! use kube::runtime::watcher::Config;
//! use kube::{Api, Client};
//! use portolan_core::SnapshotBuilder;
//! use portolan_kubernetes::{EndpointTable, KubernetesTables};
//! use portolan_resources::{AddTyped, build};
//! use portolan_translator::tracked::{Part, Reader, Table, Tables};
//! use portolan_translator::{BoxError, Publisher};
//!
//! const SERVICES: Table<()> = Table::new("services");
//! const ENDPOINTS: EndpointTable = EndpointTable::new("endpoints");
//! const SERVICE: Part = Part::new("service", service);
//!
//! /// Pass this function to `Tracked::new`.
//! fn group(_: &String, model: &Reader, _: &mut SnapshotBuilder) -> Result<(), BoxError> {
//!     model.keys(SERVICES, "").for_each(|key| model.include(SERVICE, key));
//!     Ok(())
//! }
//!
//! fn service(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
//!     let (namespace, name) = key.split_once('/').ok_or("no namespace")?;
//!     out.add(&build::eds_cluster(key))?
//!         .add(&ENDPOINTS.load_assignment(model, key, namespace, name, "http"))?;
//!     Ok(())
//! }
//!
//! # async fn start(publisher: &Publisher<Tables, String>) -> Result<(), BoxError> {
//! let client = Client::try_default().await?;
//! let source = KubernetesTables::new()
//!     .with_objects(SERVICES, Api::all(client.clone()), Config::default(), |_: Service| ())
//!     .with_endpoints(ENDPOINTS, Api::all(client), Config::default());
//! let follower = publisher.follow("kubernetes", source);
//! follower.loaded().await;
//! # Ok(())
//! # }
//! ```
//!
//! [`KubernetesSource`] builds a whole model of your own type after each change instead.
//!
//! Your program selects the TLS features of `kube` and the version feature of `k8s-openapi`. Its service account needs
//! the verbs `list` and `watch`.

mod endpoints;
mod kinds;
mod list_watch;
mod source;
mod storage;
mod tables;
#[cfg(test)]
mod tests;
mod watches;

pub use endpoints::Endpoints;
pub use source::KubernetesSource;
pub use tables::{EndpointTable, KubernetesTables};
pub use watches::Watches;
