//! The search with an Envoy that rejects each bootstrap with the word `bad`, and each UDP listener without a named filter chain.

use portolan_resources::build::all_setters::*;
use portolan_resources::{AddTyped as _, build};
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::route::v3::Vhds;
use prost::Message as _;

use super::*;

/// The texts in one tenant's resources.
#[derive(Clone, Copy)]
struct Site {
    chain: &'static str,
    secret: &'static str,
    host: &'static str,
}

const GOOD: Site = Site {
    chain: "a",
    secret: "a",
    host: "a",
};

/// One listener with a chain and a secret for each site. All chains share a route configuration.
fn gateway(sites: &[Site], has_vhds: bool) -> Snapshot {
    let mut out = Snapshot::builder();
    let mut chains = Vec::new();
    let mut routes = build::route_configuration("routes", []);
    for (at, site) in sites.iter().enumerate() {
        let name = format!("site-{at}");
        let mut manager = build::http_connection_manager("routes");
        manager.server_name = site.chain.to_owned();
        let chain = build::http_filter_chain(&manager).with_name(&name);
        chains.push(chain.with_tls(&build::downstream_tls(&name)));
        out.add(&build::watched_tls_certificate(
            &name,
            format!("/{}", site.secret),
        ))
        .unwrap();
        let route = build::direct_response("/", 200, site.host);
        let host = build::virtual_host(&name, [&name], [route]);
        if has_vhds {
            routes.vhds = Some(Vhds::default());
            out.insert(build::vhds_host("routes", host)).unwrap();
        } else {
            routes.virtual_hosts.push(host);
        }
    }
    out.add(&build::listener(
        "https",
        ([127, 0, 0, 1], 443).into(),
        chains,
    ))
    .unwrap();
    out.add(&routes).unwrap();
    out.build()
}

/// The culprit as `resource path`, or `unchanged`.
fn blamed(previous: &Snapshot, snapshot: &Snapshot) -> String {
    let proxies = Proxies::default();
    let fold = Fold::new(snapshot, &proxies);
    let run = |parts: &[FoldedResource]| {
        let bootstrap = fold.bootstrap(parts)?;
        let resources = bootstrap.static_resources.iter();
        for listener in resources.flat_map(|resources| &resources.listeners) {
            if listener.udp_listener_config.is_some() && listener.filter_chains.is_empty() {
                return Ok(Run::Rejected("no QUIC socket".to_owned()));
            }
        }
        let bootstrap = bootstrap.encode_to_vec();
        if bootstrap.windows(3).any(|word| word == b"bad") {
            return Ok(Run::Rejected("it is bad".to_owned()));
        }
        Ok(Run::Accepted)
    };
    let search = Search {
        snapshot,
        previous,
        proxies: &proxies,
        run: &run,
    };
    let (rejection, culprit) = search.blame(&fold.parts().unwrap(), "it is bad".to_owned());
    let culprit = culprit.unwrap();
    assert_eq!(rejection.name(), Some(&culprit.resource.1));
    match culprit.member {
        _ if !culprit.is_changed => "unchanged".to_owned(),
        Some(path) => format!("{} {path}", culprit.resource.1),
        None => culprit.resource.1.to_string(),
    }
}

#[test]
fn the_culprit_is_one_chain_host_or_secret_of_a_gateway() {
    #[rustfmt::skip]
    let table = [
        (Site { chain: "bad", ..GOOD }, false, "https filter_chains[7]"),
        (Site { secret: "bad", ..GOOD }, false, "site-7"),
        (Site { host: "bad", ..GOOD }, false, "routes virtual_hosts[7]"),
        (Site { host: "bad", ..GOOD }, true, "routes/site-7"),
    ];
    for (site, has_vhds, expected) in table {
        let mut sites = [GOOD; 10];
        let previous = gateway(&sites, has_vhds);
        sites[7] = site;
        let snapshot = gateway(&sites, has_vhds);
        assert_eq!(blamed(&previous, &snapshot), expected);
        assert_eq!(blamed(&Snapshot::empty(), &snapshot), expected);
        assert_eq!(blamed(&snapshot, &snapshot), "unchanged");
    }
}

#[test]
fn the_first_of_two_invalid_chains_is_blamed_and_not_their_valid_neighbour() {
    let bad = Site {
        chain: "bad",
        ..GOOD
    };
    let previous = gateway(&[GOOD], false);
    let snapshot = gateway(&[GOOD, GOOD, bad, bad], false);
    assert_eq!(blamed(&previous, &snapshot), "https filter_chains[2]");
}

#[test]
fn a_listener_is_blamed_as_a_whole_for_its_own_fields() {
    let previous = gateway(&[GOOD; 3], false);
    let listener = previous.lookup(&LISTENER, "https").present().unwrap();
    let mut listener = Listener::decode(listener.body()).unwrap();
    "bad".clone_into(&mut listener.stat_prefix);
    let mut snapshot = previous.edit();
    snapshot.remove(&LISTENER, "https");
    snapshot.add(&listener).unwrap();
    assert_eq!(blamed(&previous, &snapshot.build()), "https");
}

#[test]
fn a_quic_listener_is_not_blamed_for_its_only_host() {
    let with_quic = |site| {
        let snapshot = gateway(&[site], false);
        let listener = snapshot.lookup(&LISTENER, "https").present().unwrap();
        let mut listener = Listener::decode(listener.body()).unwrap();
        listener.udp_listener_config.get_or_insert_default();
        let mut snapshot = snapshot.edit();
        snapshot.remove(&LISTENER, "https");
        snapshot.add(&listener).unwrap();
        snapshot.build()
    };
    let bad = Site {
        host: "bad",
        ..GOOD
    };
    let culprit = blamed(&with_quic(GOOD), &with_quic(bad));
    assert_eq!(culprit, "routes virtual_hosts[0]");
}
