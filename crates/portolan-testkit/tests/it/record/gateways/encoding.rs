//! Writes each resource of a gateway twice: as Envoy's message for the server, and in the words of fixtures for the simulated Envoy.
//!
//! Among the words, `to` is a cluster that requests need, and `idle` is a mirror or has the weight 0.

use std::collections::BTreeMap;

use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, SECRET};

use super::gateway::{Backend, Gateway, Layout, Tenant};
use crate::protobuf::{extension, field, integer};

pub(super) struct Message {
    pub(super) bytes: Vec<u8>,
    pub(super) words: String,
    /// The bytes and the words of each virtual host, from which the server can mix a route configuration.
    pub(super) hosts: Vec<(Vec<u8>, String)>,
}

/// The listeners, and all resources that they use.
pub(super) fn messages(gateway: &Gateway) -> BTreeMap<(TypeUrl, String), Message> {
    let mut writer = Writer {
        gateway,
        messages: BTreeMap::new(),
        words: String::new(),
        hosts: Vec::new(),
    };
    if gateway.layout == Layout::Listeners {
        for tenant in &gateway.tenants {
            writer.listener(&format!("l{}", tenant.id), tenant.address, &[*tenant]);
        }
    } else if !gateway.tenants.is_empty() {
        let chains = if gateway.layout == Layout::OneChain {
            1
        } else {
            gateway.tenants.len()
        };
        writer.listener("edge", 0, &gateway.tenants[..chains]);
    }
    writer.messages
}

struct Writer<'a> {
    gateway: &'a Gateway,
    messages: BTreeMap<(TypeUrl, String), Message>,
    /// The words of the resource that is being written.
    words: String,
    /// The hosts of the route configuration that is being written.
    hosts: Vec<(Vec<u8>, String)>,
}

impl Writer<'_> {
    /// Writes a resource once. `fields` returns all that follows its name.
    fn resource(&mut self, url: TypeUrl, name: &str, fields: impl FnOnce(&mut Self) -> Vec<u8>) {
        let key = (url, name.to_owned());
        if self.messages.contains_key(&key) {
            return;
        }
        let words_of_referrer = std::mem::take(&mut self.words);
        let bytes = [field(1, name), fields(self)].concat();
        let words = std::mem::replace(&mut self.words, words_of_referrer);
        let mut hosts = Vec::new();
        if key.0 == ROUTE {
            hosts = std::mem::take(&mut self.hosts);
        }
        self.messages.insert(
            key,
            Message {
                bytes,
                words,
                hosts,
            },
        );
    }

    fn listener(&mut self, name: &str, address: usize, chains: &[Tenant]) {
        let ip = if address == 0 {
            "0.0.0.0".to_owned()
        } else {
            format!("127.0.0.{address}")
        };
        let Gateway {
            port,
            config_source,
            ..
        } = *self.gateway;
        self.resource(LISTENER, name, |writer| {
            writer.words += &format!(" port={ip}:{port} source={config_source}");
            let mut listener = field(2, socket_address(&ip, port));
            for tenant in chains {
                listener.extend(field(3, writer.filter_chain(tenant)));
            }
            listener
        });
    }

    fn filter_chain(&mut self, tenant: &Tenant) -> Vec<u8> {
        let typed_config = if self.gateway.layout == Layout::TcpChains {
            self.tcp_proxy(tenant)
        } else {
            self.connection_manager(tenant)
        };
        let filters = field(3, [field(1, "proxy"), field(4, typed_config)].concat());
        if self.gateway.layout == Layout::OneChain {
            return filters;
        }
        let secret = format!("s{}", tenant.secret);
        self.words += &format!(" sds={secret}");
        self.resource(SECRET, &secret, |_| Vec::new());
        let sds_config = [field(1, secret), field(2, ads(self.gateway.config_source))].concat();
        let tls = extension(
            "transport_sockets.tls.v3.DownstreamTlsContext",
            field(1, field(6, sds_config)),
        );
        let transport_socket = field(6, [field(1, "tls"), field(3, tls)].concat());
        let server_names = field(1, field(11, domain(tenant)));
        [
            server_names,
            filters,
            transport_socket,
            field(7, domain(tenant)),
        ]
        .concat()
    }

    fn tcp_proxy(&mut self, tenant: &Tenant) -> Vec<u8> {
        let stat_prefix = field(1, format!("tcp{}", tenant.timeout));
        let stable = self.cluster("to", tenant.cluster);
        let clusters = match tenant.canary {
            // A TCP proxy permits no weight 0.
            None | Some((_, 0)) => field(2, stable),
            Some((canary, percent)) => {
                let entry = |name, weight| field(1, [field(1, name), integer(2, weight)].concat());
                field(
                    10,
                    [
                        entry(stable, 100 - percent),
                        entry(self.cluster("to", canary), percent),
                    ]
                    .concat(),
                )
            }
        };
        extension(
            "filters.network.tcp_proxy.v3.TcpProxy",
            [stat_prefix, clusters].concat(),
        )
    }

    fn connection_manager(&mut self, tenant: &Tenant) -> Vec<u8> {
        let gateway = self.gateway;
        let mut manager = match gateway.layout {
            Layout::InlineRoutes => field(4, field(2, self.virtual_host(tenant))),
            Layout::OneChain | Layout::SharedRoutes => self.rds("routes", &gateway.tenants),
            _ => self.rds(&format!("r{}", tenant.id), &[*tenant]),
        };
        if let Some(cluster) = tenant.filter {
            let name = format!("x{}", tenant.id);
            self.words += &format!(" ecds={name}");
            self.resource(EXTENSION_CONFIG, &name, |writer| {
                let grpc_service = field(1, field(1, field(1, writer.cluster("to", cluster))));
                field(
                    2,
                    extension("filters.http.ext_authz.v3.ExtAuthz", grpc_service),
                )
            });
            let config_discovery = field(5, field(1, ads(gateway.config_source)));
            manager.extend(field(5, [field(1, name), config_discovery].concat()));
        }
        let router = extension("filters.http.router.v3.Router", []);
        manager.extend(field(5, [field(1, "router"), field(4, router)].concat()));
        extension(
            "filters.network.http_connection_manager.v3.HttpConnectionManager",
            manager,
        )
    }

    fn rds(&mut self, name: &str, tenants: &[Tenant]) -> Vec<u8> {
        self.words += &format!(" rds={name}");
        self.resource(ROUTE, name, |writer| {
            let mut hosts = Vec::new();
            for tenant in tenants {
                let start = writer.words.len();
                let host = writer.virtual_host(tenant);
                hosts.extend(field(2, &host));
                writer.hosts.push((host, writer.words[start..].to_owned()));
            }
            hosts
        });
        field(3, [field(1, ads(0)), field(2, name)].concat())
    }

    fn virtual_host(&mut self, tenant: &Tenant) -> Vec<u8> {
        let route =
            |prefix, action| field(3, [field(1, field(1, prefix)), field(2, action)].concat());
        let mut host = [field(1, domain(tenant)), field(2, domain(tenant))].concat();
        if tenant.has_cluster_header {
            host.extend(route("/any", field(2, "x-cluster")));
        }
        if let Some(cluster) = tenant.path {
            host.extend(route("/api", field(1, self.cluster("to", cluster))));
        }
        host.extend(route("/", self.route_action(tenant)));
        host
    }

    fn route_action(&mut self, tenant: &Tenant) -> Vec<u8> {
        let stable = self.cluster("to", tenant.cluster);
        let mut action = match tenant.canary {
            None => field(1, stable),
            Some((canary, percent)) => {
                let canary = self.cluster(if percent == 0 { "idle" } else { "to" }, canary);
                let entry = |name, weight| {
                    field(1, [field(1, name), field(2, integer(1, weight))].concat())
                };
                field(
                    3,
                    [entry(stable, 100 - percent), entry(canary, percent)].concat(),
                )
            }
        };
        if tenant.timeout > 0 {
            action.extend(field(8, integer(1, tenant.timeout)));
        }
        if let Some(mirror) = tenant.mirror {
            action.extend(field(30, field(1, self.cluster("idle", mirror))));
        }
        action
    }

    /// Refers to a cluster with the word `key`, writes the cluster, and returns its name.
    fn cluster(&mut self, key: &str, position: usize) -> String {
        const EDS: usize = 3;
        let name = format!("c{position}");
        let cluster = &self.gateway.clusters[position];
        self.words += &format!(" {key}={name}");
        self.resource(CLUSTER, &name, |writer| {
            let connect_timeout = field(4, integer(1, cluster.timeout));
            if cluster.kind == Backend::Aggregate {
                return [connect_timeout, writer.aggregate(&cluster.members)].concat();
            }
            writer.words += &format!(" eds={name}");
            writer.assignment(&name, position);
            let mut fields =
                [integer(2, EDS), field(3, field(1, ads(0))), connect_timeout].concat();
            if cluster.kind == Backend::HealthChecked {
                writer.words += " health-check first-check=4";
                fields.extend(field(8, field(1, integer(1, 5))));
            }
            if cluster.kind == Backend::Invalid {
                writer.words += " bad";
                let unknown_lb_policy = integer(6, 99);
                fields.extend(unknown_lb_policy);
            }
            fields
        });
        name
    }

    /// The field `cluster_type`.
    fn aggregate(&mut self, members: &[usize]) -> Vec<u8> {
        let mut config = Vec::new();
        for member in members {
            config.extend(field(1, self.cluster("to", *member)));
        }
        let typed_config = extension("clusters.aggregate.v3.ClusterConfig", config);
        field(
            38,
            [field(1, "envoy.clusters.aggregate"), field(2, typed_config)].concat(),
        )
    }

    fn assignment(&mut self, name: &str, position: usize) {
        let cluster = &self.gateway.clusters[position];
        match cluster.kind {
            Backend::Late => {}
            Backend::Empty => self.resource(ENDPOINT, name, |_| Vec::new()),
            _ => self.resource(ENDPOINT, name, |writer| {
                let mut locality = Vec::new();
                for pod in cluster.pods.clone() {
                    writer.words += &format!(" host={pod}");
                    let address = socket_address(&format!("127.0.1.{pod}"), 9000 + position);
                    locality.extend(field(2, field(1, field(1, address))));
                }
                field(2, locality)
            }),
        }
    }
}

fn domain(tenant: &Tenant) -> String {
    format!("t{}.example", tenant.id)
}

/// An `Address`.
fn socket_address(ip: &str, port: usize) -> Vec<u8> {
    field(1, [field(2, ip), integer(3, port)].concat())
}

/// A `ConfigSource` for ADS. The variant 1 spells out the default of `initial_fetch_timeout`.
fn ads(variant: usize) -> Vec<u8> {
    let mut source = field(3, []);
    if variant == 1 {
        source.extend(field(4, integer(1, 15)));
    }
    source
}
