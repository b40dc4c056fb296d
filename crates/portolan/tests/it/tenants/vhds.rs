//! Tenants whose virtual hosts are resources of their own, beside inline ones.

use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan::types::prost::Message;

/// The domains of each host, separated by spaces.
const DISCOVERED: Table<&str> = Table::new("discovered");
const INLINE: Table<&str> = Table::new("inline");

const DISCOVERED_HOST: Part = Part::new("discovered", |name, model, out| {
    let domains = model.get(DISCOVERED, name).unwrap().split(' ');
    out.insert(build::vhds_host(
        "r",
        build::virtual_host(name, domains, []),
    ))?;
    Ok(())
});

const INLINE_HOST: Part<VirtualHost> = Part::new("inline", |name, model, _| {
    model.name_virtual_host(name);
    Ok(build::virtual_host(
        name,
        model.get(INLINE, name).unwrap().split(' '),
        [],
    ))
});

fn group(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let mut routes = build::vhds_route_configuration("r");
    for name in model.keys(INLINE, "") {
        routes
            .virtual_hosts
            .push(model.include_value(INLINE_HOST, name)?);
    }
    for name in model.keys(DISCOVERED, "") {
        model.include(DISCOVERED_HOST, name);
    }
    out.add(&routes)?
        .add(&build::http_listener("http", "127.0.0.1:80".parse()?, "r"))?;
    Ok(())
}

/// A host with its new domains. Without any, it is removed.
type Edit = (Table<&'static str>, &'static str, &'static str);

struct Gateway(ControlPlane<Tables, String>);

impl Gateway {
    async fn start(hosts: &[Edit]) -> Self {
        let builder = ControlPlane::builder(NodeCluster::default(), Tracked::new(group));
        let gateway = Self(builder.with_all_checks(RegexLimit::RAISED).start());
        gateway.0.publisher().serve_group(&"edge".to_owned());
        gateway.edit(hosts).await;
        gateway
    }

    async fn edit(&self, hosts: &[Edit]) {
        let edit = |model: &mut Tables| {
            for &(table, name, domains) in hosts {
                if domains.is_empty() {
                    model.remove(table, name);
                } else {
                    model.insert(table, name, domains);
                }
            }
        };
        self.0.edit(edit).await.unwrap();
    }

    /// The published hosts with this domain, by their keys in the model.
    fn owners(&self, domain: &str) -> Vec<String> {
        let snapshot = self.0.snapshots().get(&"edge".to_owned()).unwrap();
        let routes = snapshot.lookup(&well_known::ROUTE, "r").present().unwrap();
        let mut hosts = RouteConfiguration::decode(routes.body())
            .unwrap()
            .virtual_hosts;
        for host in snapshot.set(&well_known::VIRTUAL_HOST).unwrap().iter() {
            hosts.push(VirtualHost::decode(host.body()).unwrap());
        }
        hosts.retain(|host| host.domains.iter().any(|own| own == domain));
        hosts
            .iter()
            .map(|host| host.name.replace("r/", ""))
            .collect()
    }

    fn errors(&self) -> Vec<String> {
        let report = self.0.publisher().last_report(&"edge".to_owned()).unwrap();
        let failed = report.failed_parts.iter();
        failed
            .map(|error| format!("{}: {}", error.key(), error.message()))
            .collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_fails_until_the_owner_gives_its_domain_up() {
    for (of_owner, of_newcomer) in [
        (DISCOVERED, DISCOVERED),
        (INLINE, DISCOVERED),
        (DISCOVERED, INLINE),
    ] {
        // A new host that sorts first, one that sorts last, and an existing host.
        for newcomer in ["a", "z", "known"] {
            let gateway =
                Gateway::start(&[(of_owner, "owner", "shop"), (of_newcomer, "known", "blog")])
                    .await;
            gateway
                .edit(&[
                    (of_newcomer, newcomer, "shop"),
                    (DISCOVERED, "neighbour", "mail"),
                ])
                .await;
            assert_eq!(gateway.owners("shop"), ["owner"]);
            assert_eq!(gateway.owners("blog"), ["known"]);
            assert_eq!(gateway.owners("mail"), ["neighbour"]);
            let [error]: [String; 1] = gateway.errors().try_into().unwrap();
            assert!(error.starts_with(&format!("{newcomer}: ")), "{error}");
            assert!(
                error.ends_with(r#"another virtual host has the domain "shop""#),
                "{error}"
            );

            gateway.edit(&[(of_owner, "owner", "shop cart")]).await;
            assert_eq!(gateway.owners("cart"), ["owner"]);
            assert_eq!(gateway.owners("shop"), ["owner"]);

            gateway.edit(&[(of_owner, "owner", "cart")]).await;
            assert_eq!(gateway.owners("shop"), [newcomer]);
            assert_eq!(gateway.errors(), [""; 0]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_edit_moves_a_domain_to_a_host_from_vhds() {
    for from in [INLINE, DISCOVERED] {
        let gateway = Gateway::start(&[(from, "old", "shop")]).await;
        gateway
            .edit(&[(from, "old", ""), (DISCOVERED, "new", "shop")])
            .await;
        assert_eq!(gateway.owners("shop"), ["new"]);
        assert_eq!(gateway.errors(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_from_vhds_in_the_first_snapshot_stops_no_edit() {
    let gateway = Gateway::start(&[(DISCOVERED, "a", "shop"), (DISCOVERED, "b", "shop")]).await;
    gateway.edit(&[(DISCOVERED, "b", "shop cart")]).await;
    assert_eq!(gateway.owners("shop"), ["a", "b"]);
    assert_eq!(gateway.owners("cart"), ["b"]);
    assert_eq!(gateway.errors(), [""; 0]);
}

/// Gives each host of the model the same domain.
struct Untracked;

impl Translator<Vec<&'static str>, String> for Untracked {
    type Error = BoxError;

    fn translate(
        &self,
        hosts: &Vec<&'static str>,
        _: &String,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        for &name in hosts {
            out.insert(build::vhds_host(
                "r",
                build::virtual_host(name, ["shop"], []),
            ))?;
        }
        out.add(&build::vhds_route_configuration("r"))?
            .add(&build::http_listener("http", "127.0.0.1:80".parse()?, "r"))?;
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn without_tracking_a_newcomer_does_not_stop_its_group() {
    let builder = ControlPlane::builder(NodeCluster::default(), Untracked);
    let plane = builder.with_all_checks(RegexLimit::RAISED).start();
    let group = "edge".to_owned();
    plane.publisher().serve_group(&group);
    plane.publish(vec!["owner"]).await.unwrap();
    plane.publish(vec!["owner", "newcomer"]).await.unwrap();
    let snapshot = plane.snapshots().get(&group).unwrap();
    assert_eq!(snapshot.set(&well_known::VIRTUAL_HOST).unwrap().len(), 2);
}
