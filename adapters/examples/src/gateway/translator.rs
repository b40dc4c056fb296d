//! A part for each route, and one for each service.

use std::cmp::Reverse;
use std::net::SocketAddr;

use portolan::consistency::schema::Validator;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Tables, Tracked};
use portolan::types::envoy::config::route::v3::Route;
use portolan::types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan::types::envoy::r#type::matcher::v3::RegexMatcher;
use prost::{Message, Name};

use super::{ENDPOINTS, NAMESPACE, ROUTES};

pub(super) const ROUTE: Part<(Rank, Route)> = Part::new("route", route);
const SERVICE: Part = Part::new("service", service);

/// Envoy uses the first match, so regular expressions come first, and `/a/b` precedes `/a`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Regex,
    Prefix(Reverse<usize>),
}

/// The translator for proxies that listen on `ingress`.
pub fn translator(ingress: SocketAddr) -> Tracked<String> {
    Tracked::new(
        move |_: &String, model: &Reader, out: &mut SnapshotBuilder| {
            // An invalid route may lack a usable match, so it is left out, and its requests take the next route that matches.
            // A gateway with access rules should not allow that: with `?` instead of `ok`, all routes keep their published version.
            let keys = model.keys(ROUTES, "");
            let mut routes: Vec<_> = keys
                .filter_map(|key| model.include_value(ROUTE, key).ok())
                .collect();
            routes.sort_by(|(one, _), (other, _)| one.cmp(other));
            let all = build::virtual_host("all", ["*"], routes.into_iter().map(|(_, route)| route));
            out.add(&build::http_listener("ingress", ingress, "routes"))?
                .add(&build::route_configuration("routes", [all]))?;
            Ok(())
        },
    )
}

/// The [`translator`] as a plain function, which runs all parts for each model. The proxies listen on port 10000.
pub fn translate(
    model: &Tables,
    group: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    translator(([127, 0, 0, 1], 10000).into()).translate(model, group, out)
}

fn route(key: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<(Rank, Route), BoxError> {
    let object = model.get(ROUTES, key).ok_or("the route does not exist")?;
    let spec = object.spec.as_ref().map_err(String::as_str)?;
    let (rank, path) = match (spec.prefix.clone(), spec.regex.clone()) {
        (Some(prefix), None) => (
            Rank::Prefix(Reverse(prefix.len())),
            PathSpecifier::Prefix(prefix),
        ),
        (None, Some(regex)) => {
            let matcher = RegexMatcher {
                regex,
                ..RegexMatcher::default()
            };
            (Rank::Regex, PathSpecifier::SafeRegex(matcher))
        }
        _ => return Err("set either prefix or regex".into()),
    };
    let mut route = build::prefix_route("", &spec.service);
    route.name = key.to_owned();
    route.r#match.get_or_insert_default().path_specifier = Some(path);
    // A proxy would NACK the whole route configuration for this one route.
    let violations = Validator::new().validate(&Route::type_url(), &route.encode_to_vec());
    if let Some(violation) = violations.first() {
        return Err(violation.to_string().into());
    }
    model.include(SERVICE, &spec.service);
    Ok((rank, route))
}

fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.add(&build::eds_cluster(name))?
        .add(&ENDPOINTS.load_assignment(model, name, NAMESPACE, name, "http"))?;
    Ok(())
}
