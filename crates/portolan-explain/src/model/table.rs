//! A route configuration: its virtual hosts by domain, and their routes by the start of the path.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::take;
use std::ops::Bound;
use std::sync::OnceLock;

use portolan_core::Snapshot;
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::{Route, RouteConfiguration, VirtualHost};

use super::FieldPlace;
use super::rule::RouteRule;
use super::unmodelled::{UnmodelledFields, name_fields};
use super::vhds::{HostOrigin, add_discovered};
use crate::request::split_port;

#[derive(Debug)]
pub(crate) struct RouteTable {
    /// Without its name and its virtual hosts.
    pub(crate) config: RouteConfiguration,
    pub(crate) place: FieldPlace,
    pub(crate) hosts: Vec<HostRoutes>,
    pub(crate) settings: UnmodelledFields,
    /// Such a predicate can read the name of the route to which Envoy redirects, which can be any route.
    pub(crate) has_redirect_predicate: bool,
    exact: HashMap<String, usize>,
    suffixes: HashMap<String, usize>,
    prefixes: HashMap<String, usize>,
    fallback: Option<usize>,
}

#[derive(Debug)]
pub(crate) struct HostRoutes {
    pub(crate) name: String,
    pub(crate) domains: Vec<String>,
    pub(crate) routes: Vec<Route>,
    /// Without the three fields above.
    pub(crate) config: VirtualHost,
    pub(crate) place: FieldPlace,
    pub(crate) origin: HostOrigin,
    pub(crate) ignores_parameters: bool,
    /// The number of routes that answer with no error.
    pub(crate) serving_routes: usize,
    rules: OnceLock<RuleIndex>,
}

#[derive(Debug, Default)]
pub(crate) struct RuleIndex {
    /// One for each route.
    pub(crate) rules: Vec<RouteRule>,
    /// The routes by the literal start of their path, in lower case.
    by_start: BTreeMap<Vec<u8>, Vec<usize>>,
    lengths: BTreeSet<usize>,
}

impl RouteTable {
    /// With VHDS, the virtual hosts of the snapshot are added.
    pub(crate) fn new(
        mut config: RouteConfiguration,
        place: FieldPlace,
        snapshot: &Snapshot,
    ) -> Self {
        let name = take(&mut config.name);
        let ignores_parameters = config.ignore_path_parameters_in_path_matching;
        let mut hosts = Vec::new();
        for (at, host) in take(&mut config.virtual_hosts).into_iter().enumerate() {
            let place = place.field(format_args!("virtual_hosts[{at}]"));
            hosts.push(HostRoutes::new(host, place, ignores_parameters));
        }
        if config.vhds.is_some() {
            add_discovered(&mut hosts, &name, &config, &place, snapshot);
        }
        let mut routes = hosts.iter().flat_map(|host| &host.routes);
        let mut table = Self {
            settings: settings_of(&config),
            has_redirect_predicate: routes.any(has_redirect_predicate),
            config,
            place,
            hosts,
            exact: HashMap::new(),
            suffixes: HashMap::new(),
            prefixes: HashMap::new(),
            fallback: None,
        };
        for (at, host) in table.hosts.iter().enumerate() {
            for domain in host
                .domains
                .iter()
                .map(|domain| domain.to_ascii_lowercase())
            {
                let (map, key) = match (domain.strip_prefix('*'), domain.strip_suffix('*')) {
                    (Some(""), _) => {
                        table.fallback.get_or_insert(at);
                        continue;
                    }
                    (Some(suffix), _) => (&mut table.suffixes, suffix),
                    (None, Some(prefix)) => (&mut table.prefixes, prefix),
                    (None, None) => (&mut table.exact, domain.as_str()),
                };
                map.entry(key.to_owned()).or_insert(at);
            }
        }
        table
    }

    /// The position of the virtual host, and whether it has the exact domain. A wildcard stands for at least one
    /// character, and the longest one wins.
    pub(crate) fn find(&self, authority: &str) -> Option<(usize, bool)> {
        let name = if self.config.ignore_port_in_host_matching {
            split_port(authority).0.to_ascii_lowercase()
        } else {
            authority.to_ascii_lowercase()
        };
        if let Some(at) = self.exact.get(&name) {
            return Some((*at, true));
        }
        let suffix = || (1..name.len()).find_map(|at| self.suffixes.get(name.get(at..)?));
        let prefix = || {
            (1..name.len())
                .rev()
                .find_map(|at| self.prefixes.get(name.get(..at)?))
        };
        let at = suffix().or_else(prefix).copied().or(self.fallback)?;
        Some((at, false))
    }
}

fn has_redirect_predicate(route: &Route) -> bool {
    let Some(Action::Route(action)) = &route.action else {
        return false;
    };
    let policy = action.internal_redirect_policy.as_ref();
    policy.is_some_and(|policy| !policy.predicates.is_empty())
}

fn settings_of(config: &RouteConfiguration) -> UnmodelledFields {
    let mut rest = RouteConfiguration {
        typed_per_filter_config: BTreeMap::new(),
        ignore_port_in_host_matching: false,
        ignore_path_parameters_in_path_matching: false,
        validate_clusters: None,
        ..config.clone()
    };
    let mut settings = UnmodelledFields::default();
    name_fields!(settings, rest as RouteConfiguration, " of the route configuration":
        request_headers_to_add, request_headers_to_remove, response_headers_to_add, response_headers_to_remove,
        internal_only_headers, most_specific_header_mutations_wins, request_mirror_policies, vhds, metadata);
    settings.add_message("a rare field of the route configuration", &rest);
    settings
}

impl HostRoutes {
    pub(crate) fn new(
        mut config: VirtualHost,
        place: FieldPlace,
        ignores_parameters: bool,
    ) -> Self {
        let denies = |route: &Route| matches!(&route.action, Some(Action::DirectResponse(own)) if own.status >= 400);
        Self {
            serving_routes: config.routes.iter().filter(|route| !denies(route)).count(),
            name: take(&mut config.name),
            domains: take(&mut config.domains),
            routes: take(&mut config.routes),
            config,
            place,
            origin: HostOrigin::Inline,
            ignores_parameters,
            rules: OnceLock::new(),
        }
    }

    pub(crate) fn index(&self) -> &RuleIndex {
        self.rules.get_or_init(|| {
            let mut index = RuleIndex::default();
            let nothing = Default::default();
            for (at, route) in self.routes.iter().enumerate() {
                let matcher = route.r#match.as_ref().unwrap_or(&nothing);
                let rule = RouteRule::new(matcher, self.ignores_parameters);
                let start = rule.path().literal_start().to_ascii_lowercase();
                index.lengths.insert(start.len());
                index
                    .by_start
                    .entry(start.into_bytes())
                    .or_default()
                    .push(at);
                index.rules.push(rule);
            }
            index
        })
    }

    /// The name of a route, or else its position.
    pub(crate) fn title(&self, at: usize) -> String {
        match self.routes[at].name.as_str() {
            "" => format!("routes[{at}]"),
            name => name.to_owned(),
        }
    }

    pub(crate) fn place_of(&self, at: usize) -> FieldPlace {
        self.place.field(format_args!("routes[{at}]"))
    }
}

impl RuleIndex {
    /// The routes that can match one of these paths, in their order.
    pub(crate) fn candidates(&self, paths: &[&[u8]]) -> Vec<usize> {
        let mut found = Vec::new();
        for path in paths {
            let path = path.to_ascii_lowercase();
            let starts = self.lengths.range(..=path.len());
            found.extend(
                starts
                    .filter_map(|len| self.by_start.get(&path[..*len]))
                    .flatten(),
            );
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Whether an earlier route can match a path that this route matches. In doubt, it can.
    pub(crate) fn overlaps_earlier(&self, at: usize) -> bool {
        let start = self.rules[at]
            .path()
            .literal_start()
            .to_ascii_lowercase()
            .into_bytes();
        let next = self
            .by_start
            .range::<[u8], _>((Bound::Excluded(&*start), Bound::Unbounded))
            .next();
        let mut shorter = self
            .lengths
            .range(..=start.len())
            .filter_map(|len| self.by_start.get(&start[..*len]));
        next.is_some_and(|(other, _)| other.starts_with(&start))
            || shorter.any(|routes| routes[0] < at)
    }

    /// The routes that can match a path that this rule matches.
    pub(crate) fn overlapping(&self, rule: &RouteRule) -> Vec<usize> {
        let start = rule
            .path()
            .literal_start()
            .to_ascii_lowercase()
            .into_bytes();
        let mut found = self.candidates(&[&start]);
        let longer = self
            .by_start
            .range::<[u8], _>((Bound::Excluded(&*start), Bound::Unbounded));
        let longer = longer.take_while(|(other, _)| other.starts_with(&start));
        found.extend(longer.flat_map(|(_, routes)| routes));
        found.sort_unstable();
        found
    }
}
