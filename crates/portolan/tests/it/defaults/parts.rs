//! The default checks hold single parts of a tracked translator.

use portolan::consistency::schema::RegexLimit;
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan::translator::MassDeletionGuard;
use portolan::types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan::types::prost::Message;

use super::*;
use crate::rounds::Rounds;

/// The domain and the cluster of each site.
const SITES: Table<(String, String)> = Table::new("sites");
const SITE: Part<VirtualHost> = Part::new("site", |name, model, _| {
    model.name_virtual_host(name);
    let (domain, cluster) = model.get(SITES, name).ok_or("there is no such site")?;
    Ok(build::virtual_host(
        name,
        [domain],
        [build::prefix_route("/", cluster)],
    ))
});

type Gateway = ControlPlane<Tables, String>;

fn tracked() -> ControlPlaneBuilder<Tables, NodeCluster> {
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let names = model.keys(SITES, "");
        let hosts = names.filter_map(|name| model.include_last_good(SITE, name).ok());
        out.add(&build::route_configuration("routes", hosts))?
            .add(&build::http_listener("http", ADDRESS, "routes"))?
            .add(&build::static_cluster("web", [ADDRESS]))?
            .add(&build::static_cluster("api", [ADDRESS]))?;
        Ok(())
    });
    ControlPlane::builder(NodeCluster::default(), translator)
}

/// Sets the domain and the cluster of some sites.
async fn set(plane: &Gateway, sites: &[(&str, &str, &str)]) {
    plane.publisher().serve_group(&edge());
    let edit = |model: &mut Tables| {
        for (name, domain, cluster) in sites {
            model.insert(SITES, *name, ((*domain).to_owned(), (*cluster).to_owned()));
        }
    };
    plane.edit(edit).await.unwrap();
}

fn served(plane: &Gateway, name: &str) -> VirtualHost {
    let snapshot = plane.snapshots().get(&edge()).unwrap();
    let routes = snapshot
        .set(&well_known::ROUTE)
        .unwrap()
        .get("routes")
        .unwrap();
    let hosts = RouteConfiguration::decode(routes.body())
        .unwrap()
        .virtual_hosts;
    hosts.into_iter().find(|host| host.name == name).unwrap()
}

fn site(name: &str, domain: &str, cluster: &str) -> VirtualHost {
    build::virtual_host(name, [domain], [build::prefix_route("/", cluster)])
}

fn has_failed(plane: &Gateway, name: &str) -> bool {
    plane.part_status(SITE, name).state() == PartState::Failed
}

#[tokio::test(start_paused = true)]
async fn only_the_host_that_leaves_a_working_cluster_is_held() {
    let plane = tracked().start();
    set(
        &plane,
        &[("a", "a", "local"), ("b", "b", "web"), ("c", "c", "web")],
    )
    .await;
    let edits = [
        ("a", "a2", "local"),
        ("b", "b", "local"),
        ("c", "c", "api"),
        ("d", "d", "local"),
    ];
    set(&plane, &edits).await;

    for (name, domain, cluster) in edits {
        let cluster = if name == "b" { "web" } else { cluster };
        assert_eq!(served(&plane, name), site(name, domain, cluster));
        assert_eq!(has_failed(&plane, name), name == "b", "{name}");
    }
    let error = plane.part_status(SITE, "b").error.unwrap().to_string();
    assert!(error.contains("with_external"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn one_round_of_the_checks_finds_all_invalid_hosts() {
    let names = Vec::from_iter((0..250).map(|at| format!("s{at}")));
    let bad_domains = Vec::from_iter(names.iter().map(|name| format!("{name}\n")));
    let typos = names.iter().map(|name| (&**name, &**name, &**name));
    let invalid = names.iter().zip(&bad_domains);
    let invalid = invalid.map(|(name, domain)| (&**name, &**domain, "web"));
    let duplicates = names.iter().map(|name| (&**name, "owned", "web"));
    let strict = || tracked().with_all_checks(RegexLimit::RAISED);
    let cases = [
        (tracked(), Vec::from_iter(typos.clone())),
        (strict(), Vec::from_iter(typos)),
        (tracked(), Vec::from_iter(invalid)),
        (tracked(), Vec::from_iter(duplicates)),
    ];
    for (at, (builder, mistakes)) in cases.into_iter().enumerate() {
        let rounds = Rounds::default();
        let guard = rounds.counting(Some(MassDeletionGuard::default()));
        let plane = builder
            .with_publish_loop(|stages| stages.with_mass_deletion_guard(guard))
            .start();
        let mut valid = Vec::from_iter(names.iter().map(|name| (&**name, &**name, "web")));
        valid.push(("owner", "owned", "web"));
        set(&plane, &valid).await;

        rounds.take();
        set(
            &plane,
            &[&mistakes[..], &[("owner", "owned", "api")]].concat(),
        )
        .await;
        assert_eq!(served(&plane, "owner"), site("owner", "owned", "api"));
        assert!(
            names.iter().all(|name| has_failed(&plane, name)),
            "case {at}"
        );
        assert_eq!(rounds.take(), 2, "case {at}");
    }
}

/// The name of the listener's RBAC filter.
const FILTER_NAME: Table<String> = Table::new("filter");
const INGRESS: Part = Part::new("ingress", |_, model, out| {
    let name = model.get(FILTER_NAME, "").ok_or("there is no filter")?;
    let everyone = build::rbac_policy([build::remote_range([0, 0, 0, 0].into(), 0)]);
    let rbac = build::rbac([("everyone", everyone)]);
    let manager = build::http_connection_manager("routes").with_filter(name, &rbac);
    out.add(&build::listener(
        "http",
        ADDRESS,
        [build::http_filter_chain(&manager)],
    ))?;
    Ok(())
});

/// In place of a cluster, this site has the name of the filter for its access rule.
const GUARDED: Part<VirtualHost> = Part::new("guarded", |name, model, _| {
    model.name_virtual_host(name);
    let (domain, filter) = model.get(SITES, name).ok_or("there is no such site")?;
    let staff = build::rbac_policy([build::authenticated("staff")]);
    let rule = build::rbac_per_route([("staff", staff)]);
    Ok(site(name, domain, "web").with_filter_config(filter, &rule))
});

#[tokio::test(start_paused = true)]
async fn an_ignored_access_rule_holds_its_host_and_denies_an_edit_of_the_listener() {
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let names = model.keys(SITES, "");
        let hosts = names.filter_map(|name| model.include_last_good(GUARDED, name).ok());
        out.add(&build::route_configuration("routes", hosts))?
            .add(&build::static_cluster("web", [ADDRESS]))?;
        model.include_last_good(INGRESS, "")?;
        Ok(())
    });
    let plane = ControlPlane::builder(NodeCluster::default(), translator).start();
    let name_filter = |name: &str| {
        let name = name.to_owned();
        plane.edit(|model| model.insert(FILTER_NAME, "", name))
    };
    name_filter("rbac").await.unwrap();
    set(&plane, &[("a", "a", "rbac"), ("b", "b", "rbac")]).await;

    set(&plane, &[("a", "a2", "rbac"), ("b", "b2", "guard")]).await;
    assert_eq!(served(&plane, "a").domains, ["a2"]);
    assert_eq!(served(&plane, "b").domains, ["b"]);
    assert_eq!(plane.part_status(GUARDED, "b").state(), PartState::Failed);

    // The hosts are not at fault, so the author of the listener's edit gets the error.
    set(&plane, &[("b", "b", "rbac")]).await;
    let error = name_filter("other").await.unwrap_err().to_string();
    assert!(error.contains("Envoy ignores the override"), "{error}");
    assert_ne!(plane.part_status(GUARDED, "a").state(), PartState::Failed);
}
