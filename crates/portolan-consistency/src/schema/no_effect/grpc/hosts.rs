//! The rules for a virtual host. They follow gRFC A28, and the order in which gRPC's parsers skip a route.

use std::sync::Arc;

use portolan_core::Name;
use portolan_core::internal::text::cut_chars;

use super::faults::{Faults, MessagePath};
use super::filters::check_overrides;
use crate::schema::no_effect::fault::{Fault, MAX_NAME};
use crate::schema::no_effect::fields::{
    action, header_test, host, regex, route, route_match, route_retries, split, stream_duration,
    weighted,
};
use crate::schema::no_effect::matches::regex_fits_no_path;
use crate::schema::no_effect::value_tests::VALUE_TESTS;
use crate::schema::structure::{Body, NamedField};

/// The conditions on which gRPC retries (gRFC A44).
const STATUS_CODES: [&str; 5] = [
    "cancelled",
    "deadline-exceeded",
    "internal",
    "resource-exhausted",
    "unavailable",
];

/// The summary of a virtual host. All groups share it, so it has the faults for each kind of reader.
#[derive(Debug, Default)]
pub(in crate::schema::no_effect) struct Host {
    name: String,
    /// In lower case.
    pub(super) domains: Vec<Arc<str>>,
    /// The clusters that a client requests after it has chosen this host.
    pub(super) clusters: Vec<Name>,
    /// Whether a route lets a server answer.
    pub(super) answers: bool,
    /// The causes of a NACK, whichever host a reader uses.
    nacked: Faults,
    /// The routes that both clients and servers skip.
    skipped: Faults,
    for_clients: Faults,
    /// For the clients whose listener has no deadline.
    timeouts: Faults,
}

/// The listeners whose calls a virtual host gets. A server can use each host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Readers {
    pub(super) has_clients: bool,
    /// Whether the listener of one of these clients lacks `max_stream_duration`.
    pub(super) lacks_deadline: bool,
    pub(super) has_servers: bool,
}

/// The use that a client has for a route.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    /// The client skips the route, or fails its calls.
    None,
    Forwards {
        inherits_retries: bool,
    },
    /// The route causes a NACK, so a further finding about the host would only distract.
    Unknown,
}

impl Host {
    pub(super) fn read(config: Body<'_>) -> Self {
        let config = config.indexed();
        let mut host = Self {
            name: cut_chars(config.text(host::NAME), MAX_NAME).to_owned(),
            ..Self::default()
        };
        for (at, domain) in config.all(host::DOMAINS).enumerate() {
            host.read_domain(at, domain.as_text());
        }
        check_overrides(config, host::OVERRIDES, format_args!(""), &mut host.nacked);

        let mut is_usable = false;
        let mut is_policy_inherited = false;
        for (at, rule) in config.all(host::ROUTES).enumerate() {
            let usage = host.read_route(rule.indexed(), format_args!("routes[{at}]."));
            is_usable |= usage != Use::None;
            is_policy_inherited |=
                matches!(usage, Use::Forwards { inherits_retries } if inherits_retries);
        }
        if let Some(policy) = config.message(host::RETRIES) {
            host.check_retry_count(policy, format_args!("retry_policy."));
            if is_policy_inherited {
                host.check_retry_conditions(policy, format_args!("retry_policy."));
            }
        }
        if !is_usable {
            let fault = Fault::new(
                "no route that gRPC can choose has a cluster, so each gRPC call fails",
                "add a prefix_route with the prefix \"\" or \"/package.Service/\"; gRPC has no redirects or direct responses, and skips routes with a query, a method or cluster_header",
            );
            host.for_clients.add(format_args!(""), "routes", fault);
        }
        host.clusters.sort();
        host.clusters.dedup();
        host
    }

    pub(super) fn depends_on_readers(&self) -> bool {
        !(self.skipped.is_empty() && self.for_clients.is_empty() && self.timeouts.is_empty())
    }

    /// Adds the faults for these readers. The host is element `at` of the route configuration at `place`.
    pub(super) fn report(
        &self,
        place: MessagePath<'_>,
        at: usize,
        readers: Readers,
        faults: &mut Faults,
    ) {
        for (own, applies) in [
            (&self.nacked, true),
            (&self.skipped, readers.has_clients || readers.has_servers),
            (&self.for_clients, readers.has_clients),
            (&self.timeouts, readers.lacks_deadline),
        ] {
            if applies {
                faults.add_of_host(format_args!("{place}virtual_hosts[{at}]."), own, &self.name);
            }
        }
    }

    fn read_domain(&mut self, at: usize, domain: &str) {
        self.domains.push(domain.to_ascii_lowercase().into());
        if domain.contains('*') && !domain.starts_with('*') && !domain.ends_with('*') {
            let fault = Fault::new(
                "has a * inside, so gRPC NACKs the routes or fails all their calls",
                "put the * at the start or the end, or list the domains",
            );
            let field = format!("domains[{at}]");
            self.nacked
                .add(format_args!(""), &field, fault.with_value(domain));
        }
    }

    /// The order of the steps is that of gRPC's parsers: a route that they skip causes no NACK by the fields that they read later.
    fn read_route(&mut self, rule: Body<'_>, place: MessagePath<'_>) -> Use {
        let conditions = rule.message(route::MATCH).unwrap_or(Body::EMPTY).indexed();
        if conditions.has(route_match::PARAMETERS) {
            let fault = Fault::new(
                "gRPC skips a route with this condition",
                "test a header instead, as with_header does",
            );
            self.skipped
                .add_ignored(place, "match.query_parameters", fault);
            return Use::None;
        }
        let nacks_before = self.nacked.always.len();
        self.check_match(conditions, format_args!("{place}match."));
        let is_nacked = self.nacked.always.len() > nacks_before;

        let forwarding = rule.message(route::ACTION).map(Body::indexed);
        if let Some(field) = forwarding.and_then(unsupported_target) {
            let fault = Fault::new(
                "gRPC skips a route that chooses its cluster in this way",
                "use cluster or weighted_clusters, with one route for each value of the header",
            );
            self.skipped
                .add_ignored(format_args!("{place}route."), field.0, fault);
            return Use::None;
        }
        check_overrides(rule, route::OVERRIDES, place, &mut self.nacked);
        if let Some((field, value)) = path_of_no_method(conditions) {
            for (_, fault) in &mut self.nacked.always[nacks_before..] {
                fault.says += "; only the C core skips this route first, because of its path";
            }
            let fault = Fault::new(
                "cannot match /package.Service/Method, so gRPC never chooses this route",
                "use the prefix \"\" or \"/package.Service/\", or the path \"/package.Service/Method\"",
            );
            let fault = fault.with_value(value);
            self.skipped
                .add_ignored(format_args!("{place}match."), field.0, fault);
            return Use::None;
        }
        self.answers |= rule.has(route::NON_FORWARDING);
        let Some(forwarding) = forwarding else {
            return Use::None;
        };
        self.read_targets(forwarding, format_args!("{place}route."));
        if is_nacked {
            return Use::Unknown;
        }
        if self.tests_hidden_header(conditions, place) {
            return Use::None;
        }
        self.check_ignored_settings(forwarding, format_args!("{place}route."));
        Use::Forwards {
            inherits_retries: !forwarding.has(action::RETRIES),
        }
    }

    fn check_match(&mut self, conditions: Body<'_>, place: MessagePath<'_>) {
        self.nacked.add_each_present(
            place,
            conditions,
            &[route_match::SEGMENTS, route_match::TEMPLATE, route_match::CONNECT],
            "use prefix, path or safe_regex, such as a prefix that ends with a slash instead of with_path_segments; or give Envoy a route configuration of its own",
        );
        for (at, test) in conditions.all(route_match::HEADERS).enumerate() {
            let has_test = VALUE_TESTS.into_iter().any(|field| test.has(field));
            if !has_test && !test.has(header_test::PRESENT) {
                let fault = Fault::new(
                    "has only a name, which gRPC NACKs",
                    "add `present_match: true`",
                );
                self.nacked.add(place, &format!("headers[{at}]"), fault);
            }
        }
    }

    /// A client matches routes with the metadata of a call, which has no pseudo-headers yet.
    fn tests_hidden_header(&mut self, conditions: Body<'_>, place: MessagePath<'_>) -> bool {
        for (at, test) in conditions.all(route_match::HEADERS).enumerate() {
            let name = test.text(header_test::NAME);
            if matches!(name, ":method" | ":authority") && !test.has(header_test::PRESENT) {
                let fault = Fault::new(
                    "a gRPC client does not see this header, so it never chooses this route",
                    "remove the condition, and do not call with_method; each call is a POST, and the domains select the authority",
                );
                let field = format!("match.headers[{at}].name");
                self.for_clients
                    .add_ignored(place, &field, fault.with_value(name));
                return true;
            }
        }
        false
    }

    fn read_targets(&mut self, forwarding: Body<'_>, place: MessagePath<'_>) {
        if let Some(policy) = forwarding.message(action::RETRIES) {
            self.check_retry_count(policy, format_args!("{place}retry_policy."));
        }
        if forwarding.has(action::CLUSTER) {
            self.clusters.push(forwarding.text(action::CLUSTER).into());
        }
        let shares = forwarding.message(action::SPLIT).unwrap_or(Body::EMPTY);
        for (at, share) in shares.all(split::CLUSTERS).enumerate() {
            check_overrides(
                share,
                weighted::OVERRIDES,
                format_args!("{place}weighted_clusters.clusters[{at}]."),
                &mut self.nacked,
            );
            if share.wrapped(weighted::WEIGHT).unwrap_or(0) > 0 {
                self.clusters.push(share.text(weighted::NAME).into());
            }
        }
    }

    fn check_ignored_settings(&mut self, forwarding: Body<'_>, place: MessagePath<'_>) {
        if let Some(policy) = forwarding.message(action::RETRIES) {
            self.check_retry_conditions(policy, format_args!("{place}retry_policy."));
        }
        // gRFC A31 names these two fields.
        let limits = forwarding.message(action::STREAM_DURATION);
        let has_deadline = limits.is_some_and(|limits| {
            limits.has(stream_duration::MAX) || limits.has(stream_duration::HEADER_MAX)
        });
        if forwarding.duration(action::TIMEOUT).unwrap_or(0) > 0 && !has_deadline {
            let fault = Fault::new(
                "gRPC ignores this field, so its calls get no deadline from the route",
                "set max_stream_duration.max_stream_duration, as with_max_stream_duration does",
            );
            self.timeouts.add_ignored(place, action::TIMEOUT.0, fault);
        }
    }

    fn check_retry_count(&mut self, policy: Body<'_>, place: MessagePath<'_>) {
        if policy.wrapped(route_retries::COUNT) == Some(0) {
            let fault = Fault::new(
                "is 0, which gRPC NACKs",
                "remove the retry_policy; to turn off the retries of the host, keep it and remove its retry_on and num_retries",
            );
            self.nacked.add(place, route_retries::COUNT.0, fault);
        }
    }

    fn check_retry_conditions(&mut self, policy: Body<'_>, place: MessagePath<'_>) {
        let conditions = policy.text(route_retries::RETRY_ON);
        let mut words = conditions.split(',').map(str::trim_ascii);
        if conditions.is_empty() || words.any(|word| STATUS_CODES.contains(&word)) {
            return;
        }
        let fault = Fault::new(
            "has none of gRPC's status codes, so gRPC retries no call",
            "add unavailable, cancelled, deadline-exceeded, internal or resource-exhausted, behind a comma without a space",
        );
        let fault = fault.with_value(conditions);
        self.for_clients
            .add_ignored(place, route_retries::RETRY_ON.0, fault);
    }
}

/// `cluster_specifier_plugin` is absent here, because gRPC has a plugin for route lookups.
fn unsupported_target(forwarding: Body<'_>) -> Option<NamedField> {
    let fields = [action::CLUSTER_HEADER, action::INLINE_PLUGIN];
    fields.into_iter().find(|field| forwarding.has(*field))
}

/// The field and its value, if no path of the form `/service/method` matches it.
fn path_of_no_method(conditions: Body<'_>) -> Option<(NamedField, &str)> {
    if let Some(matcher) = conditions.message(route_match::REGEX) {
        let pattern = matcher.text(regex::PATTERN);
        return regex_fits_no_path(pattern).then_some((route_match::REGEX, pattern));
    }
    let is_whole = conditions.has(route_match::PATH);
    let field = if is_whole {
        route_match::PATH
    } else {
        route_match::PREFIX
    };
    let text = conditions.text(field);
    let fits = match text.strip_prefix('/').map(|rest| rest.split_once('/')) {
        // Without a leading slash, only the empty prefix matches.
        None => !is_whole && text.is_empty(),
        // `/pack` is the start of a service's name, but no whole path.
        Some(None) => !is_whole,
        Some(Some((service, method))) => {
            let lacks_method = is_whole && method.is_empty();
            !(service.is_empty() || method.contains('/') || lacks_method)
        }
    };
    (!fits).then_some((field, text))
}
