//! Warns when a store omits a resource because of an inline secret. An operator would otherwise only learn it from a restart without
//! the source, when new proxies do not receive the resource.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use portolan_core::internal::{LogLimit, REDACTED, lock};
use portolan_core::well_known::SECRET;
use portolan_core::{Name, Resource, TypeUrl};
use portolan_files::Printer;
use serde_json::Value;

/// The number of reported resources at which the memory of them starts again.
const MAX_REPORTED: usize = 1 << 14;

/// The start of [`REDACTED`] in Base64, as JSON has it in a field of bytes.
const REDACTED_BYTES: &str = "W3JlZGFjdGVk";

/// The printer also hides these fields, which only locate a secret or name its owner.
const IDENTIFIERS: [&str; 4] = [
    ".filename",
    ".environment_variable",
    ".watched_directory.path",
    ".client",
];

/// The warnings of all groups and both stores. Groups share most resources, so a name is reported only once.
#[derive(Debug)]
pub(crate) struct OmissionWarnings {
    start: Instant,
    state: Mutex<OmissionState>,
}

#[derive(Debug, Default)]
struct OmissionState {
    reported: HashSet<(TypeUrl, Name)>,
    limit: LogLimit,
}

impl OmissionWarnings {
    /// This decodes each resource that it reports, so call it only on a thread that may block.
    pub(crate) fn report(&self, omitted: &[Resource]) {
        for resource in omitted {
            let line = lock(&self.state).next_line(resource, self.start.elapsed());
            let Some(suppressed) = line else {
                continue;
            };
            let field = secret_field(resource).unwrap_or_else(|| "unknown".to_owned());
            let alternative = alternative_for(&field);
            tracing::warn!(
                type_url = LogLimit::cut(resource.type_url()),
                name = LogLimit::cut(resource.name()),
                field = LogLimit::cut(field),
                suppressed,
                "the store omits a resource with an inline secret, so it cannot be restored after a restart; {alternative}, \
                 or use --store-secrets (`with_stored_secrets`)"
            );
        }
    }
}

impl Default for OmissionWarnings {
    fn default() -> Self {
        Self {
            start: Instant::now(),
            state: Mutex::default(),
        }
    }
}

impl OmissionState {
    /// Like [`LogLimit::next_line`]. A suppressed resource gets its line when a store omits it again.
    fn next_line(&mut self, resource: &Resource, now: Duration) -> Option<u64> {
        let key = (resource.type_url().clone(), resource.name().clone());
        // Users expect a store to omit SDS secrets.
        if *resource.type_url() == SECRET || self.reported.contains(&key) {
            return None;
        }
        let suppressed = self.limit.next_line(now)?;
        if self.reported.len() == MAX_REPORTED {
            self.reported.clear();
        }
        self.reported.insert(key);
        Some(suppressed)
    }
}

/// Where Envoy can read the value of this field instead.
fn alternative_for(field: &str) -> &'static str {
    if field.contains(".credentials[") && field.ends_with("].key") {
        "api_key_auth has only inline keys, so check them in an authorization service"
    } else if field.contains(".context_extensions") {
        "move the value to route metadata"
    } else {
        "move the value to SDS or a file if its field allows that"
    }
}

/// The path of a field with a secret. It comes from the redacted message, so it shows no more than the fleet page does.
fn secret_field(resource: &Resource) -> Option<String> {
    let json = Printer::new().json(resource.type_url().as_str(), &resource.body());
    let is_no_identifier = |path: &str| !IDENTIFIERS.iter().any(|end| path.ends_with(end));
    find_redacted(&json, "", &is_no_identifier).or_else(|| find_redacted(&json, "", &|_| true))
}

fn find_redacted(value: &Value, path: &str, is_wanted: &dyn Fn(&str) -> bool) -> Option<String> {
    match value {
        Value::String(text) => {
            let is_redacted = text.contains(REDACTED) || text.starts_with(REDACTED_BYTES);
            (is_redacted && is_wanted(path)).then(|| path.trim_start_matches('.').to_owned())
        }
        Value::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| find_redacted(item, &format!("{path}[{index}]"), is_wanted)),
        Value::Object(fields) => fields
            .iter()
            .find_map(|(name, field)| find_redacted(field, &format!("{path}.{name}"), is_wanted)),
        Value::Null | Value::Bool(_) | Value::Number(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::{CLUSTER, ROUTE};
    use portolan_files::FieldsExt as _;
    use portolan_resources::{TypedResource as _, build};

    use super::*;

    fn resource(url: TypeUrl, name: &str, body: &'static [u8]) -> Resource {
        Resource::builder(url, name, body).build().unwrap()
    }

    #[test]
    fn each_name_is_reported_once_and_an_sds_secret_never() {
        let mut state = OmissionState::default();
        let mut line = |url, body| state.next_line(&resource(url, "a", body), Duration::ZERO);
        assert_eq!(line(ROUTE, b"1"), Some(0));
        assert_eq!(line(ROUTE, b"2"), None);
        assert_eq!(line(CLUSTER, b"1"), Some(0));
        assert_eq!(line(SECRET, b"1"), None);
    }

    #[test]
    fn a_suppressed_resource_is_reported_at_its_next_omission() {
        let mut state = OmissionState::default();
        let routes =
            Vec::from_iter((0..15).map(|number| resource(ROUTE, &number.to_string(), b"")));
        let lines = [0, 1, 2].map(|second| {
            let now = Duration::from_secs(second);
            let lines = routes
                .iter()
                .filter_map(|route| state.next_line(route, now));
            lines.count()
        });
        assert_eq!(lines, [10, 5, 0]);
    }

    #[test]
    fn the_advice_for_an_api_key_names_neither_sds_nor_a_file() {
        let routes = build::route_configuration("routes", []).with_yaml(
            r#"
            typed_per_filter_config:
              keys:
                "@type": type.googleapis.com/envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuthPerRoute
                credentials: [{ client: search, key: made-up }]
            "#,
        );
        let routes = routes.unwrap().to_resource().build().unwrap();
        let advice = alternative_for(&secret_field(&routes).unwrap());
        assert!(advice.contains("authorization service"), "{advice}");
    }

    #[test]
    fn the_field_is_the_inline_key_and_not_the_file_of_another() {
        let cluster = build::eds_cluster("web").with_yaml(
            r#"
            transport_socket:
              name: tls
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
                common_tls_context:
                  tls_certificates:
                  - private_key: { filename: /key.pem }
                  - private_key: { inline_bytes: aHVudGVyMg== }
            "#,
        );
        let cluster = cluster.unwrap().to_resource().build().unwrap();
        assert_eq!(
            secret_field(&cluster).unwrap(),
            "transport_socket.typed_config.common_tls_context.tls_certificates[1].private_key.inline_bytes"
        );
    }
}
