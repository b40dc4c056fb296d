//! The action of a route: a redirect, a direct response, or rewrites and clusters.
//!
//! A rewritten path, authority or location is `None` if the evaluator cannot compute it. That leaves the outcome certain, unlike a
//! [doubt](Way::doubt).

use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};
use portolan_types::envoy::config::route::v3::redirect_action::{
    PathRewriteSpecifier, SchemeRewriteSpecifier,
};
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::{
    ClusterSpecifier, HostRewriteSpecifier,
};
use portolan_types::envoy::config::route::v3::{RedirectAction, RouteAction};
use portolan_types::envoy::r#type::matcher::v3::RegexMatchAndSubstitute;
use prost::Message as _;

use super::filters::{Alternative, Passage};
use super::inputs::Part;
use super::routing::{Routed, weighted};
use super::settings;
use super::way::{Detail, Way, named};
use crate::RequestOutcome;
use crate::model::digest;
use crate::model::readers::{OpaqueReader, Stage};
use crate::model::regex;
use crate::model::rule::uri_template;
use crate::model::text::TextTest;
use crate::request::split_port;

impl Way<'_> {
    pub(super) fn act(&mut self, routed: &Routed<'_>) {
        let route = &routed.host.routes()[routed.at];
        let host = routed.host.config();
        let table = &routed.table.config;
        self.out.route = named(&route.name);
        if self.detail == Detail::Settings {
            self.out.settings = settings::of(routed);
            let conditions = route.r#match.as_ref().map(|own| own.encode_to_vec());
            let inputs = &mut self.out.inputs;
            inputs.route_match = Some(digest(&conditions));
            inputs.route = Some(digest(&route.encode_to_vec()));
            inputs.add_name(Part::Route, &route.name);
            inputs.readers.extend(readers_in_routes(routed));
        }
        let specifiers = [
            &route.route_specifiers,
            &host.route_specifiers,
            &table.route_specifiers,
        ];
        if specifiers.iter().any(|field| !field.is_empty()) {
            self.doubt("the evaluator does not model route_specifiers");
        }
        let levels = [
            &route.typed_per_filter_config,
            &host.typed_per_filter_config,
            &table.typed_per_filter_config,
        ];
        let mut alternatives = Vec::new();
        for cluster in weighted(route) {
            alternatives.push(Alternative {
                cluster: &cluster.name,
                levels: [&[&cluster.typed_per_filter_config], &levels[..]].concat(),
            });
        }
        if alternatives.is_empty() {
            let levels = levels.to_vec();
            alternatives.push(Alternative {
                cluster: "",
                levels,
            });
        }
        if self.run_filters(routed.manager, routed.request, &alternatives) == Passage::Answered {
            // The filter can leave other requests of this route to the action.
            if self.detail == Detail::Settings {
                let name = "the route behind the health check";
                self.out.settings.add(name, &route.encode_to_vec());
            }
            return;
        }
        match &route.action {
            Some(Action::Route(action)) => self.forward(routed, action),
            Some(Action::DirectResponse(response)) => {
                (self.out.outcome, self.out.status) =
                    (RequestOutcome::DirectResponse, Some(response.status));
                self.out.is_denied = response.status >= 400;
            }
            Some(Action::Redirect(redirect)) => {
                // The statuses are in the order of `RedirectResponseCode`.
                let code = usize::try_from(redirect.response_code).ok();
                self.out.outcome = RequestOutcome::Redirect;
                self.out.status = code.and_then(|at| [301, 302, 303, 307, 308].get(at).copied());
                self.out.location = self.location(routed, redirect);
            }
            _ => self.doubt("the evaluator does not model the action of the route"),
        }
    }

    fn forward(&mut self, routed: &Routed<'_>, action: &RouteAction) {
        let route = &routed.host.routes()[routed.at];
        let code = usize::try_from(action.cluster_not_found_response_code).ok();
        // The status for a missing cluster, by the number of `ClusterNotFoundResponseCode`.
        let mut if_missing = code.and_then(|at| [503, 404, 500].get(at).copied());
        if self.detail == Detail::Settings {
            self.add_readers_of_possible_clusters(action);
        }
        let clusters = match &action.cluster_specifier {
            Some(ClusterSpecifier::Cluster(name)) => vec![(name.clone(), 1)],
            Some(ClusterSpecifier::WeightedClusters(all))
                if weighted(route).all(|cluster| cluster.cluster_header.is_empty()) =>
            {
                // A runtime value can replace each weight.
                let is_fixed = all.runtime_key_prefix.is_empty();
                if !is_fixed && weighted(route).count() < all.clusters.len() {
                    self.doubt("a runtime value can give a weight to a cluster that has none");
                }
                weighted(route)
                    .map(|cluster| (cluster.name.clone(), cluster.weight.unwrap_or_default()))
                    .collect()
            }
            Some(ClusterSpecifier::ClusterHeader(name)) => {
                let Some(value) = first_value(routed, name) else {
                    return self.doubt(format_args!(
                        "the cluster depends on the header {name}, which Envoy can change"
                    ));
                };
                if_missing = None;
                if value.is_empty() {
                    return self.end(
                        RequestOutcome::NoRoute,
                        format_args!("the header {name} names no cluster"),
                    );
                }
                vec![(value, 1)]
            }
            _ => return self.doubt("the evaluator does not model the route's choice of a cluster"),
        };
        let request = routed.request;
        let path = self
            .rewritten_path(routed, action)
            .map(|path| path + request.query);
        let authority = self.rewritten_authority(routed, action);
        let unknown = "(not modelled)";
        let to = authority.as_deref().unwrap_or(unknown);
        let at = path.as_deref().unwrap_or(unknown);
        if to != self.request.authority() || at != self.request.target {
            self.step("rewrite", format_args!("host {to}, path {at}"), None);
        }
        self.forward_to(&clusters, if_missing);
        if self.out.outcome == RequestOutcome::Forward {
            (self.out.path, self.out.authority) = (path, authority);
        }
    }

    /// One request stands for all of its route, and the others can reach further clusters.
    fn add_readers_of_possible_clusters(&mut self, action: &RouteAction) {
        let readers = &mut self.out.inputs.readers;
        match &action.cluster_specifier {
            Some(ClusterSpecifier::Cluster(_)) | None => {}
            Some(ClusterSpecifier::WeightedClusters(all)) => {
                for cluster in &all.clusters {
                    if !cluster.cluster_header.is_empty() {
                        readers.extend(self.evaluator.reader_in_any_cluster());
                    } else if !all.runtime_key_prefix.is_empty() {
                        readers.extend(self.evaluator.readers_in_cluster(&cluster.name));
                    }
                }
            }
            Some(_) => readers.extend(self.evaluator.reader_in_any_cluster()),
        }
    }

    fn rewritten_path(&self, routed: &Routed<'_>, action: &RouteAction) -> Option<String> {
        let path = &routed.request.path;
        let rewritten = if !action.prefix_rewrite.is_empty() {
            replace_prefix(routed, &action.prefix_rewrite)
        } else if let Some(rewrite) = &action.regex_rewrite {
            self.substitute(rewrite, path)?
        } else if let Some(policy) = &action.path_rewrite_policy {
            let TextTest::Template(_, regex) = routed.host.index().rules[routed.at].path() else {
                return None;
            };
            regex.expand(path, &uri_template(policy)?, self.budget)?
        } else {
            action.path_rewrite.is_empty().then(|| path.clone())?
        };
        // Versions of Envoy differ for an empty path.
        Some(rewritten).filter(|path| !path.is_empty())
    }

    fn rewritten_authority(&self, routed: &Routed<'_>, action: &RouteAction) -> Option<String> {
        let route = &routed.host.routes()[routed.at];
        if weighted(route).any(|cluster| cluster.host_rewrite_specifier.is_some()) {
            return None;
        }
        let rewritten = match &action.host_rewrite_specifier {
            None | Some(HostRewriteSpecifier::AutoHostRewrite(false)) => String::new(),
            Some(HostRewriteSpecifier::HostRewriteLiteral(name)) => name.clone(),
            Some(HostRewriteSpecifier::HostRewritePathRegex(rewrite)) => {
                self.substitute(rewrite, &routed.request.path)?
            }
            Some(HostRewriteSpecifier::HostRewriteHeader(name)) => {
                // Filters and header mutations run first, and can set the header.
                let host = routed.host.config();
                let table = &routed.table.config;
                let added = [
                    &route.request_headers_to_add,
                    &host.request_headers_to_add,
                    &table.request_headers_to_add,
                ];
                let removed = [
                    &route.request_headers_to_remove,
                    &host.request_headers_to_remove,
                    &table.request_headers_to_remove,
                ];
                let is_as_sent = self.out.filters.as_ref()?.is_empty()
                    && added.iter().all(|headers| headers.is_empty())
                    && removed.iter().all(|names| names.is_empty())
                    && weighted(route).all(|cluster| {
                        cluster.request_headers_to_add.is_empty()
                            && cluster.request_headers_to_remove.is_empty()
                    });
                first_value(routed, name).filter(|_| is_as_sent)?
            }
            Some(_) => return None,
        };
        Some(named(&rewritten).unwrap_or_else(|| routed.request.authority.clone()))
    }

    fn location(&self, routed: &Routed<'_>, redirect: &RedirectAction) -> Option<String> {
        let request = routed.request;
        let scheme = match &redirect.scheme_rewrite_specifier {
            Some(SchemeRewriteSpecifier::HttpsRedirect(true)) => "https",
            Some(SchemeRewriteSpecifier::SchemeRedirect(scheme)) if !scheme.is_empty() => scheme,
            _ => request.scheme,
        };
        let (name, port) = split_port(&request.authority);
        // Envoy drops the default port of the old scheme, so that a redirect to HTTPS does not keep port 80.
        let old_default = if request.scheme == "https" {
            "443"
        } else {
            "80"
        };
        let loses_port =
            redirect.port_redirect != 0 || (scheme != request.scheme && port == Some(old_default));
        let mut location = match redirect.host_redirect.as_str() {
            "" if loses_port => format!("{scheme}://{name}"),
            "" => format!("{scheme}://{}", request.authority),
            host => format!("{scheme}://{host}"),
        };
        if redirect.port_redirect != 0 {
            location = format!("{location}:{}", redirect.port_redirect);
        }
        let (path, has_own_query) = match &redirect.path_rewrite_specifier {
            Some(PathRewriteSpecifier::PathRedirect(path)) if !path.is_empty() => {
                (path.clone(), path.contains('?'))
            }
            Some(PathRewriteSpecifier::PrefixRewrite(prefix)) if !prefix.is_empty() => {
                (replace_prefix(routed, prefix), false)
            }
            Some(PathRewriteSpecifier::RegexRewrite(rewrite)) => {
                (named(&self.substitute(rewrite, &request.path)?)?, false)
            }
            Some(PathRewriteSpecifier::PathRewrite(_)) => return None,
            _ => (request.path.clone(), false),
        };
        let target = match (has_own_query, redirect.strip_query) {
            (true, _) => path,
            (false, true) => path.split('?').next()?.to_owned(),
            (false, false) => path + request.query,
        };
        let slash = if target.starts_with('/') { "" } else { "/" };
        Some(format!("{location}{slash}{target}"))
    }

    fn substitute(&self, rewrite: &RegexMatchAndSubstitute, text: &str) -> Option<String> {
        regex::replace(
            &rewrite.pattern.as_ref()?.regex,
            text,
            &rewrite.substitution,
            self.budget,
        )
    }
}

/// Empty for a missing header, and `None` if Envoy can change it.
fn first_value(routed: &Routed<'_>, name: &str) -> Option<String> {
    if routed.table.is_internal_header(name) {
        return None;
    }
    let values = routed.request.header(&name.to_ascii_lowercase())?;
    Some(values.into_iter().next().unwrap_or_default())
}

/// Envoy replaces the literal of the matcher, or the whole path for a regex.
fn replace_prefix(routed: &Routed<'_>, replacement: &str) -> String {
    let path = &routed.request.path;
    let TextTest::Literal { text, .. } = routed.host.index().rules[routed.at].path() else {
        return replacement.to_owned();
    };
    match path.split_at_checked(text.len()) {
        Some((start, rest)) if start.eq_ignore_ascii_case(text) => format!("{replacement}{rest}"),
        // The route matched only because it ignores `;` parameters.
        _ => path.clone(),
    }
}

/// The formats and extensions of the route, its virtual host and its route configuration.
fn readers_in_routes(routed: &Routed<'_>) -> Vec<OpaqueReader> {
    let route = routed.host.routes()[routed.at].encode_to_vec();
    let host = routed.host.config().encode_to_vec();
    let table = routed.table.config.encode_to_vec();
    let find = |type_url: &str, body: &[u8], owner: &str| {
        OpaqueReader::find(type_url, body, owner, Stage::BeforeRouter)
    };
    let mut readers = Vec::new();
    readers.extend(find("envoy.config.route.v3.Route", &route, "the route"));
    readers.extend(find(VIRTUAL_HOST.as_str(), &host, "the virtual host"));
    readers.extend(find(ROUTE.as_str(), &table, "the route configuration"));
    if routed.table.has_redirect_predicate {
        let title = "a predicate of an internal redirect".to_owned();
        readers.push(OpaqueReader::new(title, Stage::BeforeRouter));
    }
    readers
}
