//! The content, the order, the size and the time of the responses to a publication.

mod deletion;
mod order;
mod pacing;
mod publication;
mod runtime_layers;
mod splitting;
