//! The gRPC services. They do not use the generated stubs, which would encode each response separately for each stream.
//!
//! [`XdsServer::routes`](crate::XdsServer::routes) contains all of them.
//! [`XdsServer::service`](crate::XdsServer::service) returns one:
//!
//! | service | resources | stream | delta | fetch |
//! |---|---|---|---|---|
//! | [`Ads`] | any type | x | x | |
//! | [`Lds`] | listeners | x | x | x |
//! | [`Rds`] | route configurations | x | x | x |
//! | [`Srds`] | scoped routes | x | x | x |
//! | [`Vhds`] | virtual hosts | | x | |
//! | [`Cds`] | clusters | x | x | x |
//! | [`Eds`] | endpoints of clusters | x | x | x |
//! | [`Leds`] | endpoints of localities | | x | |
//! | [`Sds`] | secrets | x | x | x |
//! | [`Rtds`] | runtime layers | x | x | x |
//! | [`Ecds`] | extension configurations | x | x | x |
//! | [`Rls`] | configuration of the rate limit service | x | | x |
//!
//! Calls of other methods, of disabled protocol variants and of services that were not added get the status
//! `UNIMPLEMENTED`.

mod discovery;
mod kind;
mod unknown;
mod xds;

pub use self::discovery::DiscoveryService;
#[cfg(feature = "load-reports")]
pub(crate) use self::discovery::{accept, grpc_response};
pub use self::kind::ServiceKind;
#[cfg(any(feature = "health", feature = "reflection"))]
pub(crate) use self::xds::NAMES;
pub(crate) use self::xds::all;
pub use self::xds::{Ads, Cds, Ecds, Eds, Lds, Leds, Rds, Rls, Rtds, Sds, Srds, Vhds};
pub use crate::method::Method;
