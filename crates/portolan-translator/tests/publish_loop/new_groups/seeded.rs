//! Seeded histories of models, new pods and confirmations. Each new pod is compared with the same pod on a fresh loop.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::GOOD;
use super::fleet::Tenant::{self, Clusters, Error, Malformed};
use super::fleet::{Fleet, Model};

const TENANTS: [Tenant; 8] = [
    Clusters(12),
    Clusters(12),
    Clusters(11),
    Clusters(3),
    Clusters(0),
    Malformed(1),
    Malformed(2),
    Error,
];

struct History {
    fleet: Fleet,
    /// The pods with a snapshot.
    pods: Vec<String>,
    /// `None` while a pod has a newer snapshot than the last model that an existing pod accepted.
    kept: Option<Model>,
    newest: Model,
    /// How often an existing pod has got another denial since the kept model.
    other_denials: usize,
}

#[derive(Debug, PartialEq, Eq)]
enum Start {
    FromKept,
    FromNewest,
    Waits,
    TranslatorError,
}

impl History {
    fn has_current_pod(&self) -> bool {
        self.pods
            .iter()
            .any(|pod| self.fleet.report(pod).is_current())
    }

    async fn publish(&mut self, model: Model) {
        let denials = |history: &Self| {
            let denied = history
                .pods
                .iter()
                .filter(|pod| !history.fleet.report(pod).is_current());
            BTreeMap::from_iter(denied.map(|pod| (pod.clone(), history.fleet.denial(pod))))
        };
        let before = denials(self);
        self.fleet.publish(model).await;
        self.newest = model;
        let is_other = |(pod, denial): (String, Option<String>)| {
            denial.is_some() && before.get(&pod).is_some_and(|former| *former != denial)
        };
        if denials(self).into_iter().any(is_other) {
            self.other_denials += 1;
        }
        if self.has_current_pod() {
            self.keep_newest();
        }
    }

    fn keep_newest(&mut self) {
        self.kept = Some(self.newest);
        self.other_denials = 0;
    }

    /// A fresh loop on which the pod has the expected result.
    async fn reference(&self, pod: &str, kept: Model) -> (Fleet, Start) {
        let only_newest = Fleet::after(&[pod], &[self.newest]).await;
        if self.newest.tenant_of(pod) == Error {
            assert_eq!(only_newest.served(pod), None);
            return (only_newest, Start::TranslatorError);
        }
        let both = Fleet::after(&[pod], &[kept, self.newest]).await;
        let denial = both.denial(pod);
        let is_shared = denial.is_some()
            && self
                .pods
                .iter()
                .any(|peer| self.fleet.denial(peer) == denial);
        if is_shared && both.served(pod).is_some() && !self.has_current_pod() {
            return (both, Start::FromKept);
        }
        (only_newest, Start::FromNewest)
    }

    async fn join(&mut self, pod: String, seed: u32) -> Option<Start> {
        let (reference, start) = self.reference(&pod, self.kept?).await;
        let served = self.fleet.join(&pod).await;
        // Other tests show which pods must wait after different denials, and which must start.
        if start == Start::FromKept && served.is_none() && self.other_denials > 0 {
            assert_eq!(self.fleet.denial(&pod), reference.denial(&pod));
            self.fleet.leave(&pod).await;
            return Some(Start::Waits);
        }
        assert_eq!(
            (&served, self.fleet.denial(&pod)),
            (&reference.served(&pod), reference.denial(&pod)),
            "seed {seed}, {pod}, {start:?}"
        );
        if served.is_none() {
            // Its next job would race with those of its peers.
            self.fleet.leave(&pod).await;
            return Some(start);
        }
        if start == Start::FromNewest && !self.has_current_pod() {
            self.kept = None;
        }
        self.pods.push(pod);
        Some(start)
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_equals_a_group_that_saw_only_the_kept_and_the_newest_model() {
    let mut starts = Vec::new();
    let mut confirmations = 0;
    for seed in 0..portolan_cases::count(400) {
        let mut state = DefaultHasher::new();
        let mut below = |limit: usize| {
            seed.hash(&mut state);
            usize::try_from(state.finish() >> 48).unwrap() % limit
        };
        let mut history = History {
            fleet: Fleet::after(&["a1"], &[GOOD]).await,
            pods: vec!["a1".to_owned()],
            kept: Some(GOOD),
            newest: GOOD,
            other_denials: 0,
        };
        for step in 2..40 {
            let tenants = [(); 2].map(|()| TENANTS[below(TENANTS.len())]);
            match below(8) {
                0 | 1 => history.publish(Model(step, [tenants[0]; 2])).await,
                2 => history.publish(Model(step, tenants)).await,
                3 => history.publish(Model(step, history.newest.1)).await,
                4 => {
                    let pod = &history.pods[below(history.pods.len())];
                    let has_deletion = history.fleet.report(pod).deletion.is_some();
                    assert_eq!(
                        history.fleet.confirm(pod).await,
                        has_deletion,
                        "seed {seed}"
                    );
                    if has_deletion {
                        history.keep_newest();
                        confirmations += 1;
                    }
                }
                _ => {
                    let tenant = ["a", "b"][below(2)];
                    starts.extend(history.join(format!("{tenant}{step}"), seed).await);
                }
            }
        }
    }
    assert!(confirmations > 0);
    for start in [
        Start::FromKept,
        Start::FromNewest,
        Start::Waits,
        Start::TranslatorError,
    ] {
        assert!(starts.contains(&start), "no pod had {start:?}");
    }
}
