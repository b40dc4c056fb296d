//! Each tenant has a filter chain of its own, with the operator's rule in it.

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::listener::v3::FilterChain;
use portolan::types::envoy::config::route::v3::VirtualHost;

use super::gateway::{
    Clients, Gateway, Mistake, SHARED, SITE, SITES, address, chain, edit_shared, edit_site,
    set_mistake, status,
};

const GROUP: &str = "edge";

/// The sites whose chain needs a certificate that does not exist.
const AWAITS_CERTIFICATE: Table<()> = Table::new("awaits a certificate");

/// Adds the route configuration of a site, and names its chain too.
const OWN_ROUTES: Part = Part::new("own routes", |domain, model, out| {
    model.name_filter_chain(domain);
    model.name_virtual_host(domain);
    out.add(&build::route_configuration(
        domain,
        [model.include_value(SITE, domain)?],
    ))?;
    Ok(())
});

const CHAIN: Part<FilterChain> = Part::new("chain", |domain, model, _| {
    model.name_filter_chain(domain);
    Ok(chain_of(domain, "routes", model))
});

fn chain_of(domain: &str, routes: &str, model: &Reader) -> FilterChain {
    let blocked = &model.get(SHARED, "").unwrap().chains["*"];
    let chain = chain(domain, routes, blocked, 0).with_name(domain);
    if model.contains(AWAITS_CERTIFICATE, domain) {
        return chain.with_tls(&build::downstream_tls("not-issued"));
    }
    chain
}

async fn start(translator: Tracked<String>) -> Gateway {
    let gateway = Gateway::of(translator, &[GROUP]);
    let first = |model: &mut Tables| {
        set_blocked(model, []);
        set_mistake(model, "a.test", None);
        set_mistake(model, "b.test", None);
    };
    gateway.edit(first).await.unwrap();
    gateway
}

fn set_blocked(model: &mut Tables, clients: impl Into<Clients>) {
    edit_shared(model, |shared| {
        _ = shared.chains.insert("*", clients.into())
    });
}

/// The named chains lead to one route configuration, which a plain listener uses too.
fn with_shared_routes() -> Tracked<String> {
    Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let (mut hosts, mut chains) = (Vec::<VirtualHost>::new(), Vec::new());
        for domain in model.keys(SITES, "") {
            hosts.extend(model.include_last_good(SITE, domain).ok());
            chains.push(model.include_value(CHAIN, domain)?);
        }
        out.add(&build::route_configuration("routes", hosts))?
            .add(&build::listener("ingress", address(), chains))?
            .add(&build::http_listener(
                "plain",
                "127.0.0.1:8081".parse()?,
                "routes",
            ))?;
        Ok(())
    })
}

#[tokio::test]
async fn a_host_with_its_own_route_configuration_is_closed_and_holds_no_chain() {
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let mut chains = Vec::new();
        for domain in model.keys(SITES, "") {
            model.include(OWN_ROUTES, domain);
            chains.push(chain_of(domain, domain, model));
        }
        out.add(&build::listener("ingress", address(), chains))?;
        Ok(())
    });
    for mistake in [Mistake::Fails, Mistake::Denied] {
        let gateway = start(translator.clone()).await;
        gateway
            .edit(|model| set_mistake(model, "a.test", Some(mistake)))
            .await
            .unwrap();
        assert_eq!(gateway.get(GROUP, "a.test", "ann"), 200);
        gateway
            .edit(|model| set_blocked(model, ["eve"]))
            .await
            .unwrap();
        assert_eq!(gateway.get(GROUP, "b.test", "eve"), 403, "{mistake:?}");
        assert_eq!(gateway.get(GROUP, "a.test", "eve"), 403, "{mistake:?}");
        assert_eq!(gateway.get(GROUP, "a.test", "ann"), 404, "{mistake:?}");
        gateway
            .edit(|model| set_mistake(model, "a.test", None))
            .await
            .unwrap();
        assert_eq!(gateway.get(GROUP, "a.test", "ann"), 200);
    }
}

#[tokio::test]
async fn a_denied_chain_holds_no_other_host_and_is_closed_when_it_misses_a_shared_rule() {
    let gateway = start(with_shared_routes()).await;
    gateway
        .edit(|model| model.insert(AWAITS_CERTIFICATE, "a.test", ()))
        .await
        .unwrap();
    let block =
        |model: &mut Tables| edit_site(model, "b.test", |site| site.blocked = ["bob"].into());
    gateway.edit(block).await.unwrap();
    assert_eq!(gateway.get(GROUP, "b.test", "bob"), 403);
    assert_eq!(gateway.get(GROUP, "a.test", "eve"), 200);

    gateway
        .edit(|model| set_blocked(model, ["eve"]))
        .await
        .unwrap();
    assert_eq!(gateway.get(GROUP, "a.test", "eve"), 0);
    assert_eq!(gateway.get(GROUP, "b.test", "eve"), 403);
    assert_eq!(gateway.get(GROUP, "b.test", "ann"), 200);
    let status = gateway.0.part_status(CHAIN, "a.test").to_string();
    assert!(status.contains("is closed"), "{status}");

    gateway
        .edit(|model| model.remove(AWAITS_CERTIFICATE, "a.test"))
        .await
        .unwrap();
    assert_eq!(gateway.get(GROUP, "a.test", "ann"), 200);
}

#[tokio::test]
async fn only_the_chain_without_its_certificate_is_left_out_so_the_challenge_is_served() {
    const CHALLENGE: &str = ".well-known/acme-challenge/";
    const BOTH: Part<(VirtualHost, Option<FilterChain>)> = Part::new("both", |domain, model, _| {
        model.name_virtual_host(domain);
        model.name_filter_chain(domain);
        let mut host = model.include_value(SITE, domain)?;
        if !model.contains(AWAITS_CERTIFICATE, domain) {
            return Ok((host, None));
        }
        host.routes.insert(
            0,
            build::direct_response(format!("/{CHALLENGE}"), 201, "token"),
        );
        Ok((host, Some(chain_of(domain, "routes", model))))
    });
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let (mut hosts, mut chains) = (Vec::new(), vec![chain("*", "routes", &Clients::new(), 0)]);
        for domain in model.keys(SITES, "") {
            let (host, own_chain) = model.include_last_good(BOTH, domain)?;
            hosts.push(host);
            chains.extend(own_chain);
        }
        out.add(&build::route_configuration("routes", hosts))?
            .add(&build::listener("ingress", address(), chains))?;
        Ok(())
    });
    let gateway = start(translator).await;
    let add = |model: &mut Tables| {
        // Pieces wait together only if a single part names them.
        edit_shared(model, |shared| shared.has_unnamed_hosts = true);
        set_mistake(model, "new.test", None);
        edit_site(model, "b.test", |site| site.blocked = ["bob"].into());
        for domain in ["a.test", "b.test", "new.test"] {
            model.insert(AWAITS_CERTIFICATE, domain, ());
        }
    };
    gateway.edit(add).await.unwrap();
    let snapshot = gateway.snapshot(GROUP);
    // The host `b.test` has another change, which may rely on its chain.
    for (domain, expected) in [("a.test", 201), ("new.test", 201), ("b.test", 200)] {
        assert_eq!(
            status(&snapshot, "", domain, CHALLENGE),
            Some(expected),
            "{domain}"
        );
        assert_eq!(gateway.get(GROUP, domain, "ann"), 0, "{domain}");
        let error = gateway.0.part_status(BOTH, domain).error.unwrap();
        assert!(error.message().contains("not-issued"), "{error}");
    }
}

#[tokio::test]
async fn a_stale_host_in_a_named_chain_that_cannot_be_closed_holds_a_new_rule() {
    use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;

    const WITH_ROUTES: Part<FilterChain> = Part::new("with routes", |domain, model, _| {
        model.name_filter_chain(domain);
        let routes = build::route_configuration(domain, [model.include_last_good(SITE, domain)?]);
        let mut manager = build::http_connection_manager(domain);
        manager.route_specifier = Some(RouteSpecifier::RouteConfig(routes));
        manager.xff_num_trusted_hops = model.get(SHARED, "").unwrap().chains.len() as u32;
        Ok(build::http_filter_chain(&manager).with_name(domain))
    });
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let chain = model.include_value(WITH_ROUTES, "a.test")?;
        let mut listener = build::listener("ingress", address(), [chain]);
        listener.filter_chain_matcher = Some(Default::default());
        out.add(&listener)?;
        Ok(())
    });
    let gateway = Gateway::of(translator, &[GROUP]);
    for mistake in [None, Some(Mistake::Fails)] {
        let edit = |model: &mut Tables| {
            edit_shared(model, |shared| shared.has_unnamed_hosts = true);
            set_mistake(model, "a.test", mistake);
        };
        gateway.edit(edit).await.unwrap();
    }

    let before = gateway.snapshot(GROUP);
    let one_hop = |model: &mut Tables| set_blocked(model, []);
    gateway.edit(one_hop).await.unwrap_err();
    assert!(gateway.snapshot(GROUP).same_content(&before));
}
