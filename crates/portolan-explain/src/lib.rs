//! Computes what Envoy does with a request, without running Envoy.
//!
//! * [`Evaluator::explain`] follows a request to its listener, filter chain, virtual host, route, filters and clusters.
//! * [`Evaluator::compare`] finds the requests that a change of the configuration affects.
//! * An [`Expectation`] states where a request must go, for a test or as a gate.
//!
//! ```
//! use portolan_core::Snapshot;
//! use portolan_explain::{Evaluator, HttpRequest, RequestChangeKind};
//! use portolan_resources::{AddTyped, build};
//!
//! let gateway = |prefix: &str| -> Result<_, Box<dyn std::error::Error>> {
//!     let shop = build::virtual_host("shop", ["shop.example"], [build::prefix_route(prefix, "cart")]);
//!     let mut snapshot = Snapshot::builder();
//!     snapshot
//!         .add(&build::http_listener("ingress", "0.0.0.0:80".parse()?, "routes"))?
//!         .add(&build::route_configuration("routes", [shop]))?
//!         .add(&build::eds_cluster("cart"))?;
//!     Ok(Evaluator::new(&snapshot.build()))
//! };
//! let old = gateway("/cart")?;
//! assert_eq!(old.explain(&HttpRequest::new("http://shop.example/cart/7")?).clusters(), ["cart"]);
//!
//! let impact = old.compare(&gateway("/cart/")?);
//! assert_eq!(impact.changes()[0].kind(), RequestChangeKind::Lost);
//! assert_eq!(impact.changes()[0].request().to_string(), "curl http://shop.example/cart");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # The model
//! The evaluator models Envoy 1.40 with its default runtime flags, and a request over HTTP/1.1. Where the outcome depends
//! on something else, it is [unknown](RequestOutcome::Unknown), with the reason. Examples are a filter that can change the
//! route, such as a Lua script; a matcher tree; the client's address; and a `runtime_fraction`.
//!
//! The evaluator names the active filters, and does not run them: each of them can deny or change the request. If you know
//! that a script keeps the route, [declare](Evaluator::with_harmless_filter) it harmless. It does
//! not model load balancing, or the routing of gRPC clients without a proxy.

#![cfg_attr(docsrs, feature(doc_cfg))]

mod budget;
mod evaluate;
mod expectation;
mod expectation_row;
mod explanation;
mod model;
mod plan;
mod redact;
mod request;
mod search;
mod shadowed;

pub use evaluate::Evaluator;
pub use expectation::{BrokenExpectation, Expectation, Expectations};
pub use explanation::{Explanation, RequestOutcome};
pub use plan::{Impact, RequestChange, RequestChangeKind};
pub use request::{HttpRequest, InvalidHttpRequest};

/// Items for the other crates of Portolan. They are not part of the API, and can change in each release.
#[doc(hidden)]
pub mod internal {
    pub use crate::plan::keeps_all_outcomes;
    pub use crate::redact::is_credential;
    pub use crate::shadowed::ShadowSearch;
}
