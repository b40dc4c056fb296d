//! The diagnoses as the problems of the JSON.

use std::collections::{BTreeMap, HashSet};

use super::diagnosis::MAX_WITHHELD;
use super::{Diagnosis, DiagnosisKind};
use crate::api::{NamedReason, ProblemJson};

/// The numbers of groups, further reasons and commands that a line names.
const MAX_GROUPS: usize = 20;
const MAX_REASONS: usize = 4;
const MAX_COMMANDS: usize = 3;

/// One line for each cause and model source. A rollout in progress is no problem.
pub(crate) fn lines<'a>(diagnoses: impl IntoIterator<Item = &'a Diagnosis>) -> Vec<ProblemJson> {
    let mut lines = BTreeMap::new();
    for diagnosis in diagnoses
        .into_iter()
        .filter(|diagnosis| diagnosis.kind != DiagnosisKind::Progress)
    {
        let key = (
            diagnosis.kind,
            diagnosis.cause,
            &diagnosis.source,
            diagnosis.group.is_some(),
        );
        let (line, seen) = lines
            .entry(key)
            .or_insert_with(|| (line(diagnosis), HashSet::new()));
        let group = diagnosis.group.as_ref().filter(|group| seen.insert(*group));
        line.group_count += usize::from(group.is_some());
        if line.groups.len() < MAX_GROUPS {
            line.groups.extend(group.cloned());
        }
        add(line, diagnosis);
    }
    lines.into_values().map(|(line, _)| line).collect()
}

/// The title of the first problem of each group that has one. Of the warnings, only failing requests count.
pub(crate) fn titles(diagnoses: &[Diagnosis]) -> BTreeMap<&str, &'static str> {
    let is_problem = |diagnosis: &&Diagnosis| {
        diagnosis.kind == DiagnosisKind::NoEndpoints
            || (!diagnosis.kind.is_warning() && diagnosis.kind != DiagnosisKind::Progress)
    };
    let diagnoses = diagnoses.iter().rev().filter(is_problem);
    diagnoses
        .filter_map(|diagnosis| Some((diagnosis.group.as_deref()?, diagnosis.kind.advice().0)))
        .collect()
}

fn line(first: &Diagnosis) -> ProblemJson {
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
        publication: first.publication,
        deletion: first.remedy.as_ref().and_then(|remedy| remedy.id.clone()),
        frozen: None,
        withheld: Vec::new(),
        withheld_count: 0,
        next_step: next_step.to_owned(),
        commands: Vec::new(),
        models: None,
        replica: None,
    }
}

fn add(line: &mut ProblemJson, diagnosis: &Diagnosis) {
    line.frozen = line.frozen.max(diagnosis.frozen);
    let reasons = &mut line.other_reasons;
    let is_known = line.reason == diagnosis.reason
        || reasons.iter().any(|known| known.reason == diagnosis.reason);
    if !is_known && reasons.len() < MAX_REASONS {
        reasons.push(NamedReason {
            name: diagnosis.group.clone().unwrap_or_default(),
            reason: diagnosis.reason.clone(),
            code: None,
        });
    }
    let remedy = diagnosis
        .remedy
        .as_ref()
        .filter(|remedy| !line.commands.contains(remedy));
    line.commands.extend(remedy.cloned());
    line.commands.truncate(MAX_COMMANDS);
    line.withheld_count += diagnosis.withheld.1;
    line.withheld.extend_from_slice(&diagnosis.withheld.0);
    line.withheld.sort_unstable();
    line.withheld.dedup();
    line.withheld.truncate(MAX_WITHHELD);
}
