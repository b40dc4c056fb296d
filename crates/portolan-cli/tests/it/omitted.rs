//! The warning about resources that the store omits.

use std::fs;

use portolan::core::well_known::{ROUTE, SECRET};
use tempfile::TempDir;

use crate::serve::{Server, write};

/// Serves three versions of routes with an `ext_authz` context, beside an SDS secret. Returns the server's output.
async fn output(options: &[&str]) -> Vec<String> {
    let directory = TempDir::new().unwrap();
    let state = TempDir::new().unwrap();
    let path = directory.path();
    let write_routes = |version: &str| {
        let text = format!(
            "
- '@type': {SECRET}
  name: token
  generic_secret: {{ secret: {{ inline_string: walnut }} }}
- '@type': {ROUTE}
  name: routes
  typed_per_filter_config:
    authz:
      '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
      check_settings: {{ context_extensions: {{ tenant: walnut-{version} }} }}
"
        );
        fs::write(path.join("routes.yaml"), text).unwrap();
        write(path, "clusters.yaml", &[version]);
    };
    write_routes("first");
    let store = state.path().join("state.db");
    let options = [&["--store", store.to_str().unwrap()], options].concat();
    let server = Server::start_with(path, &options);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["first"]);
    for version in ["second", "third"] {
        write_routes(version);
        while client.accept_names().await != [version] {}
    }
    drop(client);
    server.program.signal("INT");
    server.program.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_warning_names_the_field_of_omitted_routes_but_not_its_value() {
    let lines = output(&[]).await;
    let warnings = Vec::from_iter(lines.iter().filter(|line| line.contains("store omits")));
    assert_eq!(warnings.len(), 1, "{lines:#?}");
    let field = "typed_per_filter_config.authz.check_settings.context_extensions.tenant";
    for text in ["WARN", "routes", field, "--store-secrets"] {
        assert!(warnings[0].contains(text), "no {text:?} in {warnings:?}");
    }
    assert!(!lines.concat().contains("walnut"), "{lines:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_with_secrets_does_not_warn() {
    let lines = output(&["--store-secrets"]).await;
    assert!(!lines.concat().contains("store omits"), "{lines:#?}");
}
