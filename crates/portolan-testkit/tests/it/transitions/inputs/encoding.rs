//! Writes a site as Envoy's messages for the server, with the words of fixtures for the simulated Envoy.

use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, RUNTIME, SECRET};

use super::site::{Restriction, Routes, Secrets, Site, Topic};
use crate::protobuf::{extension, field, integer};

pub(super) struct Message {
    pub(super) url: TypeUrl,
    pub(super) name: &'static str,
    pub(super) bytes: Vec<u8>,
    pub(super) words: String,
}

impl Message {
    fn new(url: TypeUrl, name: &'static str, fields: &[Vec<u8>], words: &str) -> Self {
        Self {
            url,
            name,
            bytes: [field(1, name), fields.concat()].concat(),
            words: words.to_owned(),
        }
    }
}

pub(super) fn messages(site: &Site) -> Vec<Message> {
    let mut all = vec![listener(site), layer(site)];
    if site.routes == Routes::Rds {
        all.push(Message::new(ROUTE, "routes", &[virtual_host(site)], ""));
    }
    all.extend(secrets(site));
    let mut clusters = vec![site.app_cluster(), "wiki", "api"];
    if site.has_reports {
        clusters.push("reports");
    }
    for name in clusters {
        all.extend([cluster(name), assignment(site, name)]);
    }
    all
}

fn listener(site: &Site) -> Message {
    let mut fields = vec![field(2, socket_address(1, 443)), chain(site, "shared", &[])];
    let mut secrets = vec!["shared", "clients"];
    if site.has_new_user(Topic::Certificate) {
        fields.push(chain(site, "blog", &field(1, field(11, "blog.example"))));
        secrets.push("blog");
    }
    let mut words = String::new();
    if site.routes == Routes::Rds {
        words += " rds=routes";
    }
    if site.secrets == Secrets::OnAds {
        for name in secrets {
            words += &format!(" sds={name}");
        }
    }
    Message::new(LISTENER, "edge", &fields, &words)
}

/// An entry of `filter_chains`.
fn chain(site: &Site, certificate: &str, matcher: &[u8]) -> Vec<u8> {
    let filter = field(3, [field(1, "http"), field(4, manager(site))].concat());
    let socket = field(
        6,
        [field(1, "tls"), field(3, tls(site, certificate))].concat(),
    );
    field(3, [matcher, &filter, &socket].concat())
}

fn tls(site: &Site, certificate: &str) -> Vec<u8> {
    let source = match site.secrets {
        Secrets::OnAds => ads(),
        // api_config_source { api_type: GRPC }
        Secrets::OnOwnStream => field(2, integer(1, 2)),
    };
    let sds = |name: &str| [field(1, name), field(2, &source)].concat();
    let validation = if site.restricts(Restriction::Socket) {
        // combined_validation_context, with match_subject_alt_names
        let names = field(1, field(9, field(1, "staff.example")));
        field(8, [names, field(2, sds("clients"))].concat())
    } else {
        field(7, sds("clients"))
    };
    let common = field(1, [field(6, sds(certificate)), validation].concat());
    extension("transport_sockets.tls.v3.DownstreamTlsContext", common)
}

fn manager(site: &Site) -> Vec<u8> {
    let mut fields = match site.routes {
        Routes::Rds => field(3, [field(1, ads()), field(2, "routes")].concat()),
        Routes::Inline => field(4, virtual_host(site)),
    };
    let filter = |name, any| field(5, [field(1, name), field(4, any)].concat());
    if site.restricts(Restriction::Filter) {
        fields.extend(filter("rbac", only_staff("RBAC", &[1])));
    }
    if site.restricts(Restriction::JwtFilter) {
        // A rule that requires the provider `login`.
        let rule = field(2, field(2, field(1, "login")));
        let jwt = extension("filters.http.jwt_authn.v3.JwtAuthentication", rule);
        fields.extend(filter("jwt", jwt));
    }
    if site.topic == Topic::Bundle(Restriction::EnabledFilter) {
        let mut entry = [field(1, "rbac"), field(4, only_staff("RBAC", &[1]))].concat();
        if !site.restricts(Restriction::EnabledFilter) {
            // disabled
            entry.extend(integer(7, 1));
        }
        fields.extend(field(5, entry));
    }
    fields.extend(filter(
        "router",
        extension("filters.http.router.v3.Router", []),
    ));
    extension(
        "filters.network.http_connection_manager.v3.HttpConnectionManager",
        fields,
    )
}

/// An RBAC message with one policy, below the fields of `path`.
fn only_staff(message: &str, path: &[usize]) -> Vec<u8> {
    let principal = field(2, field(4, field(2, field(1, "staff.example"))));
    let mut rules = field(2, [field(1, "staff"), field(2, principal)].concat());
    for number in path.iter().rev() {
        rules = field(*number, rules);
    }
    extension(&format!("filters.http.rbac.v3.{message}"), rules)
}

/// An entry of `virtual_hosts`.
fn virtual_host(site: &Site) -> Vec<u8> {
    let route = |prefix: &str, flag: Option<&str>, action: Vec<u8>| {
        let fraction = flag.map(|key| field(9, [field(1, []), field(2, key)].concat()));
        let matcher = [field(1, prefix), fraction.unwrap_or_default()].concat();
        [field(1, matcher), action].concat()
    };
    let forward = |cluster: &str, more: Vec<u8>| field(2, [field(1, cluster), more].concat());
    let answer = || field(7, integer(1, 200));

    let rbac = [
        field(1, "rbac"),
        field(2, only_staff("RBACPerRoute", &[2, 1])),
    ]
    .concat();
    let app_action = if site.topic == Topic::Bundle(Restriction::WeightedCluster) {
        let mut entry = [field(1, site.app_cluster()), field(2, integer(1, 1))].concat();
        if site.restricts(Restriction::WeightedCluster) {
            entry.extend(field(10, &rbac));
        }
        field(2, field(3, field(1, entry)))
    } else {
        forward(site.app_cluster(), Vec::new())
    };
    let mut app = route("/app", None, app_action);
    if site.restricts(Restriction::Route) {
        app.extend(field(13, &rbac));
    }
    let shop_flag = (!site.has_new_user(Topic::Flag)).then_some("shop.open");
    let rewrite = if site.has_new_user(Topic::HostName) {
        field(6, "wiki.internal")
    } else {
        field(7, integer(1, 1))
    };
    let mut routes = vec![
        app,
        route("/shop", shop_flag, answer()),
        route("/beta", Some("beta"), answer()),
        route("/wiki", None, forward("wiki", rewrite)),
        route(
            "/api",
            None,
            forward("api", field(4, labels(site.api_subset()))),
        ),
    ];
    if site.has_reports {
        routes.push(route("/reports", None, forward("reports", Vec::new())));
    }
    let mut host = [field(1, "www"), field(2, "*")].concat();
    for route in routes {
        host.extend(field(3, route));
    }
    field(2, host)
}

fn secrets(site: &Site) -> Vec<Message> {
    let inline = |text: &str| field(1, field(3, text));
    let mut shared = format!("serial {} for shop", site.renewals);
    if !site.has_new_input(Topic::Certificate) {
        shared += " and blog";
    }
    let bundle = format!(
        "staff, partner: {}, vendor: {}",
        site.trusts_partner(),
        site.trusts_vendor
    );
    let mut all = vec![
        Message::new(SECRET, "shared", &[field(2, inline(&shared))], ""),
        Message::new(SECRET, "clients", &[field(4, inline(&bundle))], ""),
    ];
    if site.has_new_user(Topic::Certificate) {
        all.push(Message::new(
            SECRET,
            "blog",
            &[field(2, inline("blog"))],
            "",
        ));
    }
    all
}

fn layer(site: &Site) -> Message {
    let percent = |is_on| field(3, if is_on { "100" } else { "0" });
    let mut values = entry("beta", percent(site.is_beta_on));
    if !site.has_new_input(Topic::Flag) {
        // A nested key.
        values.extend(entry("shop", field(5, entry("open", percent(true)))));
    }
    Message::new(RUNTIME, "flags", &[field(2, values)], "")
}

fn cluster(name: &'static str) -> Message {
    const EDS: usize = 3;
    let mut fields = vec![integer(2, EDS), field(3, field(1, ads()))];
    let mut words = format!(" eds={name}");
    if ["next", "reports"].contains(&name) {
        fields.push(field(8, field(1, integer(1, 10))));
        words += " health-check first-check=10";
    }
    if name == "api" {
        // A selector for `version`, and the panic threshold 0.
        fields.push(field(22, field(3, field(1, "version"))));
        fields.push(field(27, field(1, [])));
    }
    Message::new(CLUSTER, name, &fields, &words)
}

fn assignment(site: &Site, name: &'static str) -> Message {
    let mut locality = Vec::new();
    for pod in [site.first_pod, site.first_pod + 1] {
        let endpoint =
            |port, more: &[u8]| field(1, [&field(1, socket_address(pod, port)), more].concat());
        let entries = match name {
            "wiki" if !site.has_new_input(Topic::HostName) => {
                vec![endpoint(80, &field(3, "wiki.internal"))]
            }
            "api" => {
                let health = site.health_of_v1().map_or(0, |health| health as usize);
                vec![
                    [
                        endpoint(81, &[]),
                        integer(2, health),
                        field(3, labels("v1")),
                    ]
                    .concat(),
                    [endpoint(82, &[]), field(3, labels("v2"))].concat(),
                ]
            }
            _ => vec![endpoint(80, &[])],
        };
        for lb_endpoint in entries {
            locality.extend(field(2, lb_endpoint));
        }
    }
    Message::new(ENDPOINT, name, &[field(2, locality)], " host=pod")
}

/// The `Metadata` of a subset.
fn labels(version: &str) -> Vec<u8> {
    entry("envoy.lb", entry("version", field(3, version)))
}

/// An entry of a map with the field number 1, as in `Struct` and `Metadata`.
fn entry(key: &str, value: Vec<u8>) -> Vec<u8> {
    field(1, [field(1, key), field(2, value)].concat())
}

fn socket_address(host: usize, port: usize) -> Vec<u8> {
    let ip = format!("127.0.0.{host}");
    field(1, [field(2, ip), integer(3, port)].concat())
}

fn ads() -> Vec<u8> {
    field(3, [])
}
