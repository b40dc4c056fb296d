use portolan::translator::{Gate, GateError, Proposal};
use portolan::well_known::CLUSTER;

/// Add it with `.with_gate(MinimumClusters(10))`.
#[derive(Debug)]
struct MinimumClusters(usize);

impl<G> Gate<G> for MinimumClusters {
    fn check(&self, proposal: &Proposal<'_, G>) -> Result<(), GateError> {
        let clusters = proposal.next().set(&CLUSTER).map_or(0, |set| set.len());
        if proposal.previous().is_none() && clusters < self.0 {
            return Err(GateError::new(format!("the first model has only {clusters} clusters")));
        }
        Ok(())
    }
}
