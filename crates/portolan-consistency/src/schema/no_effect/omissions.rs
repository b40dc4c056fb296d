//! Finds a route or host that omits an access filter, although its requests can end on a route that needs the filter.
//!
//! `reselection.rs` has the opposite case, in which the filter is omitted by default.

use std::collections::BTreeMap;

use portolan_core::internal::text::cut_chars;

use super::access::override_restricts;
use super::fault::{Fault, MAX_NAME};
use super::fields::{entry, host, route, wrapper};
use super::filters::{Filter, Filters};
use super::reselection::{Switch, has_all_paths, has_only_path, needs_reselection};
use crate::schema::structure::{Body, NamedField};

/// The setting of a route or host for one filter.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Guard {
    Inherited,
    /// An override that can refuse a request.
    Own,
    /// An override that refuses none.
    Open,
    Omitted,
}

impl Guard {
    fn of(body: Body<'_>, map: NamedField, key: &str) -> Self {
        let own = body.all(map).find(|pair| pair.text(entry::KEY) == key);
        let config = match own.and_then(|pair| pair.any(entry::VALUE)) {
            Some((wrapper::TYPE, options)) if options.number(wrapper::DISABLED) != 0 => {
                return Self::Omitted;
            }
            Some((wrapper::TYPE, options)) => options.any(wrapper::CONFIG),
            config => config,
        };
        match config {
            None => Self::Inherited,
            Some(config) if override_restricts(config) => Self::Own,
            Some(_) => Self::Open,
        }
    }

    fn or(self, outer: Self) -> Self {
        if self == Self::Inherited { outer } else { self }
    }
}

/// Whether some routes need a filter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Need {
    /// One of them, or its host, has an override that can refuse a request.
    by_override: bool,
    /// One of them inherits the filter's setting from outside of its host.
    by_default: bool,
}

impl Need {
    /// That of all hosts of a route configuration, except those that omit the filter.
    pub(super) fn of_hosts<'a>(hosts: impl Iterator<Item = Body<'a>>, key: &str) -> Self {
        let mut need = Self::default();
        for own in hosts {
            if Guard::of(own, host::OVERRIDES, key) != Guard::Omitted {
                let any = HostNeeds::of(own, key).any;
                need.by_override |= any.by_override;
                need.by_default |= any.by_default;
            }
        }
        need
    }

    fn add(&mut self, guard: Guard) {
        self.by_override |= guard == Guard::Own;
        self.by_default |= guard == Guard::Inherited;
    }

    fn holds(self, default_restricts: bool) -> bool {
        self.by_override || (self.by_default && default_restricts)
    }
}

/// The need of the routes of one host for one filter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HostNeeds {
    any: Need,
    /// That of the routes whose requests always start on a route that omits the filter.
    certain: Need,
}

impl HostNeeds {
    pub(super) fn of(virtual_host: Body<'_>, key: &str) -> Self {
        let of_host = Guard::of(virtual_host, host::OVERRIDES, key);
        let mut needs = Self::default();
        // It has the routes so far that need a reselection. `None` once a route with only a path condition keeps the filter.
        let mut reselected = Some(Need::default());
        for rule in virtual_host.all(host::ROUTES) {
            let guard = Guard::of(rule, route::OVERRIDES, key).or(of_host);
            let conditions = rule.message(route::MATCH).unwrap_or(Body::EMPTY);
            if !rule.has(route::REDIRECT) {
                needs.any.add(guard);
                if let Some(need) = reselected.as_mut().filter(|_| needs_reselection(rule)) {
                    need.add(guard);
                }
            }
            if !has_only_path(conditions) {
                continue;
            }
            if guard != Guard::Omitted {
                reselected = None;
            }
            // No request reaches a later route.
            if has_all_paths(conditions) {
                needs.certain = reselected.unwrap_or_default();
                break;
            }
        }
        needs
    }

    /// For a route that omits the filter. Only the host's catch-all route makes the fault certain.
    pub(super) fn seen_from(mut self, rule: Body<'_>) -> Self {
        let conditions = rule.message(route::MATCH).unwrap_or(Body::EMPTY);
        if !has_only_path(conditions) || !has_all_paths(conditions) {
            self.certain = Need::default();
        }
        self
    }
}

/// `FilterConfig.disabled` on a route or host.
#[derive(Debug)]
pub(super) struct Omission {
    pub(super) key: String,
    /// The nearest override for the same filter further out. `None` if the summary has none.
    pub(super) inherited: Option<Switch>,
    /// Empty for a host, because each of its routes that enables the filter has a finding of its own.
    pub(super) in_host: HostNeeds,
    /// Only for inline routes. The hosts of a resource can be in other summaries.
    pub(super) in_hosts: Option<Need>,
}

impl Omission {
    /// `of_resource` returns the need of the resource's hosts.
    pub(super) fn fault(
        &self,
        filters: &Filters,
        switches: &BTreeMap<String, Switch>,
        mut of_resource: impl FnMut() -> Need,
    ) -> Option<Fault> {
        let inherited = self.inherited.or_else(|| switches.get(&self.key).copied());
        let fault_for = |filter: &Filter| {
            let reselecting = filter.runs_after.as_ref()?;
            let default = inherited.or_else(|| filter.is_disabled.then_some(Switch::Omitted));
            // The routes that enable the filter have the finding then.
            if default == Some(Switch::Omitted) {
                return None;
            }
            let is_on = default != Some(Switch::Skipped);
            let is_needed = self.in_host.any.holds(is_on)
                || (filter.runs_after_script
                    && self.in_hosts.unwrap_or_else(&mut of_resource).holds(is_on));
            let default_restricts = default.is_none() && filter.restricts;
            let is_certain = self.in_host.certain.holds(default_restricts);
            is_needed.then(|| omitted_on_first_route(reselecting).admitting_if(is_certain))
        };
        let faults = filters.access_filters(&self.key).filter_map(fault_for);
        faults.max_by_key(|fault| fault.admits_peers)
    }
}

fn omitted_on_first_route(reselecting: &str) -> Fault {
    let reselecting = cut_chars(reselecting, MAX_NAME);
    Fault::new(
        format!(
            "this access filter is disabled here, so Envoy also skips it on another route that the filter {reselecting:?} selects for the request"
        ),
        "replace `disabled` or without_filter by the filter's own override: build::skip_ext_authz, skip_jwt or skip_rbac; basic_auth, api_key_auth and oauth2 have none, and need a filter chain in which they are always enabled",
    )
}
