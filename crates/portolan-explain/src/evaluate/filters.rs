//! The way of a request through the HTTP filters.

use super::inputs::FilterConfigs;
use super::way::{Detail, Way};
use crate::RequestOutcome;
use crate::model::digest;
use crate::model::filter_use::{EarlierFilters, FilterUse, Role};
use crate::model::filters::{ChainedFilter, Overrides};
use crate::model::intake::Prepared;
use crate::model::manager::ManagerModel;
use crate::model::unmodelled::EncodedMessage;

/// The overrides for the requests of one weighted cluster, or for all requests of a route without any.
#[derive(Default)]
pub(super) struct Alternative<'a> {
    pub(super) cluster: &'a str,
    /// The most specific ones are first.
    pub(super) levels: Vec<&'a Overrides>,
}

/// Where a request is after the filters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Passage {
    ReachesRouter,
    /// A filter has answered, so the way has its outcome.
    Answered,
}

impl Way<'_> {
    /// `alternatives` must not be empty. A request without a route has the default one.
    pub(super) fn run_filters(
        &mut self,
        manager: &ManagerModel,
        request: &Prepared<'_>,
        alternatives: &[Alternative<'_>],
    ) -> Passage {
        let mut passage = Passage::ReachesRouter;
        let mut earlier = EarlierFilters::default();
        for filter in &manager.filters {
            self.budget.spend(100 * alternatives.len());
            let mut used = self.use_of(filter, request, alternatives);
            // The later filters stay in the list, because `plan` compares all filters whatever their role is.
            if passage == Passage::Answered {
                used.role = Role::Idle;
            }
            if let Some(switch) = filter.work.switch()
                && used.role != Role::Idle
            {
                earlier.apply(switch, &mut used);
            }
            earlier.add(&used, &filter.reach);
            if used.role != Role::Idle && !filter.keeps_the_route {
                let reason = format!("the filter {} can change the route", filter.name);
                self.doubt_filter(&filter.name, reason);
            }
            if used.role != Role::Idle && self.is_answered_by(filter, used.role, request) {
                passage = Passage::Answered;
            }
            self.out.http_filters.push(used);
        }
        if self.detail == Detail::Settings {
            self.out.inputs.spelling = Some(digest(&(&request.authority, &request.path)));
            for filter in &manager.filters {
                let mut levels = alternatives[0].levels.iter();
                let of_route = levels.find_map(|level| level.get(&filter.name));
                self.out.inputs.filter_configs.push(FilterConfigs {
                    name: filter.name.clone(),
                    own: EncodedMessage(filter.typed_config.clone()),
                    of_route: of_route.cloned().map(EncodedMessage),
                });
            }
            for filter in &manager.upgrade_filters {
                self.budget.spend(100 * alternatives.len());
                let used = self.use_of(filter, request, alternatives);
                self.out.inputs.upgrade_filters.push(used);
            }
        }
        self.list_filters();
        passage
    }

    /// Combines the uses for all weighted clusters.
    fn use_of(
        &self,
        filter: &ChainedFilter,
        request: &Prepared<'_>,
        alternatives: &[Alternative<'_>],
    ) -> FilterUse {
        let mut combined = filter.use_for(&alternatives[0].levels, request, self.budget);
        if self.detail == Detail::Settings {
            for alternative in alternatives {
                combined.sight = combined.sight.max(filter.sight_for(&alternative.levels));
            }
        }
        if alternatives.len() == 1 {
            return combined;
        }
        let mut overrides = Vec::new();
        let mut unguarded = Vec::new();
        for Alternative { cluster, levels } in alternatives {
            let own = filter.use_for(levels, request, self.budget);
            combined.role = combined.role.max(own.role);
            overrides.push((cluster, own.overrides));
            if !own.is_active() {
                unguarded.push(cluster);
            }
        }
        // With equal overrides the digest omits the clusters, so that a change of the clusters alone is no edit of the filter.
        if overrides.iter().any(|(_, own)| *own != combined.overrides) {
            combined.overrides = digest(&overrides);
        }
        if combined.is_active() && !unguarded.is_empty() {
            combined.role = Role::GuardsSome;
            combined.condition = Some(digest(&(combined.condition, unguarded)));
        }
        combined
    }

    fn is_answered_by(
        &mut self,
        filter: &ChainedFilter,
        role: Role,
        request: &Prepared<'_>,
    ) -> bool {
        let Some(answer) = &filter.health_answer else {
            return false;
        };
        let name = &filter.name;
        match answer.takes(request, self.budget) {
            Some(false) => false,
            Some(true) if role == Role::Guards => {
                let reason = format!("the health check filter {name} answers");
                self.end(RequestOutcome::DirectResponse, reason);
                self.out.status = answer.status;
                true
            }
            _ => {
                let reason = format!("the health check filter {name} can answer the request");
                self.doubt_filter(name, reason);
                false
            }
        }
    }

    fn list_filters(&mut self) {
        let mut names = Vec::new();
        let mut varies = false;
        for filter in &self.out.http_filters {
            varies |= filter.role == Role::GuardsSome;
            if filter.is_active() {
                names.push(filter.name.clone());
            }
        }
        let list = if names.is_empty() {
            "none".to_owned()
        } else {
            names.join(", ")
        };
        let more = if varies {
            "; others depend on the weighted cluster"
        } else {
            ""
        };
        self.step("filters", format_args!("{list}{more}"), None);
        self.out.filters = if varies { None } else { Some(names) };
    }
}
