//! A filter chain that collides with another one fails only the newcomer, however its match is spelled.

use std::net::SocketAddr;

use portolan::consistency::Checks;
use portolan::consistency::schema::Validator;
use portolan::prelude::*;
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::core::v3::CidrRange;
use portolan::types::envoy::config::listener::v3::{FilterChain, FilterChainMatch, Listener};
use portolan::types::prost::Message;

const MATCHES: Table<FilterChainMatch> = Table::new("matches");
/// The tenants whose chain fails the checks, although its match is valid.
const INVALID: Table<()> = Table::new("invalid");
const TENANT: Part<FilterChain> = Part::new("tenant", tenant);

fn tenant(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<FilterChain, BoxError> {
    model.name_filter_chain(key);
    let criteria = model.get(MATCHES, key).ok_or("there is no such tenant")?;
    let host = build::virtual_host(key, ["*"], [build::direct_response("/", 200, "")]);
    out.add(&build::route_configuration(key, [host]))?;
    let mut chain = FilterChain {
        name: key.to_owned(),
        filter_chain_match: Some(criteria.clone()),
        ..build::http_filter_chain(&build::http_connection_manager(key))
    };
    if model.get(INVALID, key).is_some() {
        chain.filters[0].name.clear();
    }
    Ok(chain)
}

/// The listener has the chains in the order of their keys.
struct Plane(ControlPlane<Tables, String>);

impl Plane {
    fn new() -> Self {
        let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
            let keys = model.keys(MATCHES, "");
            let chains = keys.filter_map(|key| model.include_last_good(TENANT, key).ok());
            let address = SocketAddr::from(([127, 0, 0, 1], 8443));
            out.add(&build::listener("ingress", address, chains))?;
            Ok(())
        });
        let builder = ControlPlane::builder(NodeCluster::default(), translator);
        let checks = Checks::strict().with_schema(Validator::new());
        Self(builder.with_checks(checks).start())
    }

    async fn add(&self, key: &str, criteria: &FilterChainMatch) {
        self.edit(|model| model.insert(MATCHES, key, criteria.clone()))
            .await;
    }

    async fn edit(&self, edit: impl FnOnce(&mut Tables)) {
        self.0.edit(edit).await.unwrap();
        self.0.publisher().serve_group(&"edge".to_owned());
        self.0.publisher().flush().await.unwrap();
    }

    fn listener(&self) -> Listener {
        let snapshot = self.0.snapshots().get(&"edge".to_owned()).unwrap();
        let listener = snapshot.lookup(&well_known::LISTENER, "ingress").present();
        Listener::decode(listener.unwrap().body()).unwrap()
    }

    /// The published chains, without placeholders.
    fn chains(&self) -> Vec<String> {
        let mut chains = self.listener().filter_chains;
        chains.retain(|chain| !chain.filters.is_empty());
        chains.into_iter().map(|chain| chain.name).collect()
    }
}

fn names(names: &[&str]) -> FilterChainMatch {
    FilterChainMatch {
        server_names: names.iter().map(ToString::to_string).collect(),
        ..FilterChainMatch::default()
    }
}

fn protocols(protocols: &[&str]) -> FilterChainMatch {
    FilterChainMatch {
        application_protocols: protocols.iter().map(ToString::to_string).collect(),
        ..FilterChainMatch::default()
    }
}

fn ports(source_ports: impl IntoIterator<Item = u32>) -> FilterChainMatch {
    FilterChainMatch {
        source_ports: source_ports.into_iter().collect(),
        ..FilterChainMatch::default()
    }
}

/// A match with these ranges for each of the three fields that take ranges.
fn ranges(ranges: &[(&str, u32)]) -> [FilterChainMatch; 3] {
    let ranges = Vec::from_iter(ranges.iter().map(|&(address, len)| CidrRange {
        address_prefix: address.to_owned(),
        prefix_len: Some(len),
    }));
    let mut matches = <[FilterChainMatch; 3]>::default();
    matches[0].prefix_ranges.clone_from(&ranges);
    matches[1].source_prefix_ranges.clone_from(&ranges);
    matches[2].direct_source_prefix_ranges = ranges;
    matches
}

fn destinations(addresses: &[&str]) -> FilterChainMatch {
    let hosts = Vec::from_iter(addresses.iter().map(|address| (*address, 32)));
    let [matched, ..] = ranges(&hosts);
    matched
}

/// The match of an owner, and that of a newcomer.
fn collisions() -> Vec<(FilterChainMatch, FilterChainMatch)> {
    let mut pairs = vec![
        (names(&[]), names(&[""])),
        (names(&["*.shop.test"]), names(&[".SHOP.test", "own.test"])),
        (protocols(&[]), protocols(&["", "h2"])),
        (protocols(&["h2"]), protocols(&["http/1.1", "h2"])),
        (ports([1, 300]), ports([300, 2])),
    ];
    let owned = [("10.1.0.0", 16), ("2001:db8::1", 128)];
    for spelling in [
        &[("10.1.2.3", 16)][..],
        &[("10.2.0.0", 16), ("2001:DB8:0::1", 128)],
    ] {
        pairs.extend(ranges(&owned).into_iter().zip(ranges(spelling)));
    }
    pairs
}

#[tokio::test(start_paused = true)]
async fn a_colliding_chain_fails_only_the_newcomer() {
    for (owned, colliding) in collisions() {
        // The finding is at the later chain, which is the owner in the first case.
        for newcomer in ["early", "recent"] {
            let plane = Plane::new();
            plane.add("owner", &owned).await;
            plane.add(newcomer, &colliding).await;
            let status = plane.0.part_status(TENANT, newcomer);
            assert_eq!(status.state(), PartState::Failed, "{colliding:?}: {status}");
            assert!(!status.to_string().contains("owner"), "{status}");

            plane.add("third", &names(&["third.test"])).await;
            assert_eq!(plane.chains(), ["owner", "third"], "{colliding:?}");
            assert!(plane.0.part_status(TENANT, "owner").error.is_none());
        }
    }
}

/// Such a chain makes one claim for its whole list, so only the finding shows the collision.
#[tokio::test(start_paused = true)]
async fn the_status_of_a_chain_with_too_many_combinations_does_not_name_the_owner() {
    let plane = Plane::new();
    plane.add("owner", &ports(1..=300)).await;
    plane.add("recent", &ports(300..=600)).await;
    let status = plane.0.part_status(TENANT, "recent");
    assert_eq!(status.state(), PartState::Failed, "{status}");
    assert!(!status.to_string().contains("owner"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_held_chain_that_extends_its_ranges_keeps_all_its_clients() {
    let own = ("10.0.0.0", 8);
    let foreign = ("192.0.2.0", 24);
    let edits = ranges(&[own, ("10.0.0.3", 32), foreign]);
    for (at, edit) in edits.iter().enumerate() {
        let plane = Plane::new();
        plane.add("owner", &ranges(&[foreign])[at]).await;
        plane.add("held", &ranges(&[own])[at]).await;
        let before = plane.listener();
        plane.add("held", edit).await;
        assert_eq!(
            plane.0.part_status(TENANT, "held").state(),
            PartState::Failed
        );
        assert_eq!(plane.listener(), before, "{edit:?}");

        // Its placeholder would take these clients too.
        plane.add("new", &ranges(&[("10.0.0.2", 31)])[at]).await;
        assert_eq!(plane.listener(), before, "{edit:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_placeholder_of_a_newcomer_closes_only_its_free_ports() {
    let plane = Plane::new();
    plane.add("owner", &ports([1, 2])).await;
    plane.add("others", &ports([])).await;
    plane.add("recent", &ports([2, 3])).await;
    let mut chains = plane.listener().filter_chains;
    chains.retain(|chain| chain.filters.is_empty());
    let closed = Vec::from_iter(chains.into_iter().map(|chain| chain.filter_chain_match));
    assert_eq!(closed, [Some(ports([3]))]);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_keeps_its_clients_while_an_invalid_chain_takes_over_its_former_range() {
    let wide = ("10.0.0.2", 31);
    let own = ("10.0.0.1", 32);
    for at in 0..3 {
        let plane = Plane::new();
        plane.add("valid", &ranges(&[wide])[at]).await;
        plane.add("held", &ranges(&[own])[at]).await;
        let before = plane.listener();
        let exchange = |model: &mut Tables| {
            model.insert(MATCHES, "valid", ranges(&[("10.0.0.3", 32)])[at].clone());
            model.insert(MATCHES, "held", ranges(&[own, wide])[at].clone());
            model.insert(INVALID, "held", ());
        };
        plane.edit(exchange).await;
        let held = plane.0.part_status(TENANT, "held");
        assert_eq!(held.state(), PartState::Failed, "{held}");
        assert_eq!(plane.listener(), before, "{at}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_chain_with_the_destination_of_a_deleted_one_holds_no_other_new_chain() {
    let plane = Plane::new();
    plane.add("others", &destinations(&[])).await;
    plane.add("deleted", &destinations(&["10.0.0.1"])).await;
    let replace = |model: &mut Tables| {
        model.remove(MATCHES, "deleted");
        model.insert(MATCHES, "held", destinations(&["10.0.0.1", "10.0.0.3"]));
        model.insert(INVALID, "held", ());
        model.insert(MATCHES, "valid", destinations(&["10.0.0.2"]));
    };
    plane.edit(replace).await;
    assert_eq!(plane.chains(), ["others", "valid"]);
}
