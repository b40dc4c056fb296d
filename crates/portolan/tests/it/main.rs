//! Tests of the complete control plane through its public API.

mod change_times;
mod churn;
#[cfg(feature = "schema")]
mod defaults;
#[cfg(feature = "schema")]
mod discovered_filters;
#[cfg(feature = "store")]
mod ending;
#[cfg(all(feature = "load-reports", feature = "steering"))]
mod error_rates;
#[cfg(feature = "schema")]
mod external;
#[cfg(feature = "steering")]
mod failing_store;
#[cfg(feature = "schema")]
mod grpc_only;
mod handles;
#[cfg(feature = "store")]
mod last_good;
#[cfg(feature = "steering")]
mod late_requests;
mod lifetime;
#[cfg(feature = "steering")]
mod lost_streams;
mod refused_secrets;
mod released;
#[cfg(feature = "rest")]
mod rest;
#[cfg(any(feature = "schema", all(feature = "consistency", feature = "testing")))]
mod rounds;
#[cfg(feature = "steering")]
mod rows;
mod secret_access;
mod secrets;
mod separate_streams;
mod sparse;
#[cfg(all(feature = "schema", feature = "steering"))]
mod stale_hosts;
mod stuck;
#[cfg(all(feature = "schema", feature = "steering"))]
mod tenants;
#[cfg(feature = "testing")]
mod testing;
#[cfg(all(feature = "consistency", feature = "testing"))]
mod tracked;
#[cfg(feature = "store")]
mod trust;
#[cfg(feature = "steering")]
mod verdicts;
mod waiting;
#[cfg(feature = "steering")]
mod waiting_hosts;
mod whole_reads;
