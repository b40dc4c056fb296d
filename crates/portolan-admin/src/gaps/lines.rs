//! The gaps as the problems of the JSON.

use std::collections::{BTreeMap, HashSet};

use super::{Gap, GapKind, MAX_WITHHELD};
use crate::api::{NamedReason, ProblemJson};

/// The numbers of groups, further reasons and commands that a line names.
const MAX_GROUPS: usize = 20;
const MAX_REASONS: usize = 4;
const MAX_COMMANDS: usize = 3;

/// One line for each cause and model source. A rollout in progress is no problem.
pub(crate) fn lines<'a>(gaps: impl IntoIterator<Item = &'a Gap>) -> Vec<ProblemJson> {
    let mut lines = BTreeMap::new();
    for gap in gaps.into_iter().filter(|gap| gap.kind != GapKind::Progress) {
        let key = (gap.kind, gap.cause, &gap.source, gap.group.is_some());
        let (line, seen) = lines
            .entry(key)
            .or_insert_with(|| (line(gap), HashSet::new()));
        let group = gap.group.as_ref().filter(|group| seen.insert(*group));
        line.group_count += usize::from(group.is_some());
        if line.groups.len() < MAX_GROUPS {
            line.groups.extend(group.cloned());
        }
        add(line, gap);
    }
    lines.into_values().map(|(line, _)| line).collect()
}

/// The title of the first problem of each group that has one, except for warnings.
pub(crate) fn titles(gaps: &[Gap]) -> BTreeMap<&str, &'static str> {
    let is_problem = |gap: &&Gap| !gap.kind.is_warning() && gap.kind != GapKind::Progress;
    let gaps = gaps.iter().rev().filter(is_problem);
    gaps.filter_map(|gap| Some((gap.group.as_deref()?, gap.kind.advice().0)))
        .collect()
}

fn line(first: &Gap) -> ProblemJson {
    let (title, next_step) = first.kind.advice();
    ProblemJson {
        cause: first.cause.to_owned(),
        title: title.to_owned(),
        warning: first.kind.is_warning(),
        source: first.source.clone(),
        groups: Vec::new(),
        group_count: 0,
        reason: first.reason.clone(),
        other_reasons: Vec::new(),
        since: first.since,
        deletion: first.remedy.as_ref().and_then(|remedy| remedy.id.clone()),
        frozen: None,
        withheld: Vec::new(),
        withheld_count: 0,
        next_step: next_step.to_owned(),
        commands: Vec::new(),
        replica: None,
    }
}

fn add(line: &mut ProblemJson, gap: &Gap) {
    line.frozen = line.frozen.max(gap.frozen);
    let reasons = &mut line.other_reasons;
    let is_known =
        line.reason == gap.reason || reasons.iter().any(|known| known.reason == gap.reason);
    if !is_known && reasons.len() < MAX_REASONS {
        reasons.push(NamedReason {
            name: gap.group.clone().unwrap_or_default(),
            reason: gap.reason.clone(),
        });
    }
    let remedy = gap
        .remedy
        .as_ref()
        .filter(|remedy| !line.commands.contains(remedy));
    line.commands.extend(remedy.cloned());
    line.commands.truncate(MAX_COMMANDS);
    line.withheld_count += gap.withheld.1;
    line.withheld.extend_from_slice(&gap.withheld.0);
    line.withheld.sort_unstable();
    line.withheld.dedup();
    line.withheld.truncate(MAX_WITHHELD);
}
