//! The changes under load.

mod connections;
mod listeners;
mod mixtures;
mod moves;
mod names;
mod rejections;
mod tenants;
mod warming;

use std::pin::Pin;

use portolan_tests::TestError;

use crate::lab::Lab;

type Run = for<'a> fn(&'a mut Lab) -> Pin<Box<dyn Future<Output = Result<(), TestError>> + 'a>>;

/// One or more changes. A run begins with the listener `ingress`, and ends when the Envoy has the last published
/// configuration.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    /// The requested paths; each has a cluster of its own.
    pub(crate) paths: &'static [&'static str],
    pub(crate) run: Run,
}

const fn scenario(name: &'static str, about: &'static str, run: Run) -> Scenario {
    Scenario {
        name,
        about,
        paths: &["/"],
        run,
    }
}

pub(crate) const ALL: &[Scenario] = &[
    scenario(
        "move_and_retire",
        "a new cluster in the place of an old one",
        |lab| Box::pin(moves::move_and_retire(lab)),
    ),
    Scenario {
        paths: names::PATHS,
        ..scenario(
            "all_names",
            "all clusters and the route configuration are renamed",
            |lab| Box::pin(names::all_names(lab)),
        )
    },
    scenario(
        "settings",
        "the settings of a cluster change five times, its endpoints do not",
        |lab| Box::pin(moves::settings(lab)),
    ),
    scenario(
        "thirty_moves",
        "thirty moves to new clusters within 3 s",
        |lab| Box::pin(moves::thirty_moves(lab)),
    ),
    scenario(
        "flips",
        "ten moves between two clusters, 100 ms apart",
        |lab| Box::pin(moves::flips(lab)),
    ),
    scenario(
        "endpoints_late",
        "a move to a cluster with endpoints that arrive 500 ms later",
        |lab| Box::pin(warming::endpoints_late(lab)),
    ),
    scenario(
        "endpoints_empty",
        "a move to a cluster that has no endpoints for 500 ms",
        |lab| Box::pin(warming::endpoints_empty(lab)),
    ),
    scenario(
        "health_checked",
        "a move to a cluster whose first health check takes 400 ms",
        |lab| Box::pin(warming::health_checked(lab)),
    ),
    scenario(
        "strict_dns",
        "a move to a cluster whose host takes 400 ms to resolve",
        |lab| Box::pin(warming::strict_dns(lab)),
    ),
    scenario(
        "upstream_tls",
        "a move to a cluster with TLS and a secret that arrives 400 ms later",
        |lab| Box::pin(warming::upstream_tls(lab)),
    ),
    scenario(
        "unrelated_cold",
        "a move while another new cluster never warms",
        |lab| Box::pin(warming::unrelated_cold(lab)),
    ),
    Scenario {
        paths: tenants::PATHS,
        ..scenario(
            "busy_gateway",
            "ten hosts move to clusters that take 3 to 8 s, beside edits of the other hosts and their endpoints",
            |lab| Box::pin(tenants::busy_gateway(lab)),
        )
    },
    scenario(
        "listener_added",
        "a new listener with its own route configuration and cluster",
        |lab| Box::pin(listeners::added(lab)),
    ),
    scenario(
        "listener_added_early",
        "a new listener whose cluster gets its endpoints 500 ms later",
        |lab| Box::pin(listeners::added_early(lab)),
    ),
    scenario(
        "listener_moved",
        "a listener moves to another route configuration, whose cluster gets its endpoints 500 ms later",
        |lab| Box::pin(listeners::moved(lab)),
    ),
    scenario(
        "scope_moved",
        "the same with a scope that moves instead of its listener",
        |lab| Box::pin(listeners::scope_moved(lab)),
    ),
    scenario(
        "listener_removed",
        "a listener is removed with its route configuration and cluster",
        |lab| Box::pin(listeners::removed(lab)),
    ),
    scenario(
        "cluster_rejected",
        "a move to a cluster that is rejected, and mended 500 ms later",
        |lab| Box::pin(rejections::cluster(lab)),
    ),
    scenario(
        "routes_rejected",
        "a move by a route configuration that is NACKed, and corrected 500 ms later",
        |lab| Box::pin(rejections::routes(lab)),
    ),
    scenario(
        "repair_moves",
        "the repair of a NACKed route configuration moves to a cluster whose endpoints arrive 500 ms later",
        |lab| Box::pin(rejections::repair_moves(lab)),
    ),
    scenario(
        "filter_added",
        "a path opens behind a new authorization filter, whose cluster gets its endpoints 500 ms later",
        |lab| Box::pin(mixtures::filter_added(lab)),
    ),
    scenario(
        "name_reused",
        "a move to a cluster that warms for 500 ms, while the name of the old one gets another backend",
        |lab| Box::pin(mixtures::name_reused(lab)),
    ),
    scenario(
        "client_away",
        "a move while the client is not connected",
        |lab| Box::pin(connections::client_away(lab)),
    ),
    scenario(
        "restart",
        "the control plane dies in the middle of a move and starts anew",
        |lab| Box::pin(connections::restart(lab)),
    ),
];
