//! Short runs of the load programs.

mod compare;
mod storm;
mod translators;
