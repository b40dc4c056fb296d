//! The way of an HTTP request, up to its route.

use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan_types::envoy::config::route::v3::virtual_host::TlsRequirementType;
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{Route, RouteAction};

use super::filters::{Alternative, Passage};
use super::inputs::Part;
use super::way::{Detail, Way, named};
use crate::RequestOutcome;
use crate::explanation::StepCode;
use crate::model::intake::{EarlyEnd, Prepared, is_grpc};
use crate::model::manager::{ManagerModel, RouteSource};
use crate::model::path::without_parameters;
use crate::model::rule::{Clause, Fit, RouteRule, Subject};
use crate::model::table::{HostRoutes, RouteTable};

/// The number of earlier routes whose reason is given.
const MAX_SKIPPED: usize = 1_000;

/// A request with its route.
pub(super) struct Routed<'a> {
    pub(super) manager: &'a ManagerModel,
    pub(super) request: &'a Prepared<'a>,
    pub(super) table: &'a RouteTable,
    pub(super) host: &'a HostRoutes,
    pub(super) at: usize,
}

impl<'a> Way<'a> {
    pub(super) fn serve(&mut self, manager: &'a ManagerModel) {
        if let Some(doubt) = manager.doubt {
            self.doubt(doubt);
        }
        if self.has_restored_port && manager.intake.strips_own_port {
            self.doubt("the evaluator does not model strip_matching_host_port after a redirection");
        }
        match manager.intake.prepare(self.request) {
            Ok(request) => self.find_host(manager, &request),
            Err(EarlyEnd::Unknown(reason)) => self.doubt(reason),
            Err(EarlyEnd::Rejected(reason)) => {
                self.end(RequestOutcome::Rejected, reason);
                self.out.status = Some(400);
            }
            Err(EarlyEnd::Redirected(location)) => {
                self.end(RequestOutcome::Redirect, "the path has an escaped slash");
                (self.out.status, self.out.location) = (Some(307), Some(location));
            }
        }
        // `local_reply_config` can change the status of a local reply, and Envoy answers gRPC with 200 and a `grpc-status`.
        if manager.maps_replies || is_grpc(self.request) {
            (self.out.status, self.out.location) = (None, None);
        }
    }

    fn find_host(&mut self, manager: &'a ManagerModel, request: &Prepared<'_>) {
        let mut source = &manager.routes;
        if let RouteSource::Scoped(scopes) = source {
            let scope = match scopes.find(request) {
                Ok(Some(scope)) => scope,
                Ok(None) => {
                    return self.not_found(manager, request, "no scope has the key of the request");
                }
                Err(name) => {
                    return self.doubt(format_args!(
                        "the scope depends on the header {name}, which Envoy can change"
                    ));
                }
            };
            self.step("scope", &scope.name, Some(&scope.place));
            if scope.is_on_demand {
                self.doubt("Envoy requests the routes of the scope on demand");
            }
            source = &scope.routes;
        }
        let Some(table) = self.evaluator.table(source) else {
            self.doubt("the route configuration is not among these resources");
            return self.not_found(manager, request, "the route configuration is missing");
        };
        if !table.config.vhost_header.is_empty() {
            return self.doubt("the evaluator does not model vhost_header");
        }
        let found = table.find(&request.authority);
        if let Some(doubt) = table.doubt_of_vhds(found) {
            self.doubt(doubt);
        }
        let Some((at, _)) = found else {
            let name = &table.place.name;
            let authority = &request.authority;
            self.step("routes", name, Some(&table.place));
            return self.not_found(
                manager,
                request,
                &format!("no virtual host has the domain {authority}"),
            );
        };
        let host = &table.hosts[at];
        self.out.virtual_host = named(&host.name);
        if self.detail == Detail::Settings {
            self.out.inputs.add_name(Part::Host, &host.name);
            self.out.inputs.routes_of_host = host.serving_routes;
        }
        self.coded_step(StepCode::VirtualHost, &host.name, Some(&host.place));
        if host.config().require_tls() != TlsRequirementType::None && request.scheme != "https" {
            if host.config().require_tls() == TlsRequirementType::ExternalOnly {
                self.doubt("require_tls depends on the client's address");
            }
            if self.run_filters(manager, request, &[Alternative::default()]) == Passage::Answered {
                return;
            }
            self.end(RequestOutcome::Redirect, "the virtual host has require_tls");
            self.out.status = Some(301);
            self.out.location = Some(format!(
                "https://{}{}{}",
                request.authority, request.path, request.query
            ));
            return;
        }
        if host.config().matcher.is_some() {
            return self.doubt("the evaluator does not model the matcher of a virtual host");
        }
        self.find_route(manager, request, table, host);
    }

    fn find_route(
        &mut self,
        manager: &ManagerModel,
        request: &Prepared<'_>,
        table: &RouteTable,
        host: &HostRoutes,
    ) {
        let path = if table.config.ignore_path_parameters_in_path_matching {
            without_parameters(&request.path)
        } else {
            request.path.clone()
        };
        let index = host.index();
        let budget = self.budget;

        let holds = |clause: &Clause| match &clause.subject {
            // Envoy removes the header if the client is external.
            Subject::Header(name)
                if table.is_internal_header(name) && self.request.values(name).next().is_some() =>
            {
                None
            }
            _ => request.holds(clause, &path, budget),
        };
        let candidates = index
            .candidates(&[path.as_bytes(), request.path.as_bytes()])
            .into_iter();
        let mut fits = candidates.map(|at| (at, index.rules[at].fit(holds)));
        // A route that may match ends the search too. Its doubt follows below.
        let found = fits.find(|(_, fit)| !matches!(fit, Fit::Fails(_) | Fit::Never(_)));
        let earlier = found.map_or(index.rules.len(), |(at, _)| at);
        let shown = if self.detail == Detail::Reasons {
            earlier.min(MAX_SKIPPED)
        } else {
            0
        };
        let skipped: Vec<_> = index.rules[..shown]
            .iter()
            .map(|rule| why_not(rule, rule.fit(holds)))
            .collect();
        for (at, (code, reason)) in skipped.into_iter().enumerate() {
            self.coded_step(
                code,
                format_args!("{}: needs that {reason}", host.title(at)),
                Some(&host.place_of(at)),
            );
        }
        let Some((at, fit)) = found else {
            return self.not_found(manager, request, "no route of the virtual host matches");
        };
        let title = host.title(at);
        self.step(
            "route",
            format_args!("{title}: {}", index.rules[at]),
            Some(&host.place_of(at)),
        );
        match fit {
            Fit::Depends(cause) => self.doubt(format_args!(
                "the match of route {title} depends on {cause}"
            )),
            Fit::Undecided(_) if budget.is_spent() => {
                self.doubt("the evaluation has reached its limit of steps")
            }
            Fit::Undecided(clause) => {
                self.doubt(format_args!("the evaluator cannot decide whether {clause}"))
            }
            _ => self.act(&Routed {
                manager,
                request,
                table,
                host,
                at,
            }),
        }
    }

    fn not_found(&mut self, manager: &ManagerModel, request: &Prepared<'_>, reason: &str) {
        // Overrides belong to a route, also those of the virtual host.
        if self.run_filters(manager, request, &[Alternative::default()]) == Passage::Answered {
            return;
        }
        self.end(RequestOutcome::NoRoute, reason);
        self.out.status = Some(404);
    }
}

/// A route whose path matches is a near miss, which the command always shows.
fn why_not(rule: &RouteRule, fit: Fit<'_>) -> (StepCode, String) {
    match fit {
        Fit::Fails(clause) if !std::ptr::eq(clause, &rule.clauses[0]) => {
            (StepCode::NearMiss, clause.to_string())
        }
        Fit::Never(reason) => (StepCode::NearMiss, reason.to_owned()),
        _ => (StepCode::Skipped, rule.clauses[0].to_string()),
    }
}

/// The weighted clusters that can get requests.
pub(super) fn weighted(route: &Route) -> impl Iterator<Item = &ClusterWeight> {
    let all = match &route.action {
        Some(Action::Route(RouteAction {
            cluster_specifier: Some(ClusterSpecifier::WeightedClusters(all)),
            ..
        })) => &all.clusters[..],
        _ => &[],
    };
    all.iter()
        .filter(|cluster| cluster.weight.unwrap_or_default() > 0)
}
