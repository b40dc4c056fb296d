//! Compares the failed and the unfinished requests of the canaries with those of the other nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use portolan_steering::internal::Load;

use super::sample::{Requests, Sample};

/// The likelihood-ratio statistic that equal rates exceed, in one direction, in about one of 4,000 samples.
pub(super) const SIGNIFICANT: f64 = 12.0;
const MIN_ERRORS: u64 = 5;
/// The least tolerance for one cluster and for unfinished requests. Both vary far more among healthy nodes than the sum of all errors.
const COARSE: f64 = 0.1;
/// Further clusters only count in the total.
const MAX_CLUSTERS: usize = 4096;
/// The same in the report to other replicas.
const MAX_SHARED_CLUSTERS: usize = 128;

/// The requests of the canaries, or of the other nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct Sums {
    pub(super) total: Requests,
    clusters: BTreeMap<Box<str>, Requests>,
    in_progress: u64,
}

/// Some requests out of all.
#[derive(Clone, Copy)]
struct Share(u64, u64);

impl Sums {
    /// `is_first` is set for the first sample of a node.
    pub(super) fn add(&mut self, sample: &Sample, is_first: bool) {
        for (name, requests) in sample.clusters.iter() {
            self.total.add(*requests);
            self.add_cluster(name, *requests);
        }
        if is_first {
            self.in_progress = self.in_progress.saturating_add(sample.in_progress);
        }
    }

    /// Adds the nodes of another replica.
    pub(super) fn add_load(&mut self, load: &Load) {
        self.total.add(Requests::from_array(load.total));
        self.in_progress = self.in_progress.saturating_add(load.in_progress);
        for (name, requests) in &load.clusters {
            self.add_cluster(name, Requests::from_array(*requests));
        }
    }

    /// These sums for other replicas.
    pub(super) fn to_load(&self) -> Load {
        // If a cluster that always fails were left out, it would count against the canaries.
        let mut clusters = Vec::from_iter(&self.clusters);
        clusters.sort_by_key(|(_, requests)| Reverse((requests.failed, requests.count())));
        let shared = clusters.into_iter().take(MAX_SHARED_CLUSTERS);
        Load {
            total: self.total.to_array(),
            in_progress: self.in_progress,
            clusters: shared
                .map(|(name, requests)| (name.to_string(), requests.to_array()))
                .collect(),
            ..Load::default()
        }
    }

    fn add_cluster(&mut self, name: &str, requests: Requests) {
        if let Some(known) = self.clusters.get_mut(name) {
            known.add(requests);
        } else if self.clusters.len() < MAX_CLUSTERS {
            self.clusters.insert(name.into(), requests);
        }
    }

    /// Fails if these requests of the canaries fare worse than those of the other nodes.
    pub(super) fn compare(&self, others: &Self, tolerance: f64) -> Result<(), String> {
        let check = |own: Share, usual: Share, tolerance, tests, what: &dyn Fn() -> String| {
            if !own.exceeds(usual, tolerance, tests) {
                return Ok(());
            }
            let what = what();
            let Share(part, all) = own;
            let Share(usual, of) = usual;
            Err(format!(
                "{part} of {all} requests of the canaries {what}, and {usual} of {of} of the other nodes"
            ))
        };
        let [own, usual] = [self, others].map(|side| Share::failed(side.total));
        check(own, usual, tolerance, 1, &|| "failed".to_owned())?;
        // Some clusters always fail and TCP connections never finish, so 0 is no baseline for the other comparisons.
        if others.total.count() == 0 {
            return Ok(());
        }
        let coarse = tolerance.max(COARSE);
        let text = || "did not finish".to_owned();
        check(self.unfinished(), others.unfinished(), coarse, 1, &text)?;
        // A cluster that only the canaries use can be the successor of any cluster that only the other nodes use.
        let former = others.clusters.iter();
        let former = former.filter(|(name, _)| !self.clusters.contains_key(*name));
        let worst = former.map(|(_, requests)| Share::failed(*requests));
        let worst = worst.fold(usual, |a, b| if b.rate() > a.rate() { b } else { a });
        for (name, requests) in &self.clusters {
            let same = others.clusters.get(name);
            let usual = same.map_or(worst, |requests| Share::failed(*requests));
            let own = Share::failed(*requests);
            let tests = self.clusters.len();
            let text = || format!("to the cluster {name:?} failed");
            check(own, usual, coarse, tests, &text)?;
        }
        Ok(())
    }

    /// The number of requests in progress differs by chance between the start and the end of a sample. That difference does not count.
    fn unfinished(&self) -> Share {
        let chance = 3.0 * (2.0 * self.in_progress as f64).sqrt();
        let open = self.total.issued.saturating_sub(self.total.finished);
        Share(open.saturating_sub(chance as u64), self.total.count())
    }
}

impl Share {
    fn failed(requests: Requests) -> Self {
        Self(requests.failed, requests.finished)
    }

    fn rate(self) -> f64 {
        self.0 as f64 / self.1.max(1) as f64
    }

    /// A G-test of two proportions, as one of this many tests. Without a baseline, the rate is compared with 0.
    fn exceeds(self, usual: Self, tolerance: f64, tests: usize) -> bool {
        let pooled = (self.0 as f64 + usual.0 as f64) / (self.1 as f64 + usual.1 as f64);
        let distance = |share: Self| {
            let part = share.0 as f64;
            let all = share.1 as f64;
            deviance(part, all * pooled) + deviance(all - part, all * (1.0 - pooled))
        };
        let limit = SIGNIFICANT + 2.0 * (tests as f64).ln();
        self.0 >= MIN_ERRORS
            && self.rate() - usual.rate() > tolerance
            && (usual.1 == 0 || distance(self) + distance(usual) >= limit)
    }
}

/// How far a count is from its expected value, as the likelihood-ratio statistic of a Poisson distribution. Unlike the square of a
/// standard score, it also holds for small counts.
pub(super) fn deviance(count: f64, expected: f64) -> f64 {
    let ratio = if count > 0.0 { count / expected } else { 1.0 };
    2.0 * (count * ratio.ln() - count + expected)
}
