//! Clients of an on-demand cache, with a resolver whose lookups are slow or fail.

mod catalog;
mod model;
mod plane;
mod reconnects;
mod subscriber;
