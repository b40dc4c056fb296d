//! The changes that pass invalid files in `portolan serve`, and the blank files that make a folder invalid.

use std::fs;
use std::path::Path;
use std::process::Command;

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, ROUTE, SECRET};
use portolan_harness::{Authority, Delta, Identity};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::losses::await_folders;
use crate::operate::{eventually, serve};
use crate::serve::{Server, write};

const SERVICES: [&str; 3] = ["api", "db", "web"];

fn put(directory: &Path, file: &str, resources: &Value) {
    fs::write(directory.join(file), resources.to_string()).unwrap();
}

/// The clusters of [`SERVICES`], with one endpoint each.
fn services(ports: [u32; 3]) -> Value {
    let mut resources = Vec::new();
    for (name, port) in SERVICES.into_iter().zip(ports) {
        let address = json!({"socket_address": {"address": "127.0.0.1", "port_value": port}});
        let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": address}}]}]);
        let eds = json!({"eds_config": {"ads": {}}});
        resources.extend([
            json!({"@type": CLUSTER.as_str(), "name": name, "type": "EDS", "eds_cluster_config": eds}),
            json!({"@type": ENDPOINT.as_str(), "cluster_name": name, "endpoints": endpoints}),
        ]);
    }
    resources.into()
}

/// One host for each cluster. The host `blocked` rejects `/admin`.
fn routes(clusters: &[&str], blocked: &str) -> Value {
    let host = |name: &&str| {
        let mut routes = vec![json!({"match": {"prefix": "/"}, "route": {"cluster": name}})];
        if *name == blocked {
            let block = json!({"match": {"prefix": "/admin"}, "direct_response": {"status": 403}});
            routes.insert(0, block);
        }
        json!({"name": name, "domains": [name], "routes": routes})
    };
    let hosts = Vec::from_iter(clusters.iter().map(host));
    json!({"@type": ROUTE.as_str(), "name": "routes", "virtual_hosts": hosts})
}

/// Routes with a missing cluster, which also restrict the requests for `api`.
fn invalid_routes() -> Value {
    routes(&["api", "db", "web", "missing"], "api")
}

fn certificate(name: &str) -> Value {
    certificate_of(name, &Identity::localhost())
}

fn certificate_of(name: &str, identity: &Identity) -> Value {
    let certificate = json!({
        "certificate_chain": {"inline_string": identity.chain()},
        "private_key": {"inline_string": identity.key()},
    });
    json!({"@type": SECRET.as_str(), "name": name, "tls_certificate": certificate})
}

fn authority() -> Value {
    bundle(Identity::localhost().chain())
}

fn bundle(pem: &str) -> Value {
    let context = json!({"trusted_ca": {"inline_string": pem}});
    json!({"@type": SECRET.as_str(), "name": "ca", "validation_context": context})
}

/// Shared services, and routes in this file. The folder `edge` exists.
fn gateway(routes_file: &str) -> TempDir {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    fs::create_dir(path.join("edge")).unwrap();
    put(path, "edge/nothing.json", &json!([]));
    put(path, "services.json", &services([1, 1, 1]));
    put(path, routes_file, &routes(&SERVICES, ""));
    directory
}

/// A node that has ACKed its clusters and these resources. Also returns the versions of these resources.
async fn subscriber(
    server: &Server,
    group: &str,
    type_url: &TypeUrl,
    names: &[&str],
) -> (Delta, Vec<String>) {
    let mut client = server.client(group).await;
    client.accept_names().await;
    client.subscribe(type_url, names);
    let mut resources = client.accept().await.unwrap().resources;
    resources.sort_by(|one, other| one.name.cmp(&other.name));
    assert_eq!(resources.len(), names.len());
    (
        client,
        Vec::from_iter(resources.into_iter().map(|one| one.version)),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn valid_endpoints_pass_invalid_files_unless_these_restrict_their_requests() {
    for (file, group) in [("routes.json", "other"), ("edge/routes.json", "edge")] {
        let directory = gateway(file);
        let path = directory.path();
        let (server, url) = serve(path, &[]);
        let (mut client, before) = subscriber(&server, group, &ENDPOINT, &SERVICES).await;

        put(path, file, &invalid_routes());
        put(path, "services.json", &services([2, 99_999, 2]));
        assert_eq!(client.accept_names().await, ["web"], "{file}");
        let (code, status) = eventually(&url, &["status"], "except for 2 (api, db)");
        assert!(code == 1 && status.contains("freezes \"api\""), "{status}");
        let (_, now) = subscriber(&server, group, &ENDPOINT, &SERVICES).await;
        assert!(now[..2] == before[..2] && now[2] != before[2], "{file}");

        // The endpoints that have passed stay when a later edit freezes them.
        put(path, file, &routes(&["api", "db", "web", "missing"], "web"));
        assert_eq!(client.accept_names().await, ["api"], "{file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_groups_own_valid_certificates_pass_a_file_that_does_not_parse() {
    let directory = gateway("routes.json");
    let path = directory.path();
    let shared = || {
        json!([
            authority(),
            certificate("own"),
            certificate("site"),
            certificate("torn")
        ])
    };
    put(path, "secrets.json", &shared());
    put(path, "edge/own.json", &certificate("own"));
    let (server, url) = serve(path, &[]);
    let (_, endpoints) = subscriber(&server, "edge", &ENDPOINT, &SERVICES).await;
    let (mut client, _) =
        subscriber(&server, "edge", &SECRET, &["ca", "own", "site", "torn"]).await;

    // The folder's certificate moves into the file that does not parse.
    fs::write(path.join("edge/moved.json"), "{ nope").unwrap();
    fs::remove_file(path.join("edge/own.json")).unwrap();
    put(path, "services.json", &services([2, 2, 2]));
    let mut renewed = shared();
    renewed[3]["tls_certificate"]["private_key"]["inline_string"] =
        Identity::localhost().key().into();
    put(path, "secrets.json", &renewed);
    assert_eq!(client.accept_names().await, ["site"]);
    let (_, status) = eventually(&url, &["status"], "only renewed certificates");
    assert!(
        status.contains("Endpoints and trust bundles are frozen too."),
        "{status}"
    );
    assert_eq!(
        subscriber(&server, "edge", &ENDPOINT, &SERVICES).await.1,
        endpoints
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_of_a_new_authority_waits_for_its_frozen_trust_bundle() {
    // All authorities have the same name.
    let [old, new, public, other_public] = std::array::from_fn(|_| Authority::default());
    let issued = |name: &str, by: &Authority| certificate_of(name, &by.issue(&["localhost"]));
    let secrets = |roots: &str, [mesh, renewed, site]: [&Authority; 3]| {
        json!([
            bundle(roots),
            issued("mesh", mesh),
            issued("renewed", renewed),
            issued("site", site)
        ])
    };
    let directory = gateway("routes.json");
    let path = directory.path();
    let first = secrets(&old.pem(), [&old, &old, &public]);
    put(path, "secrets.json", &first);
    let (server, url) = serve(path, &[]);
    let names = ["ca", "mesh", "renewed", "site"];
    let (mut client, _) = subscriber(&server, "edge", &SECRET, &names).await;
    fs::write(path.join("other.json"), "{ nope").unwrap();
    eventually(&url, &["status"], "only renewed certificates");

    // No bundle has the authority of the site, so its issuer may change.
    let without_root = secrets(&old.pem(), [&new, &old, &other_public]);
    put(path, "secrets.json", &without_root);
    assert_eq!(client.accept_names().await, ["renewed", "site"]);

    let both = [old.pem(), new.pem()].concat();
    let with_root = secrets(&both, [&new, &old, &other_public]);
    put(path, "secrets.json", &with_root);
    assert_eq!(client.accept_names().await, ["renewed", "site"]);

    fs::remove_file(path.join("other.json")).unwrap();
    assert_eq!(client.accept_names().await, ["ca", "mesh"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_group_takes_endpoints_and_certificates_from_files_that_are_invalid_at_the_start()
{
    let (directory, state) = (gateway("routes.json"), TempDir::new().unwrap());
    let path = directory.path();
    put(path, "secrets.json", &certificate("site"));
    // The store omits the certificate, so only this reference shows that the group needs it.
    let tls = json!({
        "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
        "common_tls_context": {
            "tls_certificate_sds_secret_configs": [{"name": "site", "sds_config": {"ads": {}}}],
        },
    });
    let socket = json!({"name": "tls", "typed_config": tls});
    let user = json!({"@type": CLUSTER.as_str(), "name": "tls", "transport_socket": socket});
    put(path, "tls.json", &user);
    let store = state.path().join("state.db");
    let options = ["--store", store.to_str().unwrap()];
    let (server, url) = serve(path, &options);
    subscriber(&server, "edge", &ENDPOINT, &SERVICES).await;
    eventually(&url, &["history", "edge"], "served");
    drop(server);

    put(path, "routes.json", &invalid_routes());
    let (server, url) = serve(path, &options);
    let (mut client, _) = subscriber(&server, "edge", &ENDPOINT, &SERVICES).await;
    put(path, "services.json", &services([2, 99_999, 2]));
    assert_eq!(client.accept_names().await, ["web"]);
    eventually(&url, &["status"], "except for 2 (api, db)");

    client.subscribe(&SECRET, &["site"]);
    assert_eq!(client.accept_names().await, ["site"]);
    fs::write(path.join("routes.json"), "{ nope").unwrap();
    put(path, "services.json", &services([3, 3, 3]));
    put(path, "secrets.json", &certificate("site"));
    assert_eq!(client.accept_names().await, ["site"]);
    let (_, status) = eventually(&url, &["status"], "have errors; only renewed");
    assert!(!status.contains("secrets are frozen"), "{status}");
    put(path, "routes.json", &routes(&SERVICES, ""));
    assert_eq!(client.accept_names().await, SERVICES);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_starts_with_a_blank_file_is_not_served_unless_it_is_stored() {
    let state = TempDir::new().unwrap();
    let store = state.path().join("state.db");
    for options in [&[][..], &["--store", store.to_str().unwrap()]] {
        let directory = TempDir::new().unwrap();
        let path = directory.path();
        fs::create_dir(path.join("edge")).unwrap();
        write(path, "all.yaml", &["web"]);
        write(path, "blank.yaml", &[]);
        write(path, "edge/own.yaml", &[]);
        let (mut server, _) = serve(path, options);
        assert_eq!(server.client("other").await.accept_names().await, ["web"]);
        let mut edge = server.client("edge").await;
        server.program.expect("the files for this group");
        write(path, "edge/own.yaml", &["own"]);
        assert_eq!(edge.accept_names().await, ["own", "web"]);

        // A new file of a served folder has had no resources that could be lost.
        write(path, "edge/later.yaml", &[]);
        write(path, "all.yaml", &["web", "more"]);
        assert_eq!(edge.accept_names().await, ["more"]);
    }
}

/// Serves these files with a store, and restarts with a blank `edge/own.json`. Returns whether the folder is then valid.
async fn is_valid_after_restart(files: &[(&str, Value)], options: &[&str]) -> bool {
    let (directory, state) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (path, store) = (directory.path(), state.path().join("state.db"));
    let options = [&["--store", store.to_str().unwrap()], options].concat();
    let has_folder = files.iter().any(|(file, _)| file.starts_with("edge/"));
    if has_folder {
        fs::create_dir(path.join("edge")).unwrap();
    }
    write(path, "all.yaml", &["web"]);
    for (file, resources) in files {
        put(path, file, resources);
    }
    let (server, url) = serve(path, &options);
    let mut client = server.client("edge").await;
    client.accept_names().await;
    eventually(&url, &["history", "edge"], "served");
    if has_folder {
        await_folders(&store, r#"["edge"]"#).await;
    }
    drop((server, client));

    fs::create_dir_all(path.join("edge")).unwrap();
    fs::write(path.join("edge/own.json"), "").unwrap();
    let (mut server, _) = serve(path, &options);
    server.program.find("[blank]").contains("warning[blank]")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_excuses_a_blank_file_only_if_it_has_the_secrets_that_the_file_may_have_replaced() {
    let own = ("edge/own.json", certificate("site"));
    let replaced = [("site.json", certificate("site")), own];
    assert!(!is_valid_after_restart(&replaced, &[]).await);
    assert!(is_valid_after_restart(&replaced, &["--store-secrets"]).await);
    assert!(is_valid_after_restart(&[("edge/site.json", certificate("site"))], &[]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_omits_an_inline_key_excuses_a_blank_file_only_if_nothing_is_lost() {
    let with_key = |file| {
        let tls = json!({
            "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
            "common_tls_context": {"tls_certificates": [certificate("")["tls_certificate"]]},
        });
        let socket = json!({"name": "tls", "typed_config": tls});
        let cluster = json!({"@type": CLUSTER.as_str(), "name": "tls", "transport_socket": socket});
        (file, cluster)
    };
    let (shared, own) = (with_key("tls.json"), with_key("edge/own.json"));
    assert!(!is_valid_after_restart(&[shared.clone(), own.clone()], &[]).await);
    assert!(!is_valid_after_restart(&[own], &[]).await);
    assert!(is_valid_after_restart(&[shared, ("edge/own.json", json!([]))], &[]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_does_not_excuse_a_blank_file_in_a_folder_that_was_never_served() {
    assert!(!is_valid_after_restart(&[], &[]).await);
}

#[test]
fn check_fails_for_a_blank_file_only_in_a_folder() {
    let check = |file: &str, text: &str| {
        let directory = gateway("routes.json");
        fs::write(directory.path().join(file), text).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_portolan"));
        let output = command.arg("check").arg(directory.path()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    };
    let without_keys = ["", " \r\n\r\n", "\u{feff}", "\u{feff}# later\r\n", "---\n"];
    let without_lists = [
        "resources:\n",
        "version_info: '1'\nresources: null",
        "static_resources:\n  clusters:\n",
    ];
    for blank in without_keys.into_iter().chain(without_lists) {
        let (code, text) = check("edge/own.yaml", blank);
        assert!(
            code == 1 && text.contains("error[blank]"),
            "{blank:?}: {text}"
        );
        let (code, text) = check("shared.yaml", blank);
        assert!(
            code == 0 && text.contains("warning[blank]"),
            "{blank:?}: {text}"
        );
    }
    assert_eq!(check("edge/own.yaml", "resources: []").0, 0);
}
