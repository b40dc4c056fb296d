//! Compares each reported ACK of a publication with the resources that the client has applied at that instant.
//!
//! | file | contents |
//! |---|---|
//! | `kind` | the kinds of clients, and the resources that each one uses |
//! | `site` | the published configuration, and its edits |
//! | `history` | publications, reconnects and stalls, and the test that plays them |
//! | `slow_client` | a simulated client whose requests leave one by one |
//! | `oracle` | the comparison, which knows no rule of the engine |
//! | `expected_requests` | one test for each expectation and its time limit |

mod expected_requests;
mod history;
mod kind;
mod oracle;
mod site;
mod slow_client;
