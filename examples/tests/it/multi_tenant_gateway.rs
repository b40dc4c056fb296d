//! The API of the example `multi_tenant_gateway`. `cargo xtask day` runs the example with Envoy.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use portolan_harness::{Program, exchange};
use serde_json::{Value, json};
use tempfile::TempDir;

const SHOP: &str = include_str!("../../tenant.json");

struct Gateway {
    api: String,
    admin: String,
    _program: Program,
}

impl Gateway {
    fn start(state: &TempDir) -> Self {
        fs::write(state.path().join("token"), "the-token-of-the-operators").unwrap();
        let state = state.path().to_str().unwrap();
        let args = ["--xds=127.0.0.1:0", "--admin=0", "--api=0", state];
        let mut program = Program::start(env!("CARGO_BIN_EXE_multi_tenant_gateway"), args);
        let mut address = |text| program.expect(text).rsplit(' ').next().unwrap().to_owned();
        Self {
            api: address("the API is at"),
            admin: address("the fleet is at"),
            _program: program,
        }
    }

    /// The status code and the body.
    fn call(&self, method: &str, tenant: &str, body: &str) -> (u16, String) {
        let response = exchange(&self.api, &format!("{method} /tenants/{tenant}"), &[], body);
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head[9..12].parse().unwrap(), body.to_owned())
    }

    /// The status of the host `www`.
    fn host(&self, tenant: &str) -> Value {
        let status: Value = serde_json::from_str(&self.call("GET", tenant, "").1).unwrap();
        status["hosts"]["www"].clone()
    }
}

#[test]
fn a_mistake_appears_only_in_the_status_of_its_tenant() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    assert_eq!(gateway.call("PUT", "shop", SHOP).0, 202);
    let blog = SHOP.replace("shop.example", "blog.example");
    let blog = blog.replace(":9001", ":9002");
    for (valid, invalid, error) in [
        (
            "blog.example",
            "shop.example",
            "is not blog.example or below",
        ),
        (
            r#""rules""#,
            r#""clients": ["10.0.0.0/8"], "rules""#,
            "needs a certificate",
        ),
        ("blog.example", "*.blog.example", "has a wildcard"),
        (
            r#""forward": "web""#,
            r#""forward": "../shop/web""#,
            "no such backend",
        ),
        (
            r#""prefix": "/admin""#,
            r#""regex": "/(""#,
            "unclosed group",
        ),
    ] {
        assert_eq!(
            gateway.call("PUT", "blog", &blog.replace(valid, invalid)).0,
            202
        );
        let (blog, shop) = (gateway.host("blog"), gateway.host("shop"));
        assert!(blog["text"].as_str().unwrap().contains(error), "{blog}");
        assert_eq!(shop["text"], "ACKed by 0 of 0 nodes");
    }
}

#[test]
fn a_tenant_cannot_list_the_endpoint_of_a_neighbour() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    let put_blog = |endpoint: &str| {
        let blog = SHOP.replace("shop.example", "blog.example");
        let blog = blog.replace("127.0.0.1:9001", endpoint);
        gateway.call("PUT", "blog", &blog).0
    };
    assert_eq!(gateway.call("PUT", "shop", SHOP).0, 202);
    assert_eq!(put_blog("127.0.0.1:9001"), 409);
    assert_eq!(put_blog("[::ffff:127.0.0.1]:9001"), 409);
    assert_eq!(put_blog("0.0.0.0:9001"), 400);
    assert_eq!(gateway.host("blog"), Value::Null);

    assert_eq!(gateway.call("PUT", "shop", SHOP).0, 202);
    assert_eq!(gateway.call("DELETE", "shop", "").0, 202);
    assert_eq!(put_blog("127.0.0.1:9001"), 202);
}

#[test]
fn the_edit_of_a_host_that_fails_is_undone() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    let foreign = r#"{"domain": "blog.example", "rules": []}"#;
    assert_eq!(gateway.call("PUT", "shop/hosts/www", foreign).0, 404);
    assert_eq!(gateway.call("PUT", "shop", SHOP).0, 202);
    assert_eq!(gateway.call("PUT", "shop/hosts/www", "{}").0, 400);
    let (_, verdict) = gateway.call("PUT", "shop/hosts/www", foreign);
    assert!(
        verdict.contains("is not shop.example or below"),
        "{verdict}"
    );
    assert_eq!(gateway.host("shop")["text"], "ACKed by 0 of 0 nodes");
}

#[test]
fn the_deletion_of_a_tenant_does_not_confirm_the_loss_of_another() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    let blog = r#"{"hosts": {"www": {"domain": "blog.example", "rules": []}}}"#;
    assert_eq!(gateway.call("PUT", "shop", SHOP).0, 202);
    assert_eq!(gateway.call("PUT", "blog", blog).0, 202);
    gateway.host("shop");
    fs::remove_file(state.path().join("tenants/shop.json")).unwrap();
    gateway.host("blog");
    assert_eq!(gateway.call("DELETE", "blog", "").0, 202);
    assert_eq!(
        gateway.call("PUT", "news", &blog.replace("blog", "news")).0,
        202
    );
    assert_eq!(gateway.host("news")["withheld"], true);
}

/// The tenant `shop`, whose host has a certificate and these networks.
fn shop_with_clients(clients: &[&str]) -> String {
    let issued = rcgen::generate_simple_self_signed(["*.shop.example".to_owned()]).unwrap();
    let mut shop: Value = serde_json::from_str(SHOP).unwrap();
    shop["certificates"] =
        json!({"all": {"chain": issued.cert.pem(), "key": issued.signing_key.serialize_pem()}});
    shop["hosts"]["www"]["certificate"] = json!("all");
    shop["hosts"]["www"]["clients"] = json!(clients);
    shop.to_string()
}

#[test]
fn a_malformed_or_repeated_network_fails_its_host() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    for (clients, expected) in [
        (&["10.2.0/24"][..], "is not ADDRESS/LENGTH"),
        (&["10.2.0.0/33"], "is not ADDRESS/LENGTH"),
        (&["10.2.0.0/24", "10.2.0.9/24"], "is repeated"),
        (&["2001:db8::/32", "2001:DB8:0::1/32"], "is repeated"),
        (
            &["0.0.0.0/0", "10.2.0.0/24", "10.2.0.9/32", "::/0"],
            "ACKed by 0 of 0 nodes",
        ),
    ] {
        assert_eq!(
            gateway.call("PUT", "shop", &shop_with_clients(clients)).0,
            202
        );
        let status = gateway.host("shop");
        assert!(
            status["text"].as_str().unwrap().contains(expected),
            "{status}"
        );
    }
}

#[test]
fn a_request_on_the_connection_of_another_host_gets_421() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    assert_eq!(gateway.call("PUT", "shop", &shop_with_clients(&[])).0, 202);
    let explain = |host: &str| {
        let target = format!(
            "GET /api/v1/groups/edge/explain?url=https://shop.example:10443/&header=host:{host}"
        );
        exchange(&gateway.admin, &target, &[], "")
    };
    // The configuration is served after its write to the disk.
    let deadline = Instant::now() + Duration::from_mins(1);
    while !explain("shop.example").contains("shop/web") {
        assert!(Instant::now() < deadline, "{}", explain("shop.example"));
        sleep(Duration::from_millis(20));
    }
    let answer = explain("api.shop.example");
    assert!(
        answer.contains("misdirected") && answer.contains("421"),
        "{answer}"
    );
}

#[test]
fn the_header_of_a_tenant_is_no_format() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    let mut shop: Value = serde_json::from_str(SHOP).unwrap();
    // The checks would deny this value as a format.
    shop["hosts"]["www"]["rules"][0]["headers"] = json!({"x-share": "100%"});
    assert_eq!(gateway.call("PUT", "shop", &shop.to_string()).0, 202);
    assert_eq!(gateway.host("shop")["text"], "ACKed by 0 of 0 nodes");
}

#[test]
fn tenants_survive_a_restart_and_the_last_one_can_leave() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    assert_eq!(gateway.call("PUT", "shop", SHOP).0, 202);
    assert_eq!(gateway.call("PUT", "shop", r#"{"host": {}}"#).0, 400);
    assert_eq!(gateway.call("PUT", "..%2Fshop", SHOP).0, 400);
    drop(gateway);

    let gateway = Gateway::start(&state);
    assert_eq!(gateway.host("shop")["text"], "ACKed by 0 of 0 nodes");
    assert_eq!(gateway.call("DELETE", "shop", "").0, 202);
    assert_eq!(gateway.call("DELETE", "shop", "").0, 404);
    assert_eq!(gateway.host("shop"), Value::Null);
    // The guard would deny each model without the last cluster, and so this host too.
    let host = r#"{"hosts": {"www": {"domain": "blog.example", "rules": []}}}"#;
    assert_eq!(gateway.call("PUT", "blog", host).0, 202);
    assert_eq!(gateway.host("blog")["text"], "ACKed by 0 of 0 nodes");
}

#[test]
fn a_path_parameter_does_not_pass_a_deny_rule() {
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    assert_eq!(gateway.call("PUT", "shop", SHOP).0, 202);
    let is_forwarded = |path: &str| {
        let url = format!("http://shop.example:10080{path}");
        let target = format!("GET /api/v1/groups/edge/explain?url={url}");
        exchange(&gateway.admin, &target, &[], "").contains("shop/web")
    };
    // The configuration is served after its write to the disk.
    let deadline = Instant::now() + Duration::from_mins(1);
    while !is_forwarded("/cart") && Instant::now() < deadline {
        sleep(Duration::from_millis(20));
    }
    assert_eq!(
        ["/cart%3Bx", "/admin", "/admin%3Bx"].map(is_forwarded),
        [true, false, false]
    );
}

#[test]
fn a_backend_that_only_stored_hosts_use_is_withheld_and_not_unused() {
    let document = |prefix: &str| {
        let mut document = json!({"hosts": {}, "backends": {"spare": {"endpoints": []}}});
        for name in (0..20).map(|number| format!("app{number}")) {
            let rule =
                json!({"path": {"prefix": "/"}, "action": {"forward": format!("{prefix}{name}")}});
            document["hosts"][&name] =
                json!({"domain": format!("{name}.shop.example"), "rules": [rule]});
            document["backends"][&name] = json!({"endpoints": ["127.0.0.1:9000"]});
        }
        document.to_string()
    };
    let state = TempDir::new().unwrap();
    let gateway = Gateway::start(&state);
    assert_eq!(gateway.call("PUT", "shop", &document("")).0, 202);
    // The configuration is served after its write to the disk.
    let target = "GET /api/v1/groups/edge/explain?url=http://app0.shop.example:10080/";
    let deadline = Instant::now() + Duration::from_mins(1);
    while !exchange(&gateway.admin, target, &[], "").contains("shop/app0") {
        assert!(Instant::now() < deadline);
        sleep(Duration::from_millis(20));
    }
    assert_eq!(gateway.call("PUT", "shop", &document("typo-")).0, 202);
    drop(gateway);

    let status = Gateway::start(&state).call("GET", "shop", "").1;
    let status: Value = serde_json::from_str(&status).unwrap();
    for kind in ["backends", "endpoints"] {
        assert_eq!(status[kind]["app0"]["withheld"], true, "{status}");
        assert_eq!(status[kind]["spare"]["text"], "not used by any group");
    }
}
