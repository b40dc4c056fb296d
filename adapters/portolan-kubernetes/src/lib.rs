//! Follows `EndpointSlice`s and custom resources in Kubernetes as the model of a Portolan control plane.
//!
//! ```no_run
//! use kube::runtime::watcher::Config;
//! use kube::{Api, Client};
//! use portolan_kubernetes::{Endpoints, KubernetesSource, Watches};
//! use portolan_translator::{BoxError, Publisher};
//!
//! # async fn start(publisher: &Publisher<Endpoints, String>) -> Result<(), BoxError> {
//! let mut watches = Watches::default();
//! let slices = watches.add(Api::all(Client::try_default().await?), Config::default());
//! let source = KubernetesSource::new(watches, move || Ok::<_, BoxError>(Endpoints::new(slices.state())));
//! let follower = publisher.follow("kubernetes", source);
//! follower.loaded().await;
//! # Ok(())
//! # }
//! ```
//!
//! Your program selects the TLS features of `kube` and the version feature of `k8s-openapi`. Its service account needs
//! the verbs `list` and `watch`.

mod endpoints;
mod kinds;
mod list_watch;
mod source;
#[cfg(test)]
mod tests;
mod watches;

pub use endpoints::Endpoints;
pub use source::KubernetesSource;
pub use watches::Watches;
