//! Keeps the canary of a replaced pod from failing a valid change.
//!
//! Such a pod leaves the load balancer when its successor is ready, and then stays connected without requests while it drains. In the
//! reports, it looks like a canary that has lost its routes. Only the next ones show the difference:
//!
//! | in the next judgement | result |
//! |---|---|
//! | a canary has left, and the others pass | the call passes |
//! | the silent canaries are still there, and the others pass | the call judges again, for a limited time |
//! | anything else | the call fails |
//!
//! So a canary whose requests are missing never passes while it is connected. If all canaries of a call have left, steering ignores
//! its result, and calls the check for their successors.

use std::collections::HashMap;

use portolan_core::internal::lock;
use tokio::time::Instant;

use super::{Call, ErrorRateCheck, Side, Unhealthy};

impl ErrorRateCheck {
    /// The verdict on these reports, or on later ones if a draining pod can explain it. The call has waited for them since `started`. An
    /// error fails the step of the rollout, whose timeout also covers the waits here.
    pub(super) async fn conclude(
        &self,
        call: &Call<'_>,
        first: &[Side; 2],
        usual: &HashMap<&str, f64>,
        started: Instant,
    ) -> Result<(), String> {
        let reason = match self.judge(call, first, usual) {
            Ok(()) => return Ok(()),
            Err(Unhealthy::Other(reason)) => return Err(reason),
            Err(Unhealthy::FewRequests(reason)) => reason,
        };
        // A successor can have joined before the judgement that has just ended.
        let lately = self.max_wait.saturating_mul(3);
        let successors = || lock(&self.shared.history).joined_after(call.canaries, lately);
        if successors() == 0 {
            return Err(reason);
        }
        // A change can also silence only some canaries. A join in these very seconds makes that unlikely, and justifies a longer wait.
        let has_just_joined =
            lock(&self.shared.history).joined_after(call.canaries, started.elapsed()) > 0;
        let max_drain = if has_just_joined {
            self.max_wait.saturating_mul(2)
        } else {
            self.max_wait
        };
        let began = Instant::now();
        loop {
            let mut sides = self.collect([call.canaries, call.others]).await;
            let mut earlier = first[0].nodes.keys();
            let has_lost_canary = earlier.any(|node| !sides[0].nodes.contains_key(node));
            match self.judge(call, &sides, usual) {
                Ok(()) if has_lost_canary => return Ok(()),
                Err(Unhealthy::Other(reason)) => return Err(reason),
                Ok(()) | Err(Unhealthy::FewRequests(_)) => {}
            }
            let silent = remove_silent(&mut sides[0], usual);
            // Without any other canary, this judgement fails.
            let may_be_draining =
                (1..=successors()).contains(&silent) && self.judge(call, &sides, usual).is_ok();
            if !may_be_draining || began.elapsed() >= max_drain {
                return Err(reason);
            }
        }
    }
}

/// Returns the number of the removed nodes. Their requests stay in the sums.
fn remove_silent(canaries: &mut Side, usual: &HashMap<&str, f64>) -> usize {
    let all = canaries.nodes.len();
    let nodes = &mut canaries.nodes;
    nodes.retain(|node, volume| !volume.is_silent(usual.get(&**node).copied()));
    all - nodes.len()
}
