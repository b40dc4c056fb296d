//! Expectations as a gate, and in the tests of a translator.

use portolan_core::node_hash::group_name;
use portolan_core::{GroupKey, NodeHash};
use portolan_explain::Expectations;
use portolan_explain::internal::keeps_all_outcomes;
use portolan_translator::{Gate, GateError, Proposal};

use crate::ControlPlaneBuilder;

#[derive(Debug)]
struct ExpectationGate(Expectations);

impl<M, H> ControlPlaneBuilder<M, H>
where
    M: Send + Sync + 'static,
    H: NodeHash,
    H::Key: GroupKey,
{
    /// Denies each snapshot that breaks one of these expectations. The group keeps its published configuration, and the
    /// [endpoints and secrets](crate::translator::PastDenial) that the denied change does not affect still follow the model. Default: none.
    pub fn with_expectations(self, expectations: Expectations) -> Self {
        self.with_gate(ExpectationGate(expectations))
    }
}

impl<G: GroupKey> Gate<G> for ExpectationGate {
    fn check(&self, proposal: &Proposal<'_, G>) -> Result<(), GateError> {
        if keeps_all_outcomes(proposal.previous(), proposal.next()) {
            return Ok(());
        }
        let checked = self.0.check(&group_name(proposal.group()), proposal.next());
        checked.map_err(GateError::new)
    }

    fn lets_endpoints_pass(&self) -> bool {
        true
    }
}

#[cfg(feature = "testing")]
impl crate::testing::Translation {
    /// Follows a `GET` request through the resources: `assert_eq!(result.explain(url)?.clusters(), ["cart"])`. For other
    /// requests, pass the [`snapshot`](Self::snapshot) to an [`Evaluator`](portolan_explain::Evaluator).
    ///
    /// # Errors
    /// The URL is invalid, or the outcome is unknown. An unknown outcome is an error so that no assertion passes by accident.
    pub fn explain(
        &self,
        url: &str,
    ) -> Result<portolan_explain::Explanation, portolan_translator::BoxError> {
        use portolan_explain::{Evaluator, HttpRequest, RequestOutcome};

        let explanation = Evaluator::new(self.snapshot()).explain(&HttpRequest::new(url)?);
        match explanation.outcome() {
            RequestOutcome::Unknown => Err(format!("{url}: {explanation}").into()),
            _ => Ok(explanation),
        }
    }
}
