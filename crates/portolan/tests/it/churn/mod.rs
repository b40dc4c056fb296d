//! The verdicts on a gateway whose hosts are created and deleted all the time.
//!
//! | file | contents |
//! |---|---|
//! | `gateway` | the translator, and a client that the test moves step by step |
//! | `live` | a part is live only after the client has answered its new resources |
//! | `neighbours` | the search for an invalid resource blames no valid one |
//! | `verdict` | `wait_for_part` |
//! | `corrections` | a correction does not get the NACK of the version that it replaces |
//! | `removals` | waits and metrics beside delayed removals |
//! | `distant_envoy`, `seeded` | random histories, judged by a model of Envoy with a round trip of 40 ms |

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod corrections;
mod distant_envoy;
mod gateway;
mod live;
mod neighbours;
mod removals;
mod seeded;
mod verdict;
