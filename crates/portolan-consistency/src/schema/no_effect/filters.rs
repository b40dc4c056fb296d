//! The HTTP filters that can read the settings of a route.

use std::collections::BTreeSet;
use std::sync::Arc;

use portolan_resources::reflect::HTTP_FILTERS;

use super::access::ACCESS_FILTERS;
use super::fields::{discovery, entry, http_filter, jwt};
use crate::schema::messages::message_named;
use crate::schema::structure::Body;

/// The package of `ExtensionWithMatcher`, which wraps a filter.
const WITH_MATCHER: &str = "matching";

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
        self.known.push(Filter {
            name: name.to_owned(),
            package: config.and_then(|(message, _)| package_of(message)),
            requirements,
            is_disabled: false,
        });
    }

    /// Adds a filter from ECDS, once for each type that its `ExtensionConfigSource` allows.
    pub(super) fn add_discovered(&mut self, name: &str, source: Body<'_>) {
        for url in source.all(discovery::TYPE_URLS) {
            let filter = Filter {
                name: name.to_owned(),
                package: url.as_text().rsplit('/').next().and_then(package_of),
                requirements: None,
                is_disabled: false,
            };
            self.is_open |= filter.delegates();
            self.known.push(filter);
        }
    }

    /// Adds the filter in an `HttpFilter` message.
    pub(super) fn add_http_filter(&mut self, filter: Body<'_>) {
        let name = filter.text(http_filter::NAME);
        let first = self.known.len();
        match filter.message(http_filter::DISCOVERY) {
            Some(source) => self.add_discovered(name, source),
            None => self.add(name, filter.any(http_filter::CONFIG)),
        }
        for added in &mut self.known[first..] {
            added.is_disabled = filter.number(http_filter::DISABLED) != 0;
        }
    }

    /// Whether the filter of this name refuses clients, but only on the routes that turn it on.
    pub(super) fn has_disabled_access_filter(&self, name: &str) -> bool {
        let is_for_access = |filter: &Filter| {
            filter
                .package
                .is_some_and(|own| ACCESS_FILTERS.contains(&own))
        };
        self.known
            .iter()
            .any(|filter| filter.name == name && filter.is_disabled && is_for_access(filter))
    }

    /// Whether a filter can set any path, host or header. That of a third party can.
    pub(super) fn may_rewrite(&self) -> bool {
        let is_scripted =
            |filter: &Filter| filter.package.is_none_or(|own| SCRIPTED.contains(&own));
        self.is_open || self.known.iter().any(is_scripted)
    }

    pub(super) fn may_have_name(&self, name: &str) -> bool {
        self.is_open || self.known.iter().any(|filter| filter.name == name)
    }
}

impl Filter {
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
