//! ACKs and NACKs: which response they answer, and what the server sends after them.

mod blame;
mod confirmations;
mod false_acks;
mod invalid_resources;
mod late;
mod nonces;
mod reader;
mod repairs;
mod reports;
mod retry;
mod unknown_clusters;
mod within_a_turn;
