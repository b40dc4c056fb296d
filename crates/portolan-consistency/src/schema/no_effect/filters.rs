//! The HTTP filters that can read the settings of a route.

use std::collections::BTreeSet;
use std::sync::Arc;

use portolan_resources::reflect::HTTP_FILTERS;

use super::access::{ACCESS_FILTERS, filter_restricts};
use super::fields::{discovery, entry, http_filter, jwt};
use super::reselection::{always_reselects, identity_headers, may_reselect};
use crate::schema::messages::message_named;
use crate::schema::structure::Body;

/// The package of `ExtensionWithMatcher`, which wraps a filter.
const WITH_MATCHER: &str = "matching";

const ROUTER: &str = "router";

/// The packages of the filters that run other filters.
const DELEGATING: [&str; 3] = [WITH_MATCHER, "composite", "filter_chain"];

/// The packages of the filters that run the user's code, or obey a service.
const SCRIPTED: [&str; 5] = ["dynamic_modules", "ext_authz", "ext_proc", "lua", "wasm"];

/// The filters of a connection manager or of a cluster, with those that they run.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Filters {
    pub(super) known: Vec<Filter>,
    /// Whether further filters with any name and type can exist.
    pub(super) is_open: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Filter {
    pub(super) name: String,
    /// See [`package_of`].
    pub(super) package: Option<&'static str>,
    /// The keys of `requirement_map`, if this is a JWT filter with a known configuration.
    pub(super) requirements: Option<Arc<BTreeSet<String>>>,
    /// Whether it runs only for the routes that turn it on.
    pub(super) is_disabled: bool,
    /// The name of the last filter up to this one that can select the route again.
    last_reselecting: Option<Arc<str>>,
    /// The name of the last earlier filter that can select the route again.
    pub(super) runs_after: Option<Arc<str>>,
    /// Whether an earlier filter can select a route of another host.
    pub(super) runs_after_script: bool,
    /// For an access filter, whether it is known to refuse some request on a route without an override.
    pub(super) restricts: bool,
    /// The headers with the client's identity that it sets without selecting the route again.
    pub(super) late_headers: Vec<String>,
    /// Whether a later filter selects the route again for each request.
    pub(super) precedes_reselection: bool,
}

impl Filters {
    pub(super) const UNKNOWN: Self = Self {
        known: Vec::new(),
        is_open: true,
    };

    pub(super) fn add(&mut self, name: &str, config: Option<(&str, Body<'_>)>) {
        let mut requirements = None;
        if let Some((jwt::TYPE, config)) = config {
            let entries = config.all(jwt::REQUIREMENTS);
            let keys = entries.map(|pair| pair.text(entry::KEY).to_owned());
            requirements = Some(Arc::new(keys.collect()));
        }
        let package = config.and_then(|(message, _)| package_of(message));
        self.push(name, package, config).requirements = requirements;
    }

    /// Adds a filter from ECDS, once for each type that its `ExtensionConfigSource` allows.
    pub(super) fn add_discovered(&mut self, name: &str, source: Body<'_>) {
        for url in source.all(discovery::TYPE_URLS) {
            let package = url.as_text().rsplit('/').next().and_then(package_of);
            let delegates = self.push(name, package, None).delegates();
            self.is_open |= delegates;
        }
    }

    /// Adds a filter that runs after the present ones.
    fn push(
        &mut self,
        name: &str,
        package: Option<&'static str>,
        config: Option<(&str, Body<'_>)>,
    ) -> &mut Filter {
        let last = self.last_chain().next();
        let runs_after = last.as_ref().and_then(|last| last.last_reselecting.clone());
        let runs_after_script = last.is_some_and(|last| {
            let reselects = last.last_reselecting.as_deref() == Some(last.name.as_str());
            last.runs_after_script || (reselects && last.is_scripted())
        });
        let mut filter = Filter {
            name: name.to_owned(),
            package,
            requirements: None,
            is_disabled: false,
            last_reselecting: runs_after.clone(),
            runs_after,
            runs_after_script,
            restricts: config.is_some_and(filter_restricts),
            late_headers: config.map(identity_headers).unwrap_or_default(),
            precedes_reselection: false,
        };
        if may_reselect(package, config) {
            filter.last_reselecting = Some(name.into());
        }
        self.known.push_mut(filter)
    }

    /// The filters after the last router, from last to first. Those of an upgrade follow the router, but form a chain of their own.
    fn last_chain(&mut self) -> impl Iterator<Item = &mut Filter> {
        let filters = self.known.iter_mut().rev();
        filters.take_while(|filter| filter.package != Some(ROUTER))
    }

    /// Adds the filter in an `HttpFilter` message.
    pub(super) fn add_http_filter(&mut self, filter: Body<'_>) {
        let name = filter.text(http_filter::NAME);
        let is_disabled = filter.number(http_filter::DISABLED) != 0;
        if !is_disabled
            && filter
                .any(http_filter::CONFIG)
                .is_some_and(always_reselects)
        {
            for earlier in self.last_chain() {
                earlier.precedes_reselection = true;
            }
        }
        let first = self.known.len();
        match filter.message(http_filter::DISCOVERY) {
            Some(source) => self.add_discovered(name, source),
            None => self.add(name, filter.any(http_filter::CONFIG)),
        }
        for added in &mut self.known[first..] {
            added.is_disabled = is_disabled;
        }
    }

    /// Whether the filter of this name refuses clients, but only on the routes that turn it on.
    pub(super) fn has_disabled_access_filter(&self, name: &str) -> bool {
        self.access_filters(name).any(|filter| filter.is_disabled)
    }

    /// The filters of this name that refuse clients.
    pub(super) fn access_filters(&self, name: &str) -> impl Iterator<Item = &Filter> {
        self.known.iter().filter(move |filter| {
            let package = filter.package;
            filter.name == name && package.is_some_and(|own| ACCESS_FILTERS.contains(&own))
        })
    }

    /// Whether a filter can apply the RBAC rules of a route.
    pub(super) fn may_have_rbac(&self) -> bool {
        let is_rbac = |filter: &Filter| filter.package == Some("rbac") || filter.delegates();
        self.known.iter().any(is_rbac)
    }

    /// Whether a filter can set any path, host or header. That of a third party can.
    pub(super) fn may_rewrite(&self) -> bool {
        self.is_open || self.known.iter().any(Filter::is_scripted)
    }

    pub(super) fn may_have_name(&self, name: &str) -> bool {
        self.is_open || self.known.iter().any(|filter| filter.name == name)
    }
}

impl Filter {
    fn is_scripted(&self) -> bool {
        self.package.is_none_or(|own| SCRIPTED.contains(&own))
    }

    pub(super) fn delegates(&self) -> bool {
        self.package
            .is_some_and(|package| DELEGATING.contains(&package))
    }
}

/// The part of a message's name that a filter shares with its overrides, such as `cors`. `None` for the type of a third party.
pub(super) fn package_of(message: &str) -> Option<&'static str> {
    if message.starts_with("envoy.extensions.common.matching.") {
        return Some(WITH_MATCHER);
    }
    let name = message_named(message)?.name.strip_prefix(HTTP_FILTERS)?;
    name.split('.').next()
}
