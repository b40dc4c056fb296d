//! The requests that can meet different routes in two virtual hosts.
//!
//! Routes with the same `match` and order on both sides are *aligned*, and the others are *lone*. Only a changed aligned pair, or a lone
//! route with a route that it overlaps, can treat a request differently. For each such pair, the solver looks for a request.
//!
//! A surplus pair only costs steps. A pair may be dropped silently only with a proof that no request meets it. Otherwise it needs
//! `leave_out`, which reports a gap. If only repeated headers reach it and it cannot open access, `minor_pairs` counts it instead.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use portolan_core::well_known::CLUSTER;
use portolan_types::envoy::config::route::v3::redirect_action::PathRewriteSpecifier;
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::{
    ClusterSpecifier, HostRewriteSpecifier,
};
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::config::route::v3::{Route, RouteMatch};
use prost::Message as _;

use super::ImpactSearch;
use super::causes::LoneRoute;
use super::exposed::exposes;
use super::requests::{defaults_of, request_of, spellings, variants, with_path};
use crate::evaluate::rewrites_of;
use crate::model::digest;
use crate::model::intake::METHODS;
use crate::model::rule::{Clause, RouteRule, Subject};
use crate::model::table::{HostRoutes, RuleIndex};
use crate::model::text::TextTest;
use crate::search::{Purpose, Solution, Solver};
use crate::{HttpRequest, RequestChangeKind, RequestOutcome};

const REPEATED_HEADER: &str = "which only a request with a repeated header can meet";

/// The virtual hosts that one authority meets.
pub(super) struct HostPair<'a> {
    pub(super) request: HttpRequest,
    pub(super) hosts: [Option<&'a HostRoutes>; 2],
    /// Whether all that precedes the hosts is equal: the filters, the route configuration, and the way in which the hosts reach a proxy.
    pub(super) is_same_above: bool,
    /// Whether the normalization of requests differs.
    pub(super) reads_differently: bool,
    /// The paths of the JWT rules and health checks on both sides. They can divide the requests of one route.
    pub(super) filter_paths: &'a [&'a Clause],
}

/// The position of a route on each side. The position after the last route stands for "no route".
type RoutePair = [usize; 2];

impl ImpactSearch<'_> {
    pub(super) fn compare_hosts(&mut self, pair: &HostPair<'_>) {
        let [old, new] = pair
            .hosts
            .map(|side| side.map(|host| (&host.name, host.config())));
        let is_same_host = pair.is_same_above && old == new;
        let routes = pair
            .hosts
            .map(|side| side.map_or(&[][..], HostRoutes::routes));
        let is_unchanged = |old: &Route, new: &Route| {
            is_same_host && old == new && !self.uses_changed_cluster(new)
        };
        self.budget.spend((routes[0].len() + routes[1].len()) * 100);
        if pair.is_same_above && self.is_unchanged_host(pair.hosts) {
            return;
        }
        let aligned = align(routes);
        let changed = aligned
            .iter()
            .filter(|[old, new]| !is_unchanged(&routes[0][*old], &routes[1][*new]));
        let mut pairs: BTreeSet<_> = changed.copied().collect();
        if !is_same_host {
            pairs.insert(routes.map(<[Route]>::len));
        }
        let nothing = RuleIndex::default();
        let indexes = pair
            .hosts
            .map(|side| side.map_or(&nothing, HostRoutes::index));
        let is_lone = |side: usize, at: usize| {
            aligned
                .binary_search_by_key(&at, |pair| pair[side])
                .is_err()
        };
        // Two aligned routes never meet the same request unless they are a pair: one would be earlier on both sides.
        for (side, other) in [(0, 1), (1, 0)] {
            for at in (0..routes[side].len()).filter(|at| is_lone(side, *at)) {
                let overlapping = indexes[other].overlapping(&indexes[side].rules[at]);
                if !self.budget.spend(overlapping.len() * 1_000) {
                    return;
                }
                if let Some(host) = pair.hosts[side] {
                    let partners = overlapping
                        .iter()
                        .filter(|partner| is_lone(other, **partner));
                    let route = LoneRoute::new(&indexes[side].rules[at], partners.count());
                    self.causes.add_lone_route(
                        side,
                        &host.name,
                        match_digest(&routes[side][at]),
                        route,
                    );
                }
                // An aligned route that is earlier on this side has already taken its requests.
                let earlier = aligned.partition_point(|pair| pair[side] < at);
                let is_taken = |candidate: &usize| {
                    aligned[..earlier]
                        .binary_search_by_key(candidate, |pair| pair[other])
                        .is_ok()
                };
                let others = overlapping
                    .into_iter()
                    .filter(|other| !is_taken(other))
                    .chain([routes[other].len()]);
                pairs.extend(others.map(|other| if side == 0 { [at, other] } else { [other, at] }));
            }
        }
        self.compare_pairs(pair, indexes, routes, pairs);
    }

    /// Whether these virtual hosts treat all requests alike, if all that precedes them is equal.
    pub(super) fn is_unchanged_host(&self, hosts: [Option<&HostRoutes>; 2]) -> bool {
        if let [Some(old), Some(new)] = hosts
            && old.has_bytes_of(new)
        {
            let has_changed_cluster = !self.changed_clusters.is_empty()
                && new.has_route(|route| self.uses_changed_cluster(route));
            return old.origin == new.origin && !has_changed_cluster;
        }
        let [old, new] = hosts
            .map(|side| side.map(|host| (&host.name, host.origin, host.config(), host.routes())));
        let mut routes = hosts[1].into_iter().flat_map(HostRoutes::routes);
        old == new && !routes.any(|route| self.uses_changed_cluster(route))
    }

    fn compare_pairs(
        &mut self,
        pair: &HostPair<'_>,
        indexes: [&RuleIndex; 2],
        routes: [&[Route]; 2],
        pairs: BTreeSet<RoutePair>,
    ) {
        // One line stands for all routes of a virtual host that only one side has.
        let whole = |search: &Self| {
            search.count(RequestChangeKind::Lost) + search.count(RequestChangeKind::Gained)
        };
        let before = whole(self);
        let is_one_sided = pair.hosts.iter().any(Option::is_none);
        let differing_before = self.differing_probes;
        let minor_before = self.minor_pairs;
        for positions in pairs {
            if self.budget.is_spent() || (is_one_sided && whole(self) > before) {
                return;
            }
            self.compare_routes(
                pair,
                indexes,
                [0, 1].map(|side| routes[side].get(positions[side])),
                positions,
            );
        }
        if self.minor_pairs > minor_before && self.differing_probes == differing_before {
            self.leave_out(pair, REPEATED_HEADER);
        }
    }

    /// Probes with requests that meet exactly these routes.
    fn compare_routes(
        &mut self,
        pair: &HostPair<'_>,
        indexes: [&RuleIndex; 2],
        routes: [Option<&Route>; 2],
        positions: RoutePair,
    ) {
        let rules = [0, 1].map(|side| indexes[side].rules.get(positions[side]));
        if routes.into_iter().flatten().any(is_for_connect)
            || rules
                .iter()
                .flatten()
                .any(|rule| self.needs_other_method(rule))
        {
            return self.leave_out(pair, "because one is for CONNECT or a rare method");
        }
        if rules.iter().flatten().any(|rule| rule.never.is_some()) {
            return;
        }
        let wanted: Vec<_> = rules
            .iter()
            .flatten()
            .flat_map(|rule| &rule.clauses)
            .collect();
        let earlier = [0, 1].map(|side| (indexes[side], positions[side]));
        let defaults = defaults_of(&pair.request);
        let budget = self.budget;
        let solve = |wanted: &[&Clause], avoids_doubt| {
            let solver = Solver {
                purpose: Purpose::Witness,
                defaults: &defaults,
                avoids_doubt,
                has_one_target: true,
                repeats_headers: false,
                budget,
            };
            solver.solve(wanted, &earlier)
        };
        let mut hosts = pair.hosts.iter().flatten();
        let ignores_parameters = hosts.any(|host| host.ignores_parameters);
        let is_impossible = |repeats_headers| {
            let solver = Solver {
                purpose: Purpose::Proof,
                defaults: &defaults,
                avoids_doubt: false,
                has_one_target: !ignores_parameters,
                repeats_headers,
                budget,
            };
            matches!(solver.solve(&wanted, &earlier), Solution::Impossible(_))
        };
        // The first search avoids the earlier routes that only may match, so that its request certainly meets this pair. The failure of a
        // search for a witness proves nothing, so `is_impossible` decides, here with repeated headers allowed.
        let mut solution = solve(&wanted, true);
        if matches!(solution, Solution::Impossible(_)) && is_impossible(true) {
            return;
        }
        if !matches!(solution, Solution::Found(_)) {
            solution = solve(&wanted, false);
        }
        let mut samples = match solution {
            Solution::Found(sample) => vec![sample],
            // The proof runs without repeated headers now. If it succeeds, only these can reach the pair.
            Solution::Impossible(_) if !is_impossible(false) => {
                return self.leave_out(pair, "which only an unusual request can meet");
            }
            Solution::Impossible(_) if can_open(routes) => {
                return self.leave_out(pair, REPEATED_HEADER);
            }
            Solution::Impossible(_) => {
                self.minor_pairs += 1;
                return;
            }
            Solution::Undecided | Solution::OverLimit => {
                return self.leave_out(pair, "whose matchers are too complex");
            }
        };
        for clause in parts_of_routes(pair, routes, &wanted) {
            if let Solution::Found(sample) = solve(&[&wanted[..], &[&*clause]].concat(), true) {
                samples.push(sample);
            }
        }
        let requests = samples
            .iter()
            .filter_map(|sample| request_of(sample, &defaults, &pair.request));
        self.probe_routes(pair, routes, requests.collect());
    }

    /// Probes with the requests that the solver has found for these routes, and with variants of them.
    fn probe_routes(
        &mut self,
        pair: &HostPair<'_>,
        routes: [Option<&Route>; 2],
        mut requests: Vec<HttpRequest>,
    ) {
        let Some(first) = requests.first().cloned() else {
            return self.leave_out(pair, "for which it has no request");
        };
        // The solver knows neither the domains nor the normalization, and takes the parameters apart from `:path`.
        if self.misses_routes(&first, pair, routes) {
            self.leave_out(pair, "for which it has no request");
        }
        let mut of_filter_rules = Vec::new();
        if !pair.filter_paths.is_empty() {
            of_filter_rules.extend_from_slice(&requests[1..]);
            requests.extend(of_filter_rules.iter().map(below));
        }
        requests.extend(self.with_cluster_headers(&first, routes));
        // Variants can meet other routes. They are tried only if the plain requests show no effect.
        let rewrites = routes.map(|route| route.map(rewrites_of));
        let shows_effect = |request: &HttpRequest| match self.judge(request.clone(), false) {
            Some(change) if change.kind == RequestChangeKind::Settings => {
                rewrites[0] == rewrites[1]
            }
            Some(change) => !change.is_incidental,
            None => false,
        };
        // Another spelling can also miss the rule of a filter, so the paths of these rules need theirs.
        let mut other_spellings = Vec::new();
        if pair.reads_differently {
            other_spellings.extend(requests.iter().flat_map(spellings));
        }
        if !requests.iter().any(shows_effect) {
            requests.extend(variants(&first, routes));
        }
        // These requests are meant for a changed pair, and so are suspect. Another spelling can meet any route.
        let worst = self.probe(requests, true);
        if worst.is_some_and(|kind| kind <= RequestChangeKind::Opened) {
            self.report_exposed_paths(&of_filter_rules);
        }
        self.probe(other_spellings, false);
    }

    /// A probe reports one request, but the rules of a filter can exempt several paths of one route.
    fn report_exposed_paths(&mut self, requests: &[HttpRequest]) {
        let mut seen = HashSet::new();
        for request in requests.iter().filter(|request| seen.insert(*request)) {
            let mut candidates = [request.clone(), below(request)].into_iter();
            if let Some(change) =
                candidates.find_map(|candidate| self.judge(candidate, true).filter(exposes))
            {
                self.report(change);
            }
        }
    }

    /// Whether a request certainly meets another route on one side.
    fn misses_routes(
        &self,
        request: &HttpRequest,
        pair: &HostPair<'_>,
        routes: [Option<&Route>; 2],
    ) -> bool {
        for (side, explanation) in self.follow(request).iter().enumerate() {
            let way = explanation.assumed();
            let met = way.inputs.route_match;
            let has_passed_routes = met.is_some() || way.outcome == RequestOutcome::NoRoute;
            let matcher = routes[side].map(match_digest);
            let host = pair.hosts[side].map_or("", |host| &host.name);
            let is_in_host = way.virtual_host.as_deref().unwrap_or_default() == host;
            if has_passed_routes && (met != matcher || !is_in_host) {
                return true;
            }
        }
        false
    }

    /// Without its header, a route with `cluster_header` serves nothing. These requests name any cluster, and each changed one.
    fn with_cluster_headers(
        &self,
        request: &HttpRequest,
        routes: [Option<&Route>; 2],
    ) -> Vec<HttpRequest> {
        let mut requests = Vec::new();
        for route in routes.into_iter().flatten() {
            if let Some(Action::Route(action)) = &route.action
                && let Some(ClusterSpecifier::ClusterHeader(header)) = &action.cluster_specifier
                && request
                    .values(&header.to_ascii_lowercase())
                    .next()
                    .is_none()
            {
                let all = self.sides[1].snapshot.set(&CLUSTER);
                let any =
                    all.and_then(|set| set.iter().map(|cluster| cluster.name().to_string()).min());
                let names: BTreeSet<_> = self.changed_clusters.iter().chain(&any).collect();
                for name in names {
                    requests.extend(request.clone().with_header(header, name).ok());
                }
            }
        }
        requests
    }

    fn needs_other_method(&self, rule: &RouteRule) -> bool {
        rule.clauses.iter().any(|clause| {
            let fails = |method: &&str| clause.holds(&[*method], self.budget) == Some(false);
            matches!(&clause.subject, Subject::Header(name) if name == ":method")
                && METHODS.iter().all(fails)
        })
    }

    fn leave_out(&mut self, pair: &HostPair<'_>, reason: &str) {
        let host = pair.hosts.iter().flatten().next_back();
        let host = host.map_or("", |host| &host.name);
        self.gap(format!(
            "the search has left out a pair of routes of virtual host {host}, {reason}"
        ));
    }

    fn uses_changed_cluster(&self, route: &Route) -> bool {
        let Some(Action::Route(action)) = &route.action else {
            return false;
        };
        match &action.cluster_specifier {
            Some(ClusterSpecifier::Cluster(name)) => self.changed_clusters.contains(name),
            Some(ClusterSpecifier::WeightedClusters(all))
                if all
                    .clusters
                    .iter()
                    .all(|cluster| cluster.cluster_header.is_empty()) =>
            {
                all.clusters
                    .iter()
                    .any(|cluster| self.changed_clusters.contains(&cluster.name))
            }
            // The route can choose any cluster.
            Some(_) => !self.changed_clusters.is_empty(),
            None => false,
        }
    }
}

/// The shortest path of a JWT rule can be exempted by an earlier rule.
fn below(request: &HttpRequest) -> HttpRequest {
    with_path(request, |path| format!("{path}/x"))
}

fn match_digest(route: &Route) -> u64 {
    digest(&route.r#match.as_ref().map(RouteMatch::encode_to_vec))
}

/// Whether a request that moves from the first route to the second can escape a denial or a filter.
fn can_open(routes: [Option<&Route>; 2]) -> bool {
    let [Some(old), Some(new)] = routes else {
        return false;
    };
    let was_forwarded = matches!(old.action, Some(Action::Route(_)));
    old.typed_per_filter_config != new.typed_per_filter_config
        || (!was_forwarded && old.action != new.action)
}

/// The longest list of routes that have the same `match` and the same order on both sides.
fn align(routes: [&[Route]; 2]) -> Vec<RoutePair> {
    let key = |route: &Route| route.r#match.as_ref().map(RouteMatch::encode_to_vec);
    let mut positions = HashMap::<_, VecDeque<usize>>::new();
    for (at, route) in routes[1].iter().enumerate() {
        positions.entry(key(route)).or_default().push_back(at);
    }
    let pairs = routes[0].iter().enumerate();
    let pairs: Vec<_> = pairs
        .filter_map(|(at, route)| Some([at, positions.get_mut(&key(route))?.pop_front()?]))
        .collect();
    // `ends[n]` is the pair that ends the best increasing run of n + 1 pairs.
    let mut ends = Vec::<usize>::new();
    let mut previous = Vec::new();
    for (at, pair) in pairs.iter().enumerate() {
        let len = ends.partition_point(|end| pairs[*end][1] < pair[1]);
        previous.push(len.checked_sub(1).map(|before| ends[before]));
        match ends.get_mut(len) {
            Some(end) => *end = at,
            None => ends.push(at),
        }
    }
    let run = std::iter::successors(ends.last().copied(), |at| previous[*at]);
    let mut run: Vec<_> = run.map(|at| pairs[at]).collect();
    run.reverse();
    run
}

fn is_for_connect(route: &Route) -> bool {
    let path = route
        .r#match
        .as_ref()
        .and_then(|matcher| matcher.path_specifier.as_ref());
    matches!(path, Some(PathSpecifier::ConnectMatcher(_)))
}

/// Conditions for the paths that these routes treat differently from their other paths.
fn parts_of_routes<'a>(
    pair: &HostPair<'a>,
    routes: [Option<&Route>; 2],
    wanted: &[&Clause],
) -> Vec<Cow<'a, Clause>> {
    let mut parts = Vec::new();
    // A rewrite has an effect only on the paths that its regex matches.
    let regexes: BTreeSet<_> = routes
        .into_iter()
        .flatten()
        .flat_map(rewrite_regexes)
        .collect();
    for regex in regexes {
        let test = TextTest::regex(&format!(".*(?:{regex}).*"));
        parts.push(Cow::Owned(Clause::new(Subject::Path, test)));
    }
    // The first clause is the one for a route's path. Comparing the starts saves the solver most rules.
    let start_of = |clause: &Clause| clause.test.literal_start().to_ascii_lowercase();
    let of_route = wanted
        .first()
        .map(|clause| start_of(clause))
        .unwrap_or_default();
    for &path in pair.filter_paths {
        let of_rule = start_of(path);
        if of_rule.starts_with(&of_route) || of_route.starts_with(&of_rule) {
            parts.push(Cow::Borrowed(path));
        }
    }
    parts
}

fn rewrite_regexes(route: &Route) -> Vec<&str> {
    let rewrites = match &route.action {
        Some(Action::Route(action)) => match &action.host_rewrite_specifier {
            Some(HostRewriteSpecifier::HostRewritePathRegex(rewrite)) => {
                vec![action.regex_rewrite.as_ref(), Some(rewrite)]
            }
            _ => vec![action.regex_rewrite.as_ref()],
        },
        Some(Action::Redirect(redirect)) => match &redirect.path_rewrite_specifier {
            Some(PathRewriteSpecifier::RegexRewrite(rewrite)) => vec![Some(rewrite)],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    };
    rewrites
        .into_iter()
        .flatten()
        .filter_map(|rewrite| Some(rewrite.pattern.as_ref()?.regex.as_str()))
        .collect()
}
