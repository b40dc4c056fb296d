//! Short runs of the load programs.

mod compare;
mod sidecars;
mod storm;
mod translators;
