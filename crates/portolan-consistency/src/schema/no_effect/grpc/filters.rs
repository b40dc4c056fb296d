//! The rules for HTTP filters and their overrides (gRFC A39).

use std::collections::BTreeSet;

use portolan_core::internal::text::cut_chars;

use super::faults::{Faults, MessagePath};
use super::rbac;
use crate::schema::grpc_fields::{ON_BOTH_SIDES, ONLY_ON_CLIENTS, ONLY_ON_SERVERS};
use crate::schema::no_effect::fault::{Fault, MAX_NAME};
use crate::schema::no_effect::fields::{
    entry, http_filter, manager, rbac_filter, rbac_override, typed_struct, wrapper,
};
use crate::schema::no_effect::filters::package_of;
use crate::schema::structure::{Body, NamedField};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

pub(super) fn check_filters(
    config: Body<'_>,
    side: Side,
    place: MessagePath<'_>,
    faults: &mut Faults,
) {
    if !config.has(manager::FILTERS) {
        let fault = Fault::new(
            "is empty, which gRPC NACKs",
            "add the router, as http_connection_manager does",
        );
        faults.add(place, manager::FILTERS.0, fault);
    }
    let mut names = BTreeSet::new();
    for (at, filter) in config.all(manager::FILTERS).enumerate() {
        let name = filter.text(http_filter::NAME);
        if !names.insert(name) {
            let fault = Fault::new(
                "an earlier filter has this name too, which gRPC NACKs",
                "give each filter a name of its own",
            );
            let field = format!("http_filters[{at}].name");
            faults.add(place, &field, fault.with_value(name));
        }
        let typed = filter.any(http_filter::CONFIG);
        // A client does not read this filter.
        if side == Side::Server
            && let Some((rbac_filter::TYPE, rules)) = typed
        {
            rbac::check(
                rules,
                format_args!("{place}http_filters[{at}].rbac."),
                faults,
            );
        }
        if filter.number(http_filter::IS_OPTIONAL) == 0
            && let Some(says) = unsupported_reason(typed, side)
        {
            let fault = Fault::new(
                says,
                "remove the filter, or set is_optional so that gRPC skips it; clients have the router and faults, and servers the router and RBAC",
            );
            faults.add(
                place,
                &format!("http_filters[{at}]"),
                fault.with_value(name),
            );
        }
    }
}

/// gRPC parses the overrides of all filters that it has on either side.
pub(super) fn check_overrides(
    owner: Body<'_>,
    map: NamedField,
    place: MessagePath<'_>,
    faults: &mut Faults,
) {
    for pair in owner.all(map) {
        let key = cut_chars(pair.text(entry::KEY), MAX_NAME);
        let (typed, is_optional, wrapper_step) = match pair.any(entry::VALUE) {
            Some((wrapper::TYPE, options)) => (
                options.any(wrapper::CONFIG),
                options.number(wrapper::IS_OPTIONAL) != 0,
                ".filter_config",
            ),
            typed => (typed, false, ""),
        };
        if let Some((rbac_override::TYPE, config)) = typed {
            rbac::check(
                config.message(rbac_override::FILTER).unwrap_or(Body::EMPTY),
                format_args!(
                    "{place}{}[{key:?}]{wrapper_step}.rbacper_route.rbac.",
                    map.0
                ),
                faults,
            );
        }
        let fault = match typed.map(package) {
            _ if is_optional => continue,
            None => Fault::new(
                "has no config, which gRPC NACKs",
                "give the FilterConfig a config with the type of the filter's overrides, and set is_optional",
            ),
            Some(Some(package)) if !is_on_any_side(package) => Fault::new(
                format!("gRPC lacks the filter {package}, and NACKs its override"),
                "remove the override, or wrap it in a FilterConfig with is_optional",
            ),
            Some(_) => continue,
        };
        faults.add(place, &format!("{}[{key:?}]", map.0), fault);
    }
}

/// `None` if gRPC has the filter on this side, or if it is of a third party.
fn unsupported_reason(typed: Option<(&str, Body<'_>)>, side: Side) -> Option<String> {
    let Some(typed) = typed else {
        return Some("has no typed_config, which gRPC NACKs".to_owned());
    };
    let package = package(typed)?;
    let (own, readers) = match side {
        Side::Client => (&ONLY_ON_CLIENTS[..], "clients"),
        Side::Server => (&ONLY_ON_SERVERS[..], "servers"),
    };
    if ON_BOTH_SIDES.contains(&package) || own.contains(&package) {
        return None;
    }
    Some(format!(
        "gRPC {readers} lack the filter {package}, and NACK the listener"
    ))
}

fn is_on_any_side(package: &str) -> bool {
    [&ON_BOTH_SIDES[..], &ONLY_ON_CLIENTS, &ONLY_ON_SERVERS]
        .iter()
        .any(|packages| packages.contains(&package))
}

/// gRPC looks a filter up by the type inside a `TypedStruct`.
fn package((message, config): (&str, Body<'_>)) -> Option<&'static str> {
    if !is_typed_struct(message) {
        return package_of(message);
    }
    package_of(config.text(typed_struct::URL).rsplit('/').next()?)
}

pub(super) fn is_typed_struct(message: &str) -> bool {
    matches!(message, typed_struct::TYPE | "udpa.type.v1.TypedStruct")
}
