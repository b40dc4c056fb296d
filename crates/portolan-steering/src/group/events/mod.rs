//! The methods of [`Group`](super::Group) that receive an event, by the sender of the event.

mod connections;
mod exchange;
mod models;
