//! One invalid resource among six of its type does not affect the others, neither when Envoy starts nor later.

use portolan::core::SnapshotBuilder;
use portolan::resources::build::HttpConnectionManagerExt;
use portolan::resources::{AddTyped, build};
use portolan::types::envoy::config::core::v3::address::Address as Kind;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;
use portolan::types::envoy::config::route::v3::{RouteConfiguration, route_match::PathSpecifier};
use portolan::types::envoy::r#type::matcher::v3::RegexMatcher;
use portolan_tests::{Backend, Envoy, Identity, TestError, ensure, get};

use super::{LOOPBACK, Stage, soon};
use crate::{listener, tls};

/// The number of resources of each type.
const ALL: usize = 6;

/// The invalid resource, if there is one.
const BAD: usize = 1;

/// The backend of every resource, by its number.
struct World {
    backends: [Backend; 2],
    identities: [Identity; 2],
    /// The backend to which each resource leads.
    routes_to: [usize; ALL],
    is_mended: bool,
}

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    let mut world = World {
        backends: [Backend::start("0").await?, Backend::start("1").await?],
        identities: [Identity::localhost(), Identity::localhost()],
        routes_to: [0; ALL],
        is_mended: false,
    };
    stage.publish(|out| world.fill(out))?;
    let envoy = stage.envoy().await?;
    world.is_served("at the start", &envoy).await?;

    for number in (0..ALL).filter(|number| *number != BAD) {
        world.routes_to[number] = 1;
        stage.publish(|out| world.fill(out))?;
        world.is_served("after one changed", &envoy).await?;
    }
    world.routes_to = [0; ALL];
    stage.publish(|out| world.fill(out))?;
    world.is_served("after all changed at once", &envoy).await?;

    world.is_mended = true;
    stage.publish(|out| world.fill(out))?;
    world
        .is_served("after the bad one was mended", &envoy)
        .await
}

impl World {
    fn fill(&self, out: &mut SnapshotBuilder) -> Result<(), TestError> {
        for (name, backend) in ["to-0", "to-1"].into_iter().zip(&self.backends) {
            out.add(&build::static_cluster(name, [backend.address()]))?;
        }
        for number in 0..ALL {
            let is_bad = number == BAD && !self.is_mended;
            let routes_to = self.routes_to[number];
            let [cluster, table, secret] =
                ["eds", "rds", "sds"].map(|kind| format!("{kind}-{number}"));

            let assignment = build::assignment(&*cluster, [self.backends[routes_to].address()]);
            let route = build::prefix_route("/", &*cluster);
            let host = build::virtual_host("all", ["*"], [route]);
            let routes = build::route_configuration("inline", [host]);
            let manager = build::http_connection_manager("inline").with_inline_routes(routes);
            out.add(&build::eds_cluster(&*cluster))?
                .add(&spoilt_if(is_bad, assignment, spoil_assignment))?
                .add(&listener::http(&cluster, manager))?;

            let route = build::prefix_route("/", format!("to-{routes_to}"));
            let host = build::virtual_host("all", ["*"], [route]);
            let routes = build::route_configuration(&*table, [host]);
            out.add(&spoilt_if(is_bad, routes, spoil_routes))?
                .add(&build::http_listener(&*table, LOOPBACK, &*table))?;

            let identity = &self.identities[routes_to];
            let (chain, key) = match is_bad {
                true => ("bad", "bad"),
                false => (identity.chain(), identity.key()),
            };
            let (chain, key) = (chain.to_owned(), key.to_owned());
            let listener = build::tcp_listener(&*secret, LOOPBACK, "to-0");
            out.add(&build::tls_certificate(&*secret, chain, key))?
                .add(&tls::terminating(listener, &secret, build::ads()))?;
        }
        Ok(())
    }

    /// Waits until Envoy uses each valid resource.
    async fn is_served(&self, when: &str, envoy: &Envoy) -> Result<(), TestError> {
        let good = (0..ALL).filter(|number| self.is_mended || *number != BAD);
        for number in good {
            let routes_to = self.routes_to[number];
            for kind in ["eds", "rds"] {
                let name = &format!("{kind}-{number}");
                soon(&format!("{when}: {name} leads to {routes_to}"), || async {
                    let reply = get(envoy.listener(name).await?, "/").await?;
                    ensure(
                        reply.status == 200 && reply.body == routes_to.to_string(),
                        format!("{} {:?}", reply.status, reply.body),
                    )
                })
                .await?;
            }
            let name = &format!("sds-{number}");
            soon(
                &format!("{when}: {name} has certificate {routes_to}"),
                || presents(envoy, name, &self.identities[routes_to]),
            )
            .await?;
        }
        Ok(())
    }
}

async fn presents(envoy: &Envoy, listener: &str, identity: &Identity) -> Result<(), TestError> {
    identity
        .is_presented_by(envoy.listener(listener).await?)
        .await
}

fn spoilt_if<T>(is_bad: bool, mut resource: T, spoil: fn(&mut T)) -> T {
    if is_bad {
        spoil(&mut resource);
    }
    resource
}

/// Uses a host name where only an IP address is allowed.
fn spoil_assignment(assignment: &mut ClusterLoadAssignment) {
    let localities = assignment.endpoints.iter_mut();
    for endpoint in localities.flat_map(|locality| &mut locality.lb_endpoints) {
        let Some(HostIdentifier::Endpoint(endpoint)) = &mut endpoint.host_identifier else {
            continue;
        };
        let address = endpoint.address.as_mut();
        if let Some(Kind::SocketAddress(address)) = address.and_then(|a| a.address.as_mut()) {
            address.address = "pod-7.example".to_owned();
        }
    }
}

/// Gives a route a regular expression that cannot be parsed.
fn spoil_routes(routes: &mut RouteConfiguration) {
    let hosts = routes.virtual_hosts.iter_mut();
    for route in hosts.flat_map(|host| &mut host.routes) {
        if let Some(matched) = &mut route.r#match {
            matched.path_specifier = Some(PathSpecifier::SafeRegex(RegexMatcher {
                regex: "(((".to_owned(),
                ..RegexMatcher::default()
            }));
        }
    }
}
