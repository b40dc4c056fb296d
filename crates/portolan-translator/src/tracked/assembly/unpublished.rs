//! The parts whose present result a group has not published.
//!
//! For example, a group has published run 1 of the service `cart`. Run 2 fails, and a check denies run 3. The entry of `cart` has run 1
//! all this time, so the group knows which resources to keep. The publication of run 4 removes the entry.

use std::collections::hash_map::Entry;
use std::sync::Arc;

use portolan_core::Generation;

use crate::tracked::Map;
use crate::tracked::graph::run::Run;
use crate::tracked::graph::{Instance, InstanceId};
use crate::tracked::isolation::holds::Holds;
use crate::tracked::status::part_state::{Held, PartStage};
use crate::tracked::status::part_states::PartStates;

#[derive(Default)]
pub(crate) struct UnpublishedParts(Map<InstanceId, Unpublished>);

impl UnpublishedParts {
    /// Adds a part with the run that the group has published. A part that is already unpublished keeps its older run.
    pub(crate) fn add(&mut self, part: &Arc<Instance>, published_run: Option<&Arc<Run>>) {
        if let Entry::Vacant(entry) = self.0.entry(part.id()) {
            entry.insert(Unpublished {
                part: Arc::clone(part),
                published_run: published_run.cloned(),
                was_held: false,
            });
        }
    }

    pub(crate) fn get(&self, part: InstanceId) -> Option<&Unpublished> {
        self.0.get(&part)
    }

    /// The published run of a part that has changed since. `None` if the part is new, or if its present run is published.
    pub(crate) fn published_run(&self, part: InstanceId) -> Option<&Arc<Run>> {
        self.get(part)?.published_run()
    }

    /// Sets the stage of each part after a job, and forgets the parts that are published. Adds all of them to `touched`.
    pub(crate) fn conclude(
        &mut self,
        states: &PartStates,
        result: &Result<Generation, Arc<str>>,
        holds: Option<&Holds>,
        touched: &mut Vec<Arc<Instance>>,
    ) {
        self.0.retain(|_, unpublished| {
            touched.push(Arc::clone(&unpublished.part));
            let is_published = unpublished.conclude(states, result, holds);
            !is_published
        });
        // The first job of a group adds all its parts.
        self.0.shrink_to_fit();
    }
}

pub(crate) struct Unpublished {
    part: Arc<Instance>,
    published_run: Option<Arc<Run>>,
    was_held: bool,
}

impl Unpublished {
    /// The run whose resources the group has published.
    pub(crate) fn published_run(&self) -> Option<&Arc<Run>> {
        self.published_run.as_ref()
    }

    /// Whether a publication has gone out without the result. `blame` then keeps the part waiting, even if no held piece has changed since.
    pub(crate) fn was_held(&self) -> bool {
        self.was_held
    }

    /// Returns whether the job has published the result.
    fn conclude(
        &mut self,
        states: &PartStates,
        result: &Result<Generation, Arc<str>>,
        holds: Option<&Holds>,
    ) -> bool {
        let id = self.part.id();
        // A held part shows the cause of its hold, even if the group has published nothing for another reason.
        if let Some(holds) = holds
            && let Some(held) = holds.parts.get(&id)
        {
            states.set_stage(id, PartStage::Held(Arc::clone(held)));
            if result.is_ok()
                && let Some(run) = states.included_run(id)
            {
                self.note_held(run, holds.partly_published.contains(&id));
            }
            return false;
        }
        let stage = match result {
            Ok(generation) => PartStage::Published(*generation),
            Err(reason) => PartStage::Held(Held::waiting(Arc::clone(reason), self.published_run())),
        };
        states.set_stage(id, stage);
        result.is_ok()
    }

    /// Records that a publication lacks `run`, or only some of its virtual hosts or filter chains.
    fn note_held(&mut self, run: Arc<Run>, is_partly_published: bool) {
        self.was_held = true;
        if is_partly_published {
            // The group has all resources of this run, so it must keep these if the part fails next.
            self.published_run = Some(run);
            return;
        }
        // An unchanged part can be held too. Its run would refer to itself, and would never be freed.
        let is_newer = match &self.published_run {
            Some(published) => published.made_at < run.made_at,
            None => true,
        };
        if is_newer {
            run.published_instead
                .get_or_init(|| self.published_run.clone());
        }
    }
}
