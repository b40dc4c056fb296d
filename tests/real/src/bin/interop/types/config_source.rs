//! The resources that refer to a child change their `ConfigSource`. Envoy has one provider for each name and source, so
//! it needs the same child again for a new source.

use portolan::core::SnapshotBuilder;
use portolan::resources::build::HttpConnectionManagerExt;
use portolan::resources::{AddTyped, build};
use portolan::types::Any;
use portolan::types::envoy::config::core::v3::{
    ConfigSource, ExtensionConfigSource, TypedExtensionConfig,
};
use portolan::types::envoy::config::listener::v3::{
    Filter, Listener, ListenerFilter, filter, listener_filter,
};
use portolan::types::envoy::extensions::filters::http::router::v3::Router;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, HttpFilter, http_filter,
};
use portolan::types::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use portolan::types::envoy::extensions::filters::network::tcp_proxy::v3::tcp_proxy::ClusterSpecifier;
use portolan::types::prost::Name;
use portolan::types::prost_types::Duration;
use portolan_tests::{Backend, Envoy, Identity, TestError, get_with, note, scope};
use super::older::SCOPES_FOLLOW_THEIR_SOURCE;
use super::{LOOPBACK, Stage, back, loopback, scoped_route, soon};
use crate::{listener, tls};

const INSPECTOR: &str =
    "type.googleapis.com/envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector";

/// Listeners, each with another kind of reference to a child.
const PARENTS: [&str; 8] = [
    "sds-certificate",
    "sds-authority",
    "sds-upstream",
    "ecds-http",
    "ecds-network",
    "ecds-listener",
    "srds",
    "rds-and-eds",
];

/// One or two sets of listeners and clusters that refer to the same children.
#[derive(Clone, Copy)]
struct Parents {
    /// The fetch timeouts in the sources of the first and the second set. They are longer than any wait here, so a
    /// resource that becomes active only by a timeout fails the check.
    timeouts: (i64, Option<i64>),
    /// Another revision changes the listeners, but not their sources.
    revision: u32,
}

struct World {
    identity: Identity,
    plain: Backend,
    secure: Backend,
    /// Whether the listeners with scoped routes must serve requests.
    has_scopes: bool,
}

pub(super) async fn check(stage: &mut Stage) -> Result<(), TestError> {
    let identity = Identity::localhost();
    let mut world = World {
        plain: Backend::start("plain").await?,
        secure: Backend::start_tls("secure", &identity).await?,
        identity,
        has_scopes: true,
    };
    let mut parents = Parents {
        timeouts: (20, None),
        revision: 0,
    };
    stage.publish(|out| world.fill(out, parents))?;
    let envoy = stage.envoy().await?;
    world.is_served("at first", &envoy, parents).await?;

    if stage.version < SCOPES_FOLLOW_THEIR_SOURCE {
        world.has_scopes = false;
        note(format!(
            "{}: not checked before {SCOPES_FOLLOW_THEIR_SOURCE}: scoped routes serve after their ConfigSource changed",
            stage.bootstrap.name()
        ));
    }
    parents.timeouts = (21, None);
    stage.publish(|out| world.fill(out, parents))?;
    world
        .is_served("after the sources changed", &envoy, parents)
        .await?;
    parents.timeouts = (21, Some(22));
    stage.publish(|out| world.fill(out, parents))?;
    world
        .is_served("with a second user of each child", &envoy, parents)
        .await?;
    stage.accepted().await?;

    let mark = stage.plane.recorder().mark();
    parents.revision = 1;
    stage.publish(|out| world.fill(out, parents))?;
    world
        .is_served("after the listeners changed", &envoy, parents)
        .await?;
    stage.accepted().await?;
    for kind in ["SDS", "ECDS", "SRDS"] {
        if stage.plane.recorder().responses(kind, mark) > 0 {
            return Err(format!("{kind} was sent again though no source changed").into());
        }
    }

    let mark = stage.plane.recorder().mark();
    parents.timeouts = (23, Some(24));
    let pause = std::time::Duration::from_millis(100);
    stage
        .plane
        .restart(pause, |out| world.fill(out, parents))
        .await?;
    back(stage, mark).await?;
    world
        .is_served("after a restart with other sources", &envoy, parents)
        .await
}

impl World {
    fn fill(&self, out: &mut SnapshotBuilder, parents: Parents) -> Result<(), TestError> {
        let identity = &self.identity;
        let (chain, key) = (identity.chain().to_owned(), identity.key().to_owned());
        let route =
            |cluster: &str| build::virtual_host("all", ["*"], [build::prefix_route("/", cluster)]);
        out.add(&build::tls_certificate("certificate", chain, key))?
            .add(&tls::authority("authority", identity))?
            .add(&extension("http", Any::pack(&Router::default())))?
            .add(&extension("network", Any::pack(&proxy("plain"))))?
            .add(&extension("listener", empty(INSPECTOR)))?
            .add(&scope("blue", "routes"))?
            .add(&build::route_configuration("routes", [route("eds")]))?
            .add(&build::static_cluster("plain", [self.plain.address()]))?;
        out.add(&build::assignment("eds", [self.plain.address()]))?;
        for (suffix, timeout) in parents.all() {
            for listener in self.listeners(suffix, timeout, parents.revision) {
                out.add(&listener)?;
            }
            // Envoy subscribes to the secrets of a cluster only when it has the cluster's endpoints.
            let name = format!("secure{suffix}");
            let address = [self.secure.address()];
            let mut secure = match suffix {
                "" => {
                    out.add(&build::assignment(&*name, address))?;
                    build::eds_cluster(name)
                }
                _ => build::static_cluster(name, address),
            };
            secure.transport_socket = Some(tls::upstream("authority", source(timeout)));
            out.add(&secure)?;
        }
        let mut eds = build::eds_cluster("eds");
        if let Some(config) = &mut eds.eds_cluster_config {
            config.eds_config = Some(source(parents.timeouts.0));
        }
        out.add(&eds)?;
        Ok(())
    }

    /// One listener for each of [`PARENTS`], in their order.
    fn listeners(&self, suffix: &str, timeout: i64, revision: u32) -> Vec<Listener> {
        let source = || source(timeout);
        let inline = |cluster: String| {
            let all = build::virtual_host("all", ["*"], [build::prefix_route("/", cluster)]);
            build::route_configuration("inline", [all])
        };
        let tcp = || build::tcp_listener("parent", LOOPBACK, "plain");
        let mut network = tcp();
        for filter in network
            .filter_chains
            .iter_mut()
            .flat_map(|chain| &mut chain.filters)
        {
            *filter = Filter {
                name: "network".to_owned(),
                config_type: Some(filter::ConfigType::ConfigDiscovery(discovery(
                    source(),
                    &TcpProxy::type_url(),
                ))),
            };
        }
        let mut inspected = tcp();
        inspected.listener_filters = vec![ListenerFilter {
            name: "listener".to_owned(),
            config_type: Some(listener_filter::ConfigType::ConfigDiscovery(discovery(
                source(),
                INSPECTOR,
            ))),
            ..ListenerFilter::default()
        }];
        let http = HttpConnectionManager {
            stat_prefix: "http".to_owned(),
            route_specifier: Some(RouteSpecifier::RouteConfig(inline("plain".to_owned()))),
            http_filters: vec![HttpFilter {
                name: "http".to_owned(),
                config_type: Some(http_filter::ConfigType::ConfigDiscovery(discovery(
                    source(),
                    &Router::type_url(),
                ))),
                ..HttpFilter::default()
            }],
            ..HttpConnectionManager::default()
        };
        let manager = build::http_connection_manager("routes");
        let discovered = manager.clone().with_route_source(source());
        let secure = manager.with_inline_routes(inline(format!("secure{suffix}")));
        let all = [
            tls::terminating(tcp(), "certificate", source()),
            tls::verifying(tcp(), &self.identity, "authority", source()),
            listener::http("parent", secure),
            listener::http("parent", http),
            network,
            inspected,
            listener::http("parent", scoped_route::manager(source())),
            listener::http("parent", discovered),
        ];
        // If the port is 0, Envoy gives a new listener the port of a draining one with the same address.
        let address = match suffix {
            "" => LOOPBACK,
            _ => loopback(2),
        };
        let named = PARENTS
            .into_iter()
            .zip(all)
            .map(|(name, listener)| (format!("{name}{suffix}"), listener))
            .map(|(name, listener)| Listener {
                address: Some(build::socket_address(address)),
                name,
                stat_prefix: format!("revision-{revision}"),
                ..listener
            });
        named.collect()
    }

    /// Waits until all parents are active with their new sources, and serve requests.
    async fn is_served(
        &self,
        when: &str,
        envoy: &Envoy,
        parents: Parents,
    ) -> Result<(), TestError> {
        soon(&format!("{when}: all active"), || {
            are_active(envoy, parents)
        })
        .await?;
        for (suffix, _) in parents.all() {
            let serving = PARENTS
                .iter()
                .filter(|it| self.has_scopes || **it != "srds");
            for name in serving.map(|name| format!("{name}{suffix}")) {
                soon(&format!("{when}: {name} serves"), || {
                    self.serves(envoy, &name)
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn serves(&self, envoy: &Envoy, name: &str) -> Result<(), TestError> {
        let address = envoy.listener(name).await?;
        if name.starts_with("sds-certificate") || name.starts_with("sds-authority") {
            return self.identity.is_presented_by(address).await;
        }
        let reply = get_with(address, "/", &[(scoped_route::HEADER, "blue")]).await?;
        match reply.status {
            200 => Ok(()),
            status => Err(format!("{status} {:?}", reply.body).into()),
        }
    }
}

impl Parents {
    /// The name suffixes of the first and the second set, and their timeouts.
    fn all(self) -> impl Iterator<Item = (&'static str, i64)> {
        let second = self.timeouts.1.map(|timeout| ("-2", timeout));
        [("", self.timeouts.0)].into_iter().chain(second)
    }
}

/// Whether all listeners and clusters are active in their last published version, and none warms.
async fn are_active(envoy: &Envoy, parents: Parents) -> Result<(), TestError> {
    let warming = envoy.resources().await?.warming;
    if !warming.is_empty() {
        return Err(format!("clusters that warm: {warming:?}").into());
    }
    let dump = envoy
        .json("/config_dump?resource=dynamic_listeners")
        .await?;
    let listeners = dump["configs"].as_array().into_iter().flatten();
    let listeners: Vec<_> = listeners.collect();
    let revision = format!("revision-{}", parents.revision);
    for (suffix, timeout) in parents.all() {
        for name in PARENTS.map(|name| format!("{name}{suffix}")) {
            let listener = listeners.iter().find(|listener| listener["name"] == *name);
            let listener = listener.ok_or_else(|| format!("{name} is not there"))?;
            if let Some(warming) = listener.get("warming_state") {
                return Err(format!("{name} warms: {warming}").into());
            }
            let active = listener["active_state"].to_string();
            let has_source = name.starts_with("sds-upstream")
                || active.contains(&format!("\"initial_fetch_timeout\":\"{timeout}s\""));
            if !active.contains(&revision) || !has_source {
                return Err(format!("{name} is not active as published: {listener}").into());
            }
        }
    }
    Ok(())
}

fn source(timeout: i64) -> ConfigSource {
    ConfigSource {
        initial_fetch_timeout: Some(Duration {
            seconds: timeout,
            nanos: 0,
        }),
        ..build::ads()
    }
}

fn discovery(source: ConfigSource, type_url: &str) -> ExtensionConfigSource {
    ExtensionConfigSource {
        config_source: Some(source),
        type_urls: vec![type_url.to_owned()],
        ..ExtensionConfigSource::default()
    }
}

fn extension(name: &str, config: Any) -> TypedExtensionConfig {
    TypedExtensionConfig {
        name: name.to_owned(),
        typed_config: Some(config),
    }
}

fn empty(type_url: &str) -> Any {
    Any {
        type_url: type_url.to_owned(),
        ..Any::default()
    }
}

fn proxy(cluster: &str) -> TcpProxy {
    TcpProxy {
        stat_prefix: "network".to_owned(),
        cluster_specifier: Some(ClusterSpecifier::Cluster(cluster.to_owned())),
        ..TcpProxy::default()
    }
}
