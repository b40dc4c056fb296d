//! Random listeners, and single changes of them. They draw from the same small pools as the requests, so that both meet often.

use fastrand::Rng;
use serde_json::{Value, json};

pub(crate) const CLUSTERS: [&str; 4] = ["a", "b", "c", "d"];
const FILTERS: [&str; 3] = ["auth", "limit", "audit"];
const DOMAINS: &[&str] = &[
    "*",
    "shop.test",
    "Pay.Test",
    "*.shop.test",
    "*.eu.shop.test",
    "*-beta.test",
    "api.*",
    "api.eu.*",
    "shop.test:81",
    "pay.test:*",
    "dot.test.",
];
const SERVER_NAMES: &[&str] = &[
    "shop.test",
    "Pay.Test",
    "*.shop.test",
    "*.eu.shop.test",
    "*.test",
    "a.shop.test",
];
pub(crate) const SEGMENTS: &[&str] = &["api", "api", "v1", "v2", "a", "Api", "img", "12", "a.png"];
const REGEXES: &[&str] = &[
    "/api/v[0-9]+(/.*)?",
    "/[a-z]+",
    r".*\.png",
    "/(api|img)/[^/]+",
    r"/\d{1,2}",
    "(?i)/API.*",
    "/a|/v1/.*",
    "^/api/?$",
    "/apix?/.*",
    r"/api\b.*",
    "/[^a].*",
];
const TEMPLATES: &[&str] = &[
    "/api/{x}",
    "/{x}/v1/**",
    "/img/{x=**}",
    "/{x=api/*}/a",
    "/*/{x}.png",
];
pub(crate) const HEADERS: &[&str] = &["x-a", "x-b", "X-A", "x_c", "user-agent"];
pub(crate) const VALUES: &[&str] = &[
    "1", "7", "12", "-3", "+7", "07", "on", "On", "one", "a", "b", "a,b", "",
];

pub(crate) struct Dice {
    pub(crate) rng: Rng,
    routes: usize,
    pub(crate) port: u16,
    /// The transport socket for TLS.
    tls: Value,
}

pub(crate) fn typed(name: &str, mut fields: Value) -> Value {
    fields["@type"] = format!("type.googleapis.com/envoy.{name}").into();
    fields
}

fn extension(name: &str, message: &str, fields: Value) -> Value {
    json!({"name": name, "typed_config": typed(&format!("extensions.{message}"), fields)})
}

fn response_header(name: &str, value: &str) -> Value {
    json!({"header": {"key": name, "value": value}})
}

impl Dice {
    pub(crate) fn new(seed: u64, port: u16, tls: Value) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            routes: 0,
            port,
            tls,
        }
    }

    pub(crate) fn pick<T: Copy>(&mut self, pool: &[T]) -> T {
        pool[self.rng.usize(..pool.len())]
    }

    pub(crate) fn one_in(&mut self, n: u32) -> bool {
        self.rng.u32(..n) == 0
    }

    /// A listener without its name and address.
    pub(crate) fn listener(&mut self) -> Value {
        if !self.one_in(4) {
            let is_tls = self.one_in(5);
            return json!({"filter_chains": [self.chain("only", is_tls)]});
        }
        let mut names = SERVER_NAMES.to_vec();
        self.rng.shuffle(&mut names);
        let mut chains = Vec::new();
        for (at, name) in names.into_iter().take(self.rng.usize(1..5)).enumerate() {
            let mut matcher = match (at, self.rng.u8(..3)) {
                (0, 0) => json!({}),
                (0, 1) => json!({"transport_protocol": "raw_buffer"}),
                _ => json!({"server_names": [name]}),
            };
            let is_tls = matcher.get("server_names").is_some() || self.one_in(3);
            match self.rng.u8(..16) {
                0 => matcher["destination_port"] = self.pick(&[self.port, 1]).into(),
                1 | 2 => {
                    let (address, len) =
                        self.pick(&[("127.0.0.0", 8), ("127.1.0.0", 16), ("10.0.0.0", 8)]);
                    matcher["prefix_ranges"] =
                        json!([{"address_prefix": address, "prefix_len": len}]);
                }
                3 => matcher["transport_protocol"] = "tls".into(),
                4 if self.one_in(3) => matcher["application_protocols"] = json!(["h2"]),
                5..12 if !is_tls => {
                    matcher["application_protocols"] = json!([self.pick(&["http/1.1", "h2c"])]);
                }
                _ => {}
            }
            let mut chain = self.chain(&format!("chain{at}"), is_tls);
            chain["filter_chain_match"] = matcher;
            chains.push(chain);
        }
        let inspector = extension(
            "inspector",
            "filters.listener.tls_inspector.v3.TlsInspector",
            json!({}),
        );
        let mut inspectors = vec![inspector];
        if !self.one_in(3) {
            inspectors.push(self.http_inspector());
        }
        let mut listener = json!({"filter_chains": chains, "listener_filters": inspectors});
        if !self.one_in(4) {
            let is_tls = !self.one_in(3);
            listener["default_filter_chain"] = self.chain("default", is_tls);
        }
        listener
    }

    fn http_inspector(&mut self) -> Value {
        let message = "filters.listener.http_inspector.v3.HttpInspector";
        let mut inspector = extension("http", message, json!({}));
        if self.one_in(3) {
            // The end of a range is excluded, so only the first range has the port.
            let start = u32::from(self.port) - self.rng.u32(..2);
            inspector["filter_disabled"] =
                json!({"destination_port_range": {"start": start, "end": start + 1}});
        }
        inspector
    }

    fn chain(&mut self, name: &str, is_tls: bool) -> Value {
        let filter = match is_tls && self.one_in(6) {
            true => {
                let fields = json!({"stat_prefix": "tcp", "cluster": self.pick(&CLUSTERS)});
                extension("tcp", "filters.network.tcp_proxy.v3.TcpProxy", fields)
            }
            false => extension(
                "http",
                "filters.network.http_connection_manager.v3.HttpConnectionManager",
                self.manager(name),
            ),
        };
        let mut chain = json!({"name": name, "filters": [filter]});
        if is_tls {
            chain["transport_socket"] = self.tls.clone();
        }
        chain
    }

    /// Responses name their chain, virtual host, route and filters.
    fn manager(&mut self, chain: &str) -> Value {
        let mut filters = Vec::new();
        for name in FILTERS.into_iter().take(self.rng.usize(..=3)) {
            let mutations = json!({"mutations": {"response_mutations": [{"append": response_header("x-ran", name)}]}});
            let mut filter = extension(
                name,
                "filters.http.header_mutation.v3.HeaderMutation",
                mutations,
            );
            filter["disabled"] = self.one_in(4).into();
            filters.push(filter);
        }
        filters.push(extension(
            "router",
            "filters.http.router.v3.Router",
            json!({}),
        ));
        let mut domains = DOMAINS[1..].to_vec();
        self.rng.shuffle(&mut domains);
        domains.extend((!self.one_in(4)).then_some("*"));
        let hosts: Vec<_> = (0..self.rng.usize(1..4))
            .map(|at| self.host(at, &domains.split_off(domains.len() - 3)))
            .collect();
        let table = json!({
            "virtual_hosts": hosts,
            "validate_clusters": false,
            "ignore_port_in_host_matching": self.one_in(5),
            "ignore_path_parameters_in_path_matching": self.one_in(5),
            "typed_per_filter_config": self.switches(),
            "response_headers_to_add": [response_header("x-route", "%ROUTE_NAME%"), response_header("x-details", "%RESPONSE_CODE_DETAILS%")],
        });
        let mut manager = json!({"stat_prefix": "http", "server_name": chain, "http_filters": filters, "route_config": table});
        for _ in 0..self.rng.u8(..5) {
            self.toggle_option(&mut manager);
        }
        manager
    }

    fn toggle_option(&mut self, manager: &mut Value) {
        let (name, value) = match self.rng.u8(..11) {
            0 | 1 => ("normalize_path", json!(true)),
            2 => ("merge_slashes", json!(true)),
            3 => ("path_with_escaped_slashes_action", json!(self.rng.u8(1..5))),
            4 if manager.get("strip_matching_host_port").is_none() => {
                ("strip_any_host_port", json!(true))
            }
            5 if manager.get("strip_any_host_port").is_none() => {
                ("strip_matching_host_port", json!(true))
            }
            6 => ("use_remote_address", json!(true)),
            7 => ("xff_num_trusted_hops", json!(1)),
            8 => (
                "common_http_protocol_options",
                json!({"headers_with_underscores_action": self.rng.u8(1..3)}),
            ),
            9 => (
                "scheme_header_transformation",
                json!({"scheme_to_overwrite": self.pick(&["http", "https"])}),
            ),
            _ => ("strip_trailing_host_dot", json!(true)),
        };
        if manager
            .as_object_mut()
            .and_then(|it| it.remove(name))
            .is_none()
        {
            manager[name] = value;
        }
    }

    fn host(&mut self, at: usize, domains: &[&str]) -> Value {
        let mut routes: Vec<_> = (0..self.rng.usize(1..8)).map(|_| self.route()).collect();
        if !self.one_in(3) {
            routes.push(self.route_with(json!({"prefix": "/"})));
        }
        let name = format!("host{at}");
        json!({
            "name": name,
            "domains": domains,
            "routes": routes,
            "require_tls": if self.one_in(12) { "ALL" } else { "NONE" },
            "typed_per_filter_config": self.switches(),
            "response_headers_to_add": [response_header("x-host", &name)],
        })
    }

    fn switches(&mut self) -> Value {
        let own = typed(
            "extensions.filters.http.header_mutation.v3.HeaderMutationPerRoute",
            json!({}),
        );
        let config = match self.rng.u8(..12) {
            0 | 1 => typed("config.route.v3.FilterConfig", json!({"disabled": true})),
            2 => typed("config.route.v3.FilterConfig", json!({"config": own})),
            3 => own,
            _ => return json!({}),
        };
        json!({self.pick(&FILTERS): config})
    }

    fn plain_path(&mut self) -> String {
        let count = self.pick(&[1, 1, 1, 2, 2]);
        (0..count)
            .map(|_| format!("/{}", self.pick(SEGMENTS)))
            .collect()
    }

    fn route(&mut self) -> Value {
        let mut matcher = match self.rng.u8(..12) {
            0 | 1 => json!({"prefix": "/"}),
            2 | 3 => json!({"prefix": self.plain_path()}),
            4 => json!({"prefix": self.plain_path() + "/"}),
            5 | 6 => json!({"path": self.plain_path()}),
            7 | 8 => json!({"path_separated_prefix": self.plain_path()}),
            9 | 10 => json!({"safe_regex": {"regex": self.pick(REGEXES)}}),
            _ => {
                let (name, fields) = (
                    "envoy.path.match.uri_template.uri_template_matcher",
                    json!({"path_template": self.pick(TEMPLATES)}),
                );
                json!({"path_match_policy": extension(name, "path.match.uri_template.v3.UriTemplateMatchConfig", fields)})
            }
        };
        matcher["case_sensitive"] = (!self.one_in(5)).into();
        for _ in 0..self.pick(&[0, 0, 1, 1, 2]) + u8::from(matcher["prefix"] == "/") {
            self.add_condition(&mut matcher);
        }
        self.route_with(matcher)
    }

    fn string_match(&mut self) -> Value {
        let value = self.pick(&VALUES[..VALUES.len() - 1]);
        match self.pick(&["exact", "exact", "prefix", "suffix", "contains", "regex"]) {
            "regex" => {
                json!({"safe_regex": {"regex": self.pick(&["[0-9]+", "o.*", ".?", "a|b", ".."])}})
            }
            how => json!({how: value, "ignore_case": self.one_in(4)}),
        }
    }

    fn add_condition(&mut self, matcher: &mut Value) {
        let name = self.pick(HEADERS);
        let (list, mut condition) = match self.rng.u8(..20) {
            0..=5 => (
                "headers",
                json!({"name": name, "string_match": self.string_match()}),
            ),
            6 | 7 => (
                "headers",
                json!({"name": name, "present_match": self.rng.bool()}),
            ),
            8 => (
                "headers",
                json!({"name": name, "range_match": {"start": self.rng.i8(-4..2), "end": self.rng.i8(7..14)}}),
            ),
            9 | 10 => (
                "headers",
                json!({"name": ":method", "string_match": {"exact": self.pick(&["GET", "POST"])}}),
            ),
            11 => {
                let (name, value) = self.pick(&[
                    (":authority", "shop"),
                    ("host", "shop"),
                    (":path", "a"),
                    (":scheme", "s"),
                    ("x-forwarded-proto", "s"),
                ]);
                (
                    "headers",
                    json!({"name": name, "string_match": {"contains": value}}),
                )
            }
            12..=14 => (
                "query_parameters",
                json!({"name": self.pick(&["q", "r"]), "string_match": self.string_match()}),
            ),
            15 => (
                "query_parameters",
                json!({"name": self.pick(&["q", "r"]), "present_match": self.rng.bool()}),
            ),
            16 | 17 => (
                "cookies",
                json!({"name": "c", "string_match": self.string_match(), "invert_match": self.one_in(3)}),
            ),
            18 => return matcher["grpc"] = json!({}),
            _ => {
                return matcher["runtime_fraction"] =
                    json!({"default_value": {"numerator": self.pick(&[0, 50, 100])}});
            }
        };
        if list == "headers" {
            condition["invert_match"] = self.one_in(4).into();
            condition["treat_missing_header_as_empty"] = self.one_in(5).into();
        }
        let mut all = matcher[list].as_array().cloned().unwrap_or_default();
        all.push(condition);
        matcher[list] = all.into();
    }

    fn route_with(&mut self, matcher: Value) -> Value {
        self.routes += 1;
        let is_template = matcher.get("path_match_policy").is_some();
        let (kind, action) = self.action(is_template);
        json!({"name": format!("route{}", self.routes), "match": matcher, kind: action, "typed_per_filter_config": self.switches()})
    }

    fn substitution(&mut self) -> Value {
        let (pattern, to) = self.pick(&[
            ("^/api/(.*)$", r"/\1"),
            ("a", "bb"),
            ("^/([^/]+)/([^/]*)", r"/\2/\1"),
            ("[0-9]*$", "-"),
            (r"\.png", r"\0.gz"),
        ]);
        json!({"pattern": {"regex": pattern}, "substitution": to})
    }

    fn action(&mut self, is_template: bool) -> (&'static str, Value) {
        let mut action = match self.rng.u8(..24) {
            0 | 1 => {
                return (
                    "direct_response",
                    json!({"status": self.pick(&[200, 403, 404])}),
                );
            }
            2..=5 => return ("redirect", self.redirect(is_template)),
            6 => json!({"cluster_header": "x-b"}),
            7 if self.one_in(3) => {
                json!({"cluster": "missing", "cluster_not_found_response_code": self.rng.u8(..3)})
            }
            8 | 9 => {
                let mut cluster = |name| json!({"name": name, "weight": self.rng.u8(..2), "typed_per_filter_config": self.switches()});
                json!({"weighted_clusters": {"clusters": [cluster("a"), cluster("b"), {"name": "c", "weight": 1}]}})
            }
            _ => json!({"cluster": self.pick(&CLUSTERS)}),
        };
        match (self.rng.u8(..6), is_template) {
            (0 | 1, true) => {
                let (name, fields) = (
                    "envoy.path.rewrite.uri_template.uri_template_rewriter",
                    json!({"path_template_rewrite": self.pick(&["/t/{x}", "/{x}/u"])}),
                );
                action["path_rewrite_policy"] = extension(
                    name,
                    "path.rewrite.uri_template.v3.UriTemplateRewriteConfig",
                    fields,
                );
            }
            (0 | 1, false) => action["prefix_rewrite"] = self.pick(&["/", "/new", "/new/"]).into(),
            (2, false) => action["regex_rewrite"] = self.substitution(),
            _ => {}
        }
        match self.rng.u8(..16) {
            0 => action["host_rewrite_literal"] = "inner.test".into(),
            1 => action["host_rewrite_header"] = "x-a".into(),
            2 => {
                action["host_rewrite_path_regex"] =
                    json!({"pattern": {"regex": "^/([a-z]*).*$"}, "substitution": r"\1"})
            }
            _ => {}
        }
        ("route", action)
    }

    fn redirect(&mut self, is_template: bool) -> Value {
        let mut redirect = json!({"response_code": self.rng.u8(..5), "strip_query": self.one_in(3), "port_redirect": self.pick(&[0, 0, 8443]), "host_redirect": self.pick(&["", "", "new.test"])});
        match self.rng.u8(..4) {
            0 => redirect["https_redirect"] = true.into(),
            1 => redirect["scheme_redirect"] = self.pick(&["http", "https"]).into(),
            _ => {}
        }
        match self.rng.u8(..5) {
            0 | 1 => redirect["path_redirect"] = self.pick(&["/to", "to", "/to?own=1"]).into(),
            2 if !is_template => redirect["prefix_rewrite"] = self.pick(&["/", "/new/"]).into(),
            3 if !is_template => redirect["regex_rewrite"] = self.substitution(),
            _ => {}
        }
        redirect
    }

    /// Plants one change. It can be without effect, for example in a shadowed route.
    pub(crate) fn change(&mut self, listener: &mut Value) {
        let chain = self.element(&mut listener["filter_chains"]);
        if chain["filter_chain_match"].get("server_names").is_some() && self.one_in(4) {
            return chain["filter_chain_match"]["server_names"] = json!(["*.a.shop.test"]);
        }
        let manager = &mut chain["filters"][0]["typed_config"];
        if manager.get("cluster").is_some() {
            return manager["cluster"] = self.pick(&CLUSTERS).into();
        }
        match self.rng.u8(..16) {
            0 | 1 => self.toggle_option(manager),
            2 if manager["http_filters"][1].is_object() => {
                manager["http_filters"][0]["disabled"] =
                    (manager["http_filters"][0]["disabled"] == false).into()
            }
            3 => {
                let option = &mut manager["route_config"][self.pick(&[
                    "ignore_port_in_host_matching",
                    "ignore_path_parameters_in_path_matching",
                ])];
                *option = (*option == false).into();
            }
            _ => {
                let host = self.element(&mut manager["route_config"]["virtual_hosts"]);
                self.change_host(host);
            }
        }
    }

    fn change_host(&mut self, host: &mut Value) {
        match self.rng.u8(..12) {
            0 => return *self.element(&mut host["domains"]) = "none.test".into(),
            1 => return host["typed_per_filter_config"] = self.switches(),
            _ => {}
        }
        let routes = host["routes"].as_array_mut().expect("a host has routes");
        let (at, other) = (
            self.rng.usize(..routes.len()),
            self.rng.usize(..routes.len()),
        );
        match self.rng.u8(..8) {
            0 => drop(routes.remove(at)),
            1 => routes.insert(at, self.route()),
            2 => routes.swap(at, other),
            3 => routes[at] = self.route(),
            4 => self.add_condition(&mut routes[at]["match"]),
            5 => {
                routes[at]["match"]["case_sensitive"] =
                    (routes[at]["match"]["case_sensitive"] == false).into()
            }
            6 => routes[at]["typed_per_filter_config"] = self.switches(),
            _ => routes[at] = self.route_with(routes[at]["match"].clone()),
        }
    }

    fn element<'v>(&mut self, list: &'v mut Value) -> &'v mut Value {
        let at = self.rng.usize(..list.as_array().map_or(1, Vec::len));
        &mut list[at]
    }
}
