//! Finds all parts of a group, from its function downwards.

use std::rc::Rc;
use std::sync::Arc;

use super::assembly::Unpublished;
use super::evaluation::Evaluation;
use super::graph::{Instance, InstanceId};
use super::run::{Run, Types};
use super::{Map, PartError};

/// Ends a translator whose parts include ever new keys.
const MAX_PARTS: usize = 1_000_000;

/// A part in a group.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) run: Arc<Run>,
    /// Otherwise the group only depends on its outcome: a function has handled its failure, or a failed one has read its value.
    pub(super) is_included: bool,
    /// The types of the resources that its value can be in.
    pub(super) consumers: Types,
}

struct Visit {
    part: Arc<Instance>,
    is_included: bool,
    consumers: Types,
    /// Whether a failed part leads here. The resources that it keeps can still need the parts of the published runs.
    is_kept: bool,
}

/// The members, each one after the parts that decide whether the group has it.
pub(super) fn members(
    evaluation: &Rc<Evaluation>,
    root: &Arc<Instance>,
    published: impl Fn(InstanceId) -> Option<Arc<Run>>,
) -> Result<Vec<Member>, PartError> {
    let mut members = Vec::<Member>::new();
    let mut places = Map::<InstanceId, (usize, bool)>::default();
    let mut ahead = vec![Visit {
        part: Arc::clone(root),
        is_included: true,
        consumers: Types::default(),
        is_kept: false,
    }];
    while let Some(visit) = ahead.pop() {
        let (at, is_kept) = places
            .entry(visit.part.id())
            .or_insert((members.len(), false));
        let before = members
            .get(*at)
            .map(|m| (m.is_included, m.consumers, *is_kept));
        if before.is_none() {
            if members.len() == MAX_PARTS {
                return Err(root.error(format!("it has more than {MAX_PARTS} parts")));
            }
            members.push(Member {
                run: evaluation.run_of(&visit.part),
                is_included: false,
                consumers: Types::default(),
            });
        }
        let member = &mut members[*at];
        member.is_included |= visit.is_included;
        member.consumers = member.consumers | visit.consumers;
        *is_kept |= visit.is_kept || (member.is_included && member.run.error().is_some());
        // A part is visited again only if the visit adds something, which can happen a few times at most.
        if before == Some((member.is_included, member.consumers, *is_kept)) {
            continue;
        }
        if *is_kept && let Some(kept) = published(visit.part.id()) {
            push_uses(&kept, member, true, &mut ahead);
        }
        push_uses(&member.run, member, *is_kept, &mut ahead);
    }
    Ok(members)
}

fn push_uses(run: &Run, member: &Member, is_kept: bool, ahead: &mut Vec<Visit>) {
    let is_included = member.is_included && run.error().is_none();
    for used in run.uses.iter().rev() {
        let (is_included, consumers) = match &used.seen {
            Some(seen) => (is_included && seen.0.is_ok(), member.consumers | run.types),
            None if is_included => (true, Types::default()),
            None => continue,
        };
        ahead.push(Visit {
            part: Arc::clone(&used.part),
            is_included,
            consumers,
            is_kept: is_kept && is_included,
        });
    }
}

/// The run of each part whose resources the group has published.
pub(super) fn published<'a>(
    members: &'a Map<InstanceId, Member>,
    unpublished: &'a Map<InstanceId, Unpublished>,
) -> impl Fn(InstanceId) -> Option<Arc<Run>> {
    move |part| match unpublished.get(&part) {
        Some(unpublished) => unpublished.before.clone(),
        None => members.get(&part)?.contribution().cloned(),
    }
}

impl Member {
    pub(super) fn id(&self) -> InstanceId {
        self.run.part.id()
    }

    /// The run, if the group has its resources.
    pub(super) fn contribution(&self) -> Option<&Arc<Run>> {
        (self.is_included && self.run.error().is_none()).then_some(&self.run)
    }
}
