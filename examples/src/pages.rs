//! Compiles the Rust code in the README and in the documentation pages.

#[doc = include_str!("../../README.md")]
mod readme {}

#[doc = include_str!("../../docs/clients.md")]
mod clients {}

#[doc = include_str!("../../docs/from-go-control-plane.md")]
mod from_go_control_plane {}

#[doc = include_str!("../../docs/observability.md")]
mod observability {}

#[doc = include_str!("../../docs/restart.md")]
mod restart {}

#[doc = include_str!("../../docs/rollback.md")]
mod rollback {}

#[doc = include_str!("../../docs/rollouts.md")]
mod rollouts {}

#[doc = include_str!("../../docs/transitions.md")]
mod transitions {}

#[doc = include_str!("../../docs/validation.md")]
mod validation {}
