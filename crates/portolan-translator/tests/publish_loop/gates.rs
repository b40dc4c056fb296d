use std::assert_matches;

use portolan_core::well_known::CLUSTER;
use portolan_translator::{
    Change, Gate, GateError, MassDeletion, Outcome, Proposal, PublishReport, Stage,
};

use crate::bed::{Bed, Model};

fn mass_deletion(report: &PublishReport) -> Option<&MassDeletion> {
    match &report.outcome {
        Outcome::Denied(refusal) => refusal.reason().downcast_ref(),
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn a_model_without_clusters_is_denied() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::of(["a"])).await;
    bed.settle(Model::numbered(0..0)).await;
    assert_eq!(bed.served("edge").unwrap(), ["a"]);
    let report = bed.report("edge");
    assert_eq!(
        mass_deletion(&report).unwrap().losses()[0].lost().total(),
        1
    );
}

#[tokio::test(start_paused = true)]
async fn a_first_model_may_be_empty() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::numbered(0..0)).await;
    assert_eq!(bed.served("edge").unwrap(), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_mass_deletion_can_be_allowed_for_one_change() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::numbered(0..100)).await;
    let allowed = Change::config().allow_mass_deletion();
    bed.publisher
        .update_with(Model::numbered(0..20), allowed)
        .unwrap();
    bed.publisher.flush().await.unwrap();
    assert_eq!(bed.served("edge").unwrap().len(), 20);

    bed.settle(Model::numbered(0..1)).await;
    assert!(mass_deletion(&bed.report("edge")).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_mass_deletion_stays_allowed_until_the_change_is_published() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::numbered(0..100)).await;
    let allowed = Change::config().allow_mass_deletion();
    bed.publisher
        .update_with(Model::failing(), allowed)
        .unwrap();
    bed.publisher.flush().await.unwrap();
    bed.settle(Model::numbered(0..20)).await;
    assert_eq!(bed.served("edge").unwrap().len(), 20);
}

#[tokio::test(start_paused = true)]
async fn the_guard_can_be_disabled() {
    let bed = Bed::with(|builder| builder.with_mass_deletion_guard(None));
    bed.node_connects("edge");
    bed.settle(Model::of(["a"])).await;
    bed.settle(Model::numbered(0..0)).await;
    assert_eq!(bed.served("edge").unwrap(), Vec::<String>::new());
}

#[derive(Debug)]
struct Frozen;

impl Gate<String> for Frozen {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        match proposal.previous() {
            None => Ok(()),
            Some(_) => Err(GateError::new("changes are frozen until Monday")),
        }
    }
}

#[derive(Debug)]
struct AtMostOneCluster;

impl Gate<String> for AtMostOneCluster {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        if proposal.next().set(&CLUSTER).unwrap().len() > 1 {
            return Err(GateError::new("too many clusters"));
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_starts_from_the_older_model_only_if_a_gate_denies_the_content() {
    let denies_change = Bed::with(|builder| builder.with_gate(Frozen));
    let denies_content = Bed::with(|builder| builder.with_gate(AtMostOneCluster));
    for (bed, expected) in [(denies_change, &["a", "b"][..]), (denies_content, &["a"])] {
        bed.node_connects("running");
        bed.settle(Model::of(["a"])).await;
        bed.settle(Model::of(["a", "b"])).await;
        bed.node_connects("new");
        bed.publisher.flush().await.unwrap();
        assert_eq!(bed.served("running").unwrap(), ["a"]);
        assert_eq!(bed.served("new").unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_denied_by_a_gate_is_not_published() {
    let bed = Bed::with(|builder| builder.with_gate(Frozen));
    bed.node_connects("edge");
    bed.settle(Model::of(["a"])).await;
    let allowed = Change::config().allow_mass_deletion();
    bed.publisher
        .update_with(Model::of(["b"]), allowed)
        .unwrap();
    let reports = bed.publisher.flush().await.unwrap();
    assert_eq!(bed.served("edge").unwrap(), ["a"]);
    let failed: Vec<_> = reports.failed().collect();
    assert_eq!(failed.len(), 1);
    assert_eq!(
        failed[0].1.outcome.to_string(),
        "denied by a gate: changes are frozen until Monday"
    );
}

#[derive(Debug)]
struct Broken;

impl Gate<String> for Broken {
    fn check(&self, _: &Proposal<'_, String>) -> Result<(), GateError> {
        panic!("bug in a gate");
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_not_published_if_a_gate_panics() {
    let bed = Bed::with(|builder| builder.with_gate(Broken));
    bed.node_connects("edge");
    bed.settle(Model::of(["a"])).await;
    assert_eq!(bed.served("edge"), None);
    let outcome = &bed.report("edge").outcome;
    assert_matches!(
        outcome,
        Outcome::Panicked {
            stage: Stage::Gates,
            ..
        }
    );
}
