//! Compares the evaluator, the search for changes, and the shadowed routes with what Envoy does.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use portolan_core::Snapshot;
use portolan_core::well_known::LISTENER;
use portolan_explain::internal::ShadowSearch;
use portolan_explain::{Evaluator, HttpRequest, RequestChange, RequestChangeKind as Kind};
use portolan_harness::TestError;
use serde_json::{Value, json};

use crate::observe::Observer;
use crate::requests::Sent;

/// The fields that a client or a backend notices.
const BEHAVIOUR: [&str; 7] = [
    "outcome",
    "filters",
    "cluster",
    "status",
    "location",
    "path",
    "authority",
];

/// With three clusters of equal weight, these miss one of them once in 10^10 times.
const REPEATS: usize = 60;

#[derive(Debug, Default)]
pub(crate) struct Score {
    pub(crate) requests: usize,
    pub(crate) unknown: usize,
    pub(crate) witnesses: usize,
    pub(crate) shadowed: usize,
    /// The pairs in which Envoy has shown a difference.
    pub(crate) effective: usize,
    pub(crate) missed: Vec<String>,
    pub(crate) faults: Vec<String>,
}

/// A configuration in the evaluator and in Envoy.
pub(crate) struct Twin {
    evaluator: Evaluator,
    observer: Observer,
    shadowed: Vec<String>,
}

impl Twin {
    pub(crate) fn new(snapshot: &Snapshot, listener: SocketAddr) -> Result<Self, TestError> {
        let listeners = snapshot
            .set(&LISTENER)
            .into_iter()
            .flat_map(|set| set.iter());
        let found = listeners.flat_map(|it| ShadowSearch::default().search(it));
        Ok(Self {
            evaluator: Evaluator::new(snapshot),
            observer: Observer::new(listener)?,
            shadowed: found
                .filter_map(|(_, says)| Some(says.rsplit('"').nth(1)?.to_owned()))
                .collect(),
        })
    }
}

impl Score {
    pub(crate) fn judge(
        &mut self,
        seed: u64,
        twins: &mut [Twin; 2],
        requests: &[Sent],
    ) -> Result<(), TestError> {
        let mut differing = None;
        for sent in requests {
            let request = HttpRequest::new(&sent.url)?.with_method(&sent.method)?;
            let request = sent
                .headers
                .iter()
                .try_fold(request, |request, (name, value)| {
                    request.with_header(name, value)
                })?;
            let mut both = Vec::new();
            for (side, twin) in twins.iter_mut().enumerate() {
                let (said, seen) = (
                    json!(twin.evaluator.explain(&request)),
                    twin.observer.observe(sent)?,
                );
                self.requests += 1;
                self.unknown += usize::from(said["outcome"] == "unknown");
                self.compare(
                    format_args!("seed {seed}, side {side}: {request}"),
                    &said,
                    &seen,
                );
                if let Some(route) = twin.shadowed.iter().find(|name| seen["route"] == **name) {
                    self.faults.push(format!(
                        "seed {seed}, side {side}: {request} reaches the shadowed {route}"
                    ));
                }
                // Chance must not count as a difference.
                let is_certain = said["outcome"] != "unknown" && said.get("shares").is_none();
                both.extend(is_certain.then(|| behaviour(&seen)));
            }
            if let [old, new] = &both[..]
                && old != new
            {
                differing = Some(format!("seed {seed}: {request}: {old} -> {new}"));
            }
        }
        self.shadowed += twins.iter().map(|it| it.shadowed.len()).sum::<usize>();
        let impact = twins[0].evaluator.compare(&twins[1].evaluator);
        let mut is_found = false;
        for change in impact.changes() {
            is_found |= self.confirm(seed, change, twins)?;
        }
        self.effective += usize::from(is_found || differing.is_some());
        self.missed.extend(differing.filter(|_| !is_found));
        Ok(())
    }

    /// Returns whether Envoy treats the witness differently.
    fn confirm(
        &mut self,
        seed: u64,
        change: &RequestChange,
        twins: &mut [Twin; 2],
    ) -> Result<bool, TestError> {
        let said = json!(change);
        let text = |field: &str| {
            said["request"][field]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };
        let sent = Sent {
            method: text("method"),
            url: text("url"),
            headers: serde_json::from_value(said["request"]["headers"].clone())?,
        };
        let sides = [&said["before"], &said["after"]];
        let has_chance = sides
            .iter()
            .any(|it| it["outcome"] == "unknown" || it.get("shares").is_some());
        let mut behaviours = Vec::new();
        for (twin, said) in twins.iter_mut().zip(sides) {
            let mut all = BTreeSet::new();
            for _ in 0..if has_chance { REPEATS } else { 1 } {
                let seen = twin.observer.observe(&sent)?;
                self.compare(
                    format_args!("seed {seed}: the witness {}", change.request()),
                    said,
                    &seen,
                );
                all.insert(behaviour(&seen));
            }
            behaviours.push(all);
        }
        let differs = behaviours[0] != behaviours[1];
        // A response does not show the other kinds.
        let is_visible = !matches!(
            change.kind(),
            Kind::Unknown | Kind::FilterConfig | Kind::Weights | Kind::Settings
        );
        if is_visible && sides.iter().all(|it| it["outcome"] != "unknown") {
            self.witnesses += 1;
            if !differs {
                self.faults.push(format!(
                    "seed {seed}: {} shows no difference: {change}",
                    change.request()
                ));
            }
        }
        Ok(differs)
    }

    /// Each field of the explanation must be right. Envoy shows no names without a route or an HTTP response.
    fn compare(&mut self, place: std::fmt::Arguments<'_>, said: &Value, seen: &Value) {
        let is_wrong = |(field, value): (&String, &Value)| match field.as_str() {
            "outcome" => value != "unknown" && *value != seen[field],
            "clusters" => !value
                .as_array()
                .is_some_and(|all| all.contains(&seen["cluster"])),
            "filter_chain" | "virtual_host" => seen.get(field).is_some_and(|seen| seen != value),
            "route" | "filters" | "status" | "location" | "path" | "authority" => {
                *value != seen[field]
            }
            _ => false,
        };
        if let Some((field, value)) = said
            .as_object()
            .into_iter()
            .flatten()
            .find(|it| is_wrong(*it))
        {
            self.faults.push(format!(
                "{place}: {field} is {value} at {}, but Envoy shows {seen}",
                said["route"]
            ));
        }
    }
}

fn behaviour(seen: &Value) -> String {
    json!(BEHAVIOUR.map(|field| &seen[field])).to_string()
}
