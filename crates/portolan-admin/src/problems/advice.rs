//! The title of each cause, and the next step of an operator. `docs/operate/debugging.md` has the details.

use portolan_steering::HoldCause;
use portolan_translator::Cause;

#[derive(Clone, Copy, Debug)]
pub(super) struct Advice {
    pub(super) title: &'static str,
    pub(super) next_step: &'static str,
}

const UNKNOWN: (&str, &str) = (
    "A change is held back",
    "Read the log of the control plane.",
);

impl Advice {
    pub(super) fn for_problem(cause: Cause) -> Self {
        let (title, next_step) = match cause {
            Cause::SourceUnavailable => (
                "The source is unavailable",
                "Restore the connection to the source. The control plane keeps retrying.",
            ),
            Cause::SourceInvalid => (
                "The source is invalid",
                "Correct the content of the source.",
            ),
            Cause::SourceSilent => (
                "The source is silent",
                "Check whether the source hangs. It must confirm its model every few seconds.",
            ),
            Cause::TranslatorFailed => (
                "The translator failed",
                "Correct the model, and publish it.",
            ),
            Cause::Panicked => (
                "The translation panicked",
                "Revert the last change of the model, and correct the code that panicked.",
            ),
            Cause::TimedOut => (
                "The translation timed out",
                "Revert the last change of the model. If the call never returns, restart the control plane.",
            ),
            Cause::Malformed => (
                "A resource is malformed",
                "Correct the code that encodes this resource.",
            ),
            Cause::MassDeletion => (
                "A mass deletion is denied",
                "Restore the resources in the source. If the deletion is intended, confirm it.",
            ),
            Cause::EndpointLoss => (
                "A loss of endpoints is denied",
                "Check the service discovery. If the loss is real, confirm it.",
            ),
            Cause::Inconsistent => (
                "The checks denied the model",
                "Correct the model. The page of the group lists the findings.",
            ),
            Cause::GateDenied => (
                "A gate denied the model",
                "Correct the model, and publish it.",
            ),
            Cause::Repaired => (
                "A gate holds resources back",
                "Correct these resources in the model. All other changes are published.",
            ),
            Cause::PartFailed => (
                "An object cannot be translated",
                "Correct this object in the model. Until then, its resources and the listeners and routes that depend on them stay as they were published, or are missing if they are new.",
            ),
            Cause::PartOmitted => (
                "An invalid object is left out",
                "Correct this object in the model.",
            ),
            _ => UNKNOWN,
        };
        Self { title, next_step }
    }

    pub(super) fn for_hold(cause: HoldCause) -> Self {
        let (title, next_step) = match cause {
            HoldCause::StoreFailed => (
                "A store fails",
                "If the reason names a step, take it. Otherwise, repair the store before you restart the control plane, which keeps retrying.",
            ),
            HoldCause::StoreSlow => (
                "The disk is slow",
                "Check the disk, and whether another process locks the file. Endpoints and secrets go ahead meanwhile.",
            ),
            HoldCause::StoreDamaged => (
                "Parts of the store were damaged",
                "Check the disk and your rollbacks, and then delete the file that ends in .damaged.",
            ),
            HoldCause::MissingSecret => (
                "An older configuration lacks a secret",
                "Add the secret to the model again, or end the rollback.",
            ),
            HoldCause::Restored => (
                "A stored snapshot is served",
                "Provide a model that the gates allow. Until then, new nodes get the snapshot from before the restart.",
            ),
            HoldCause::Rollback => (
                "A rollback is in effect",
                "Correct the model. If the rollback lasts until it is released, release it afterwards. Endpoints are not rolled back.",
            ),
            HoldCause::NoEarlierConfig => (
                "New nodes wait during a rollback",
                "Correct the model, and release the fleet if it is rolled back. To send the model to one group now, release this group.",
            ),
            HoldCause::ReplicasDiffer => (
                "Replicas have different models",
                "Check the source of each replica.",
            ),
            HoldCause::Quarantine => (
                "Resources are quarantined",
                "Correct them in the model, or release the quarantine.",
            ),
            HoldCause::SmallGroup => (
                "A group is too small for its rollout or quorum",
                "Put more nodes into one group, or change the plan or the quorum.",
            ),
            HoldCause::NameClash => (
                "Two groups have the same name",
                "Give each group key its own name with SnapshotCache::with_group_names.",
            ),
            _ => UNKNOWN,
        };
        Self { title, next_step }
    }
}
