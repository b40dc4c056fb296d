//! The server's defences against clients. `SECURITY.md` has their values and reasons.
//!
//! A request passes them in this order. A path names a limit that is a few lines of the code that it protects.
//!
//! | a client … | limit | module |
//! |---|---|---|
//! | connects | the rate of new connections | `transport/accept.rs` |
//! | | the number of connections | `transport/connection.rs`; default: [`file_descriptors`]; status: [`refusals`] |
//! | shakes hands | the time, and which connection a new one replaces | [`handshakes`] |
//! | sends frames | the frames that the server reads at once | [`frame_bursts`] |
//! | opens a stream | readiness, and the number of streams | [`stream_count`] |
//! | | the streams without a request | [`silent_streams`] |
//! | sends a request | the memory and the time until it has arrived | [`request_memory`] |
//! | | the threads that decode and process large requests | [`large_work`], [`medium_work`] |
//! | | its size, its names and its node | `wire/request.rs`, `wire/node.rs` |
//! | | the user's check of the node | [`admission`] |
//! | | the user's later revocation | [`open_streams`] |
//! | | the streams that start at the same time | [`start_queue`] |
//! | subscribes | the names and types of a stream | [`Limits`](crate::Limits) of the engine |
//! | reads responses | the time without progress | `meter.rs` |
//! | causes errors | the lines of the log | `log.rs` |
//!
//! The limits that clients share are fair to addresses, so a client that exhausts one mostly harms itself. [`eviction`] chooses
//! the connection or stream to close, and [`peer_semaphore`] the one to serve next.

pub(crate) mod admission;
mod eviction;
pub(crate) mod file_descriptors;
pub(crate) mod frame_bursts;
pub(crate) mod handshakes;
pub(crate) mod large_work;
mod medium_work;
pub(crate) mod open_streams;
mod peer_semaphore;
pub(crate) mod refusals;
pub(crate) mod refused_secrets;
pub(crate) mod request_memory;
pub(crate) mod silent_streams;
pub(crate) mod spare_buffers;
pub(crate) mod start_queue;
pub(crate) mod stream_count;
