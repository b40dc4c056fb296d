//! Routes that no request reaches, because earlier routes take all their requests.

use std::collections::HashSet;
use std::sync::Mutex;

use portolan_core::Resource;
use portolan_core::internal::lock;
use portolan_core::internal::protobuf::repeated;
use portolan_core::well_known::{LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_resources::reflect::with_typed_structs_converted;
use portolan_types::Any;
use portolan_types::envoy::config::route::v3::VirtualHost;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use prost::Message;
use prost::bytes::Bytes;

use crate::budget::{Budget, CompiledBytes};
use crate::model::table::HostRoutes;
use crate::model::{FieldPlace, digest};
use crate::search::{Purpose, RequestSample, Solution, Solver};

/// For one resource. The check runs for each publication that changes the resource.
const STEPS: u64 = 200_000_000;
const MAX_NAMED: usize = 3;
const MAX_REMEMBERED: usize = 100_000;
/// `VirtualHost.routes`.
const ROUTES: u32 = 3;

/// Searches successive resources. It remembers the virtual hosts without a shadowed route, so an edit of one virtual host in
/// a large route configuration costs little, and groups with the same host search it once.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ShadowSearch {
    clean: Mutex<HashSet<u64>>,
}

/// A `RouteConfiguration` whose virtual hosts stay encoded.
#[derive(Clone, PartialEq, Message)]
struct EncodedHosts {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    virtual_hosts: Vec<Bytes>,
    #[prost(bool, tag = "15")]
    ignores_parameters: bool,
}

/// The way from a `Listener` to its inline routes. A decoded route takes about a hundred times the memory of its bytes.
#[derive(Clone, PartialEq, Message)]
struct EncodedListener {
    #[prost(message, repeated, tag = "3")]
    filter_chains: Vec<EncodedChain>,
    #[prost(message, optional, tag = "25")]
    default_filter_chain: Option<EncodedChain>,
}

#[derive(Clone, PartialEq, Message)]
struct EncodedChain {
    #[prost(message, repeated, tag = "3")]
    filters: Vec<EncodedFilter>,
}

#[derive(Clone, PartialEq, Message)]
struct EncodedFilter {
    #[prost(message, optional, tag = "4")]
    typed_config: Option<Any>,
}

#[derive(Clone, PartialEq, Message)]
struct EncodedManager {
    #[prost(message, optional, tag = "4")]
    route_config: Option<EncodedHosts>,
}

impl ShadowSearch {
    /// The path of each shadowed route in a resource, with a sentence about it. A last entry without a path means that the
    /// search has reached its limit.
    pub fn search(&self, resource: &Resource) -> Vec<(String, String)> {
        let url = resource.type_url();
        if ![ROUTE, VIRTUAL_HOST, LISTENER].contains(url) {
            return Vec::new();
        }
        let budget = Budget::new(STEPS, &CompiledBytes::default());
        let place = FieldPlace::of(resource);
        let mut found = Vec::new();
        if *url == ROUTE {
            let table = EncodedHosts::decode(resource.body()).unwrap_or_default();
            self.check_table(table, &place, &budget, &mut found);
        } else if *url == VIRTUAL_HOST {
            // Its route configuration may ignore `;` parameters. A proof for that case also holds for the other one.
            self.check_encoded(resource.body(), true, || place, &budget, &mut found);
        } else {
            let converted = with_typed_structs_converted(resource);
            let body = converted.as_ref().unwrap_or(resource).body();
            let listener = EncodedListener::decode(body).unwrap_or_default();
            for (at, chain) in listener.filter_chains.iter().enumerate() {
                let place = place.field(format_args!("filter_chains[{at}]"));
                self.check_chain(chain, &place, &budget, &mut found);
            }
            if let Some(chain) = &listener.default_filter_chain {
                let place = place.field("default_filter_chain");
                self.check_chain(chain, &place, &budget, &mut found);
            }
        }
        if budget.is_exceeded() {
            let says = "the search for shadowed routes has reached its limit, and has not checked all routes";
            found.push((String::new(), says.to_owned()));
        }
        found
    }

    fn check_chain(
        &self,
        chain: &EncodedChain,
        place: &FieldPlace,
        budget: &Budget,
        found: &mut Vec<(String, String)>,
    ) {
        for (at, filter) in chain.filters.iter().enumerate() {
            if let Some(config) = &filter.typed_config
                && config.is::<HttpConnectionManager>()
                && let Ok(manager) = EncodedManager::decode(config.value.clone())
                && let Some(table) = manager.route_config
            {
                let field = format!("filters[{at}].http_connection_manager.route_config");
                self.check_table(table, &place.field(field), budget, found);
            }
        }
    }

    fn check_table(
        &self,
        table: EncodedHosts,
        place: &FieldPlace,
        budget: &Budget,
        found: &mut Vec<(String, String)>,
    ) {
        for (at, host) in table.virtual_hosts.into_iter().enumerate() {
            let place = || place.field(format_args!("virtual_hosts[{at}]"));
            self.check_encoded(host, table.ignores_parameters, place, budget, found);
        }
    }

    fn check_encoded(
        &self,
        host: Bytes,
        ignores_parameters: bool,
        place: impl FnOnce() -> FieldPlace,
        budget: &Budget,
        found: &mut Vec<(String, String)>,
    ) {
        let has_several_routes = repeated(&host, ROUTES).nth(1).is_some();
        if !has_several_routes {
            return;
        }
        let key = digest(&(&host, ignores_parameters));
        if lock(&self.clean).contains(&key) {
            return;
        }
        let before = found.len();
        let config = VirtualHost::decode(host).unwrap_or_default();
        check_host(
            &HostRoutes::new(config, place(), ignores_parameters),
            budget,
            found,
        );
        if found.len() == before && !budget.is_exceeded() {
            let mut clean = lock(&self.clean);
            if clean.len() >= MAX_REMEMBERED {
                clean.clear();
            }
            clean.insert(key);
        }
    }
}

fn check_host(host: &HostRoutes, budget: &Budget, found: &mut Vec<(String, String)>) {
    if host.routes.len() < 2 {
        return;
    }
    let index = host.index();
    let defaults = RequestSample::new("x", "http");
    let solver = Solver {
        purpose: Purpose::Proof,
        defaults: &defaults,
        avoids_doubt: false,
        has_one_target: false,
        repeats_headers: true,
        budget,
    };
    for (at, rule) in index
        .rules
        .iter()
        .enumerate()
        .filter(|(_, rule)| rule.never.is_none())
    {
        if budget.is_spent() || !index.overlaps_earlier(at) {
            continue;
        }
        let wanted: Vec<_> = rule.clauses.iter().collect();
        let Solution::Impossible(mut takers) = solver.solve(&wanted, &[(index, at)]) else {
            continue;
        };
        takers.sort_unstable();
        let names: Vec<_> = takers
            .iter()
            .take(MAX_NAMED)
            .map(|at| format!("{:?}", host.title(*at)))
            .collect();
        let takers = match takers.len() {
            0 => continue,
            1 => format!("route {} takes", names[0]),
            2..=MAX_NAMED => format!("routes {} take", names.join(", ")),
            count => format!(
                "routes {} and {} more take",
                names.join(", "),
                count - MAX_NAMED
            ),
        };
        let says = format!(
            "the earlier {takers} all requests of route {:?}",
            host.title(at)
        );
        found.push((host.place_of(at).path, says));
    }
}
