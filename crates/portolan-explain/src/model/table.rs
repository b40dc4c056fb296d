//! A route configuration: its virtual hosts by domain, and their routes by the start of the path.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::take;
use std::ops::Bound;
use std::sync::OnceLock;

use portolan_core::internal::field_numbers::route_configuration;
use portolan_core::internal::protobuf::{Value, fields};
use portolan_core::{Resource, Snapshot};
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::{
    Route, RouteConfiguration, RouteMatch, VirtualHost,
};
use prost::Message as _;
use prost::bytes::Bytes;

use super::FieldPlace;
use super::literals::LiteralIndex;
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
    pub(crate) place: FieldPlace,
    pub(crate) origin: HostOrigin,
    pub(crate) ignores_parameters: bool,
    /// The number of routes that answer with no error.
    pub(crate) serving_routes: usize,
    pub(crate) route_count: usize,
    has_redirect_predicate: bool,
    /// `None` for a host in a listener, which is decoded with it.
    encoded: Option<Bytes>,
    /// A decoded route takes about a hundred times the memory of its bytes, so only the hosts that a request meets keep theirs.
    content: OnceLock<Box<HostContent>>,
    rules: OnceLock<Box<RuleIndex>>,
}

#[derive(Debug)]
struct HostContent {
    routes: Vec<Route>,
    /// Without the name, the domains and the routes.
    config: VirtualHost,
}

#[derive(Debug, Default)]
pub(crate) struct RuleIndex {
    /// One for each route.
    pub(crate) rules: Vec<RouteRule>,
    /// The routes by the literal start of their path, in lower case.
    by_start: BTreeMap<Vec<u8>, Vec<usize>>,
    lengths: BTreeSet<usize>,
    literals: OnceLock<LiteralIndex>,
}

impl RouteTable {
    /// Whether Envoy removes this header from the requests of external clients.
    pub(crate) fn is_internal_header(&self, name: &str) -> bool {
        let mut internal = self.config.internal_only_headers.iter();
        internal.any(|header| header.eq_ignore_ascii_case(name))
    }

    /// With VHDS, the virtual hosts of the snapshot are added.
    pub(crate) fn new(
        mut config: RouteConfiguration,
        place: FieldPlace,
        snapshot: &Snapshot,
    ) -> Self {
        let ignores_parameters = config.ignore_path_parameters_in_path_matching;
        let mut hosts = Vec::new();
        for (at, host) in take(&mut config.virtual_hosts).into_iter().enumerate() {
            let place = place.field(format_args!("virtual_hosts[{at}]"));
            hosts.push(HostRoutes::new(host, place, ignores_parameters));
        }
        Self::with_hosts(config, hosts, place, snapshot)
    }

    /// The same for a resource, whose hosts are decoded one at a time. `None` if it is malformed.
    pub(crate) fn decode(resource: &Resource, snapshot: &Snapshot) -> Option<Self> {
        let body = resource.body();
        let mut settings = Vec::new();
        let mut encoded_hosts = Vec::new();
        for field in fields(&body).encoded() {
            match field.ok()? {
                (route_configuration::VIRTUAL_HOSTS, Value::Bytes(host), _) => {
                    encoded_hosts.push(body.slice_ref(host))
                }
                (_, _, encoded) => settings.extend_from_slice(encoded),
            }
        }
        let config = RouteConfiguration::decode(&*settings).ok()?;
        let ignores_parameters = config.ignore_path_parameters_in_path_matching;
        let place = FieldPlace::of(resource);
        let mut hosts = Vec::with_capacity(encoded_hosts.len());
        for (at, host) in encoded_hosts.into_iter().enumerate() {
            let place = place.field(format_args!("virtual_hosts[{at}]"));
            hosts.push(HostRoutes::decode(host, place, ignores_parameters)?);
        }
        Some(Self::with_hosts(config, hosts, place, snapshot))
    }

    fn with_hosts(
        mut config: RouteConfiguration,
        mut hosts: Vec<HostRoutes>,
        place: FieldPlace,
        snapshot: &Snapshot,
    ) -> Self {
        let name = take(&mut config.name);
        if config.vhds.is_some() {
            add_discovered(&mut hosts, &name, &config, &place, snapshot);
        }
        let mut table = Self {
            settings: settings_of(&config),
            has_redirect_predicate: hosts.iter().any(|host| host.has_redirect_predicate),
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
    fn new(mut config: VirtualHost, place: FieldPlace, ignores_parameters: bool) -> Self {
        let denies = |route: &Route| matches!(&route.action, Some(Action::DirectResponse(own)) if own.status >= 400);
        Self {
            serving_routes: config.routes.iter().filter(|route| !denies(route)).count(),
            route_count: config.routes.len(),
            has_redirect_predicate: config.routes.iter().any(has_redirect_predicate),
            name: take(&mut config.name),
            domains: take(&mut config.domains),
            encoded: None,
            content: OnceLock::from(HostContent::of(config)),
            place,
            origin: HostOrigin::Inline,
            ignores_parameters,
            rules: OnceLock::new(),
        }
    }

    /// `None` if the host is malformed.
    pub(super) fn decode(
        encoded: Bytes,
        place: FieldPlace,
        ignores_parameters: bool,
    ) -> Option<Self> {
        let config = VirtualHost::decode(encoded.clone()).ok()?;
        Some(Self {
            encoded: Some(encoded),
            content: OnceLock::new(),
            ..Self::new(config, place, ignores_parameters)
        })
    }

    pub(crate) fn routes(&self) -> &[Route] {
        &self.content().routes
    }

    /// Without the name, the domains and the routes.
    pub(crate) fn config(&self) -> &VirtualHost {
        &self.content().config
    }

    /// False can also mean that the bytes are unknown.
    pub(crate) fn has_bytes_of(&self, other: &Self) -> bool {
        self.encoded.is_some() && self.encoded == other.encoded
    }

    /// Whether a route fits. The search does not keep the decoded routes.
    pub(crate) fn has_route(&self, fits: impl Fn(&Route) -> bool) -> bool {
        match self.content.get() {
            Some(content) => content.routes.iter().any(fits),
            None => self.decode_content().routes.iter().any(fits),
        }
    }

    fn content(&self) -> &HostContent {
        self.content.get_or_init(|| self.decode_content())
    }

    fn decode_content(&self) -> Box<HostContent> {
        let encoded = self.encoded.clone().unwrap_or_default();
        HostContent::of(VirtualHost::decode(encoded).expect("these bytes were decoded before"))
    }

    pub(crate) fn index(&self) -> &RuleIndex {
        self.rules.get_or_init(|| {
            let matchers = self.routes().iter().map(|route| route.r#match.as_ref());
            Box::new(RuleIndex::new(matchers, self.ignores_parameters))
        })
    }

    pub(crate) fn title(&self, at: usize) -> String {
        route_title(&self.routes()[at].name, at)
    }

    pub(crate) fn place_of(&self, at: usize) -> FieldPlace {
        self.place.field(format_args!("routes[{at}]"))
    }
}

impl HostContent {
    fn of(mut config: VirtualHost) -> Box<Self> {
        config.name.clear();
        config.domains.clear();
        let routes = take(&mut config.routes);
        Box::new(Self { routes, config })
    }
}

/// The name of a route, or else its position.
pub(crate) fn route_title(name: &str, at: usize) -> String {
    match name {
        "" => format!("routes[{at}]"),
        name => name.to_owned(),
    }
}

impl RuleIndex {
    pub(crate) fn new(
        matchers: impl Iterator<Item = Option<impl Borrow<RouteMatch>>>,
        ignores_parameters: bool,
    ) -> Self {
        let mut index = Self::default();
        let nothing = RouteMatch::default();
        for (at, matcher) in matchers.enumerate() {
            let matcher = matcher.as_ref().map_or(&nothing, Borrow::borrow);
            let rule = RouteRule::new(matcher, ignores_parameters);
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
    }

    /// Tells routes apart whose paths start alike. The first call parses all regular expressions.
    pub(crate) fn literals(&self) -> &LiteralIndex {
        self.literals.get_or_init(|| LiteralIndex::new(&self.rules))
    }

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
