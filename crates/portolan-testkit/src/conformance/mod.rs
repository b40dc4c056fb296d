//! The rules of the protocol as test cases for your source or server.
//!
//! Each [`Case`] cites the rules that it tests. It lists what is published, the requests of a client, and the expected
//! responses, in SotW, in delta or in both. A [`Run`] is one variant of a case on one kind of service: aggregated, or
//! for a single type. [`check`] runs all cases against sessions that read from your source ([`SourceUnderTest`]).
//! Implement [`ServerUnderTest`] to run them against another server, for example over a network.
//!
//! ```
//! use portolan_testkit::TestSource;
//! use portolan_testkit::conformance;
//!
//! let report = conformance::check(&TestSource::new);
//! assert!(report.failures().is_empty(), "{report}");
//! ```
//!
//! # Configuration of the server
//! Cases expect a server that is configured as [`Requirements::config`]: like
//! [`Setup::default_config`](crate::Setup::default_config), except for the options of the case. That has
//! [`Transitions::Safe`](portolan_engine::Transitions::Safe) with its default times, and reads references from
//! [`FixtureReferences`](crate::fixture::FixtureReferences). Therefore routes to new clusters and the removal of
//! clusters are delayed in all cases with references to clusters. [`check`] applies this configuration; a
//! [`ServerUnderTest`] passes it to the server that it creates.
//!
//! # Format of a case
//! ```text
//! case C-078 C-119: new names in an ACK are subscribed
//!   sotw
//!     put EDS a b
//!     > EDS [a]
//!     < EDS v1 n1 [a]
//!     > ACK EDS n1 [a b]
//!     < EDS v1 n2 [b]
//! ```
//! `for LDS CDS`, on the first line, creates a case for each of these types, which the lines below call `T`.
//!
//! Options precede the scripts:
//!
//! - `only ads` or `only single`: the case does not apply to both kinds of service. Scripts with requests for several
//!   types run only on the aggregated service in any case.
//! - `with legacy_wildcard=off`, `with max_response=<bytes>`, `with ttl=always`, `with ttl=never`, `with
//!   transitions=ordered`: the configuration of the server.
//! - `with features=a,b`, `with user_agent=envoy`: the client's node.
//!
//! A script consists of the following lines. It fails at an unexpected response or event, and if one is left at its
//! end.
//!
//! | line | meaning |
//! |---|---|
//! | `put CDS a b@2 c{sds=s}` | adds resources to the next publication, by name, with a revision of the content, or with other [words](crate::fixture) as the body. Some words are no part of the body: `on-demand` and `base` (whether a wildcard covers the resource), `ttl=2s`, `alias=b` |
//! | `remove EDS a` | removes resources |
//! | `pending EDS a b` | marks names as pending: it is not known yet whether there are such resources |
//! | `fail EDS not_found a b` | replaces resources by errors; `not_found:text` adds a message |
//! | `label CDS v9` | sets the label of a type |
//! | `publish` | publishes the preceding changes. Otherwise the next line of another kind publishes them. Without changes it publishes an equal snapshot, or an empty one |
//! | `unpublish` | withdraws the publication |
//! | `> EDS [a b]` | SotW: requests names, with the last accepted version and the newest nonce. `v=`, `n=`, `v=v1`, `n=n1` and `n="other"` set others |
//! | `> EDS +[a] -[b] irv[a b@2 c@"x"]` | delta: subscribes, unsubscribes, and sends `initial_resource_versions`; `n=n1` sets a nonce |
//! | `> ACK EDS n1`, `> NACK EDS n1` | answers a response; may have names, `+[a]` or `err=13:"text"` |
//! | `< EDS v1 n1 [a@2]` | SotW: expects this response. Another label (`v2`) stands for another version; `"v9"` is literal |
//! | `< EDS n1 [a@2] -[b] ?[c]` | delta: expects resources with their published versions, `removed_resources`, and names without a body; may have a version too |
//! | `< EDS v1 n2 [a@2~2s] ~[b~4s]` | expects resources with TTLs, and heartbeats with the version that the client has |
//! | `< EDS v1 n1 [a] ![b:not_found]` | expects `resource_errors`, in either variant; with a message `![b:not_found:text]` |
//! | `maybe_empty CDS` | delta: accepts silence, or one empty response, which the client ACKs |
//! | `quiet` | expects no response, and lets the server handle all requests before the next publication. Requests without `quiet` in between are in flight together |
//! | `wait 5s` | expects no response so far, then lets time pass. Over a network each line takes some milliseconds more |
//! | `hold`, `release` | the client stops reading, and resumes |
//! | `stream 2` | continues with another stream of the same node |
//! | `reconnect`, `restart` | opens a new stream, on the same or on a new server |
//! | `! invalid_argument` | expects that the server ended the stream with this status |
//! | `* nacked EDS n1 "text"`, `* nacked EDS n1 err=13:"text"` | expects an event; also `acked` and `stale`. `* no nacked` expects no further one |
//!
//! The words of a body determine the references of a resource. `put CDS a` is a cluster whose endpoints are `EDS a`.
//! Other resources have no references by default:
//!
//! | words | refers to |
//! |---|---|
//! | `CDS a{}`, `a{eds=s}`, `a{sds=x}`, `a{to=m1 to=m2}`, `a{eds=a health-check}` | no endpoints; those of `s`; a secret; the members of an aggregate cluster; endpoints, which the cluster checks for health before it is ready |
//! | `EDS a{leds=xdstp://a/t/c/*}` | a collection of endpoints |
//! | `LDS l{rds=r}`, `l{to=a}`, `l{ecds=e sds=x}` | a route configuration; a cluster without RDS; an extension configuration and a secret |
//! | `SRDS s{rds=r}`, `RDS r{to=a to=b}`, `r{vhds=r/}`, `VHDS r/h{on-demand to=a}` | a route configuration; clusters; virtual hosts; a cluster |
//!
//! A type is written by its common short name or by its URL; `?` is an empty type URL.

mod case;
mod memory;
mod play;
mod server;
mod simulation;
mod source;
mod step;
#[cfg(test)]
mod tests;
mod text;

use std::fmt;
use std::sync::Arc;

use portolan_core::{Node, TypeUrl};
use portolan_engine::Variant;

pub use self::case::{Case, CaseError};
use self::case::{Only, Script};
use self::play::Player;
pub use self::server::{
    ReceivedError, ReceivedHeartbeat, ReceivedResource, ReceivedResponse, Requirements,
    ServerUnderTest,
};
use self::simulation::Simulation;
pub use self::source::SourceUnderTest;
use crate::Setup;

/// The node ID of all streams of a case.
pub const NODE: &str = "testkit";

/// Files of cases, with their path in this repository and their text.
macro_rules! files {
    ($($name:literal),* $(,)?) => {
        [$((
            concat!("crates/portolan-testkit/src/conformance/cases/", $name),
            include_str!(concat!("cases/", $name)),
        )),*]
    };
}

const FILES: [(&str, &str); 29] = files![
    "stream.txt",
    "types.txt",
    "sub.txt",
    "sub_wildcard.txt",
    "ack.txt",
    "nack.txt",
    "del.txt",
    "dsub.txt",
    "dsub_resumed.txt",
    "dack.txt",
    "ddel.txt",
    "vhds.txt",
    "vhds_aliases.txt",
    "order.txt",
    "order_waits.txt",
    "order_removals.txt",
    "warm.txt",
    "warm_parents.txt",
    "warm_moves.txt",
    "warm_members.txt",
    "noexist.txt",
    "tp1.txt",
    "tp1_globs.txt",
    "odem.txt",
    "ttl.txt",
    "ttl_refresh.txt",
    "tp3.txt",
    "dup.txt",
    "size.txt",
];

/// All cases.
///
/// # Panics
/// Never: a test parses the cases, which are part of this crate.
#[must_use]
pub fn cases() -> Vec<Case> {
    let parse = |(file, text): &(&'static str, &str)| {
        let cases = Case::parse(text);
        let cases = cases.unwrap_or_else(|error| panic!("{file}: {error}"));
        cases.into_iter().map(|case| Case { file, ..case })
    };
    FILES.iter().flat_map(parse).collect()
}

/// Creates the runs of these cases: one for each variant and kind of service.
#[must_use]
pub fn runs(cases: impl IntoIterator<Item = Case>) -> Vec<Run> {
    let mut runs = Vec::new();
    for case in cases {
        let case = Arc::new(case);
        for (index, script) in case.scripts.iter().enumerate() {
            let single = script.only_type().map(TypeUrl::from);
            let only = case.options.only;
            let of = |single| Run {
                case: Arc::clone(&case),
                index,
                single,
            };
            if only != Some(Only::Single) {
                runs.push(of(None));
            }
            if only != Some(Only::Aggregated) && single.is_some() {
                runs.push(of(single));
            }
        }
    }
    runs
}

/// Runs all cases against sessions that read from a source. `make` creates a new source for each run.
pub fn check<S: SourceUnderTest>(make: &dyn Fn() -> S) -> Report {
    let mut report = Report::default();
    for run in runs(cases()) {
        report.played += 1;
        if let Err(failure) = run.simulate(make) {
            report.failures.push(failure);
        }
    }
    report
}

/// A case in one variant, on one kind of service.
#[derive(Clone, Debug)]
pub struct Run {
    case: Arc<Case>,
    index: usize,
    single: Option<TypeUrl>,
}

impl Run {
    /// The case.
    #[must_use]
    pub fn case(&self) -> &Case {
        &self.case
    }

    /// The type of all its publications and requests, if there is only one. A source that serves a single type supports
    /// only such runs.
    #[must_use]
    pub fn only_type(&self) -> Option<TypeUrl> {
        let only = self.script().only_type().map(TypeUrl::from)?;
        self.script().publishes_only(&only).then_some(only)
    }

    /// Whether it needs a client that stops and resumes reading. Not every [`ServerUnderTest`] has one.
    #[must_use]
    pub fn has_slow_reader(&self) -> bool {
        self.script().has_slow_reader()
    }

    /// The requirements on the server and its clients.
    #[must_use]
    pub fn requirements(&self) -> Requirements {
        let options = &self.case.options;
        let mut config = Setup::default_config();
        if let Some(on) = options.legacy_wildcard {
            config = config.with_legacy_wildcard(on);
        }
        if let Some(bytes) = options.max_response {
            config = config.with_max_response(bytes);
        }
        if let Some(policy) = options.ttl {
            config = config.with_ttl(policy);
        }
        if let Some(transitions) = &options.transitions {
            config = config.with_transitions(transitions.clone());
        }
        let mut node = Node::new(NODE);
        if let Some(name) = &options.user_agent {
            node = node.with_user_agent(name, "");
        }
        for feature in &options.features {
            node = node.with_client_feature(feature);
        }
        Requirements {
            node,
            variant: self.script().variant,
            single: self.single.clone(),
            config,
        }
    }

    /// Runs it against a new server that meets the [requirements](Self::requirements).
    ///
    /// # Errors
    /// The first difference from the script.
    pub fn play(&self, bed: &mut dyn ServerUnderTest) -> Result<(), Failure> {
        let played = Player::new(bed, self.case.file, self.script()).play();
        played.map_err(|reason| Failure {
            run: self.to_string(),
            reason,
        })
    }

    /// Runs it against a session, with virtual time.
    ///
    /// # Errors
    /// The first difference from the script.
    pub fn simulate<S: SourceUnderTest>(&self, make: &dyn Fn() -> S) -> Result<(), Failure> {
        self.play(&mut Simulation::new(make, self.requirements()))
    }

    fn script(&self) -> &Script {
        &self.case.scripts[self.index]
    }
}

/// Rules, variant, service and title: `c078_c119/sotw/ads names that …`.
impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules: Vec<_> = self
            .case
            .rules
            .iter()
            .map(|r| r.replace("C-", "c"))
            .collect();
        let variant = match self.script().variant {
            Variant::Sotw => "sotw",
            _ => "delta",
        };
        let service = match self.single {
            Some(_) => "single",
            None => "ads",
        };
        let title = &self.case.title;
        write!(f, "{}/{variant}/{service} {title}", rules.join("_"))
    }
}

/// A run that differed from the script of its case.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{run}: {reason}")]
pub struct Failure {
    run: String,
    reason: String,
}

/// The result of all runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    played: usize,
    failures: Vec<Failure>,
}

impl Report {
    /// Number of runs.
    #[must_use]
    pub fn played(&self) -> usize {
        self.played
    }

    /// The runs that failed.
    #[must_use]
    pub fn failures(&self) -> &[Failure] {
        &self.failures
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} of {} failed", self.failures.len(), self.played)?;
        self.failures
            .iter()
            .try_for_each(|failure| writeln!(f, "{failure}"))
    }
}
