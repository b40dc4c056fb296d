//! The upstream HTTP filters that put a credential into the requests of a cluster.

use std::collections::BTreeSet;

use portolan_types::Any;
use portolan_types::envoy::config::core::v3::TypedExtensionConfig;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_filter::ConfigType;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::SdsSecretConfig;

use super::partial_messages::{
    CredentialInjector, GenericCredential, HeaderMutation, HeaderMutationFilter, Mutations,
    UpstreamCodec,
};
use super::{ads, http_filter};

const AUTHORIZATION: &str = "authorization";

/// The headers in which clients usually send their own key.
const CLIENT_HEADERS: [&str; 2] = [AUTHORIZATION, "x-api-key"];
const CLIENT_FILTER: &str = "portolan.client_credentials";

const AWS_SIGNING: &str = "/envoy.extensions.filters.http.aws_request_signing.v3.AwsRequestSigning";
const AWS_HEADERS: [&str; 2] = [AUTHORIZATION, "x-amz-security-token"];

/// Adds the filters that replace the client's credentials by a secret. It replaces an earlier secret for the same header.
pub(super) fn inject(filters: &mut Vec<HttpFilter>, header: &str, secret: String) {
    let header = header.to_ascii_lowercase();
    let name = format!("portolan.credential.{header}");
    filters.retain(|filter| filter.name != name && filter.name != CLIENT_FILTER);
    // The removal comes first, so that it spares each credential of this cluster.
    filters.insert(0, removing(CLIENT_FILTER, CLIENT_HEADERS));

    let credential = GenericCredential {
        credential: Some(SdsSecretConfig {
            name: secret,
            sds_config: Some(ads()),
        }),
        header,
    };
    let injector = CredentialInjector {
        overwrite: true,
        credential: Some(TypedExtensionConfig {
            name: "envoy.http.injected_credentials.generic".to_owned(),
            typed_config: Some(Any::pack(&credential)),
        }),
    };
    end_with_codec(filters);
    filters.insert(filters.len() - 1, http_filter(name, &injector));
}

/// A filter that removes these request headers.
pub(super) fn removing<S: Into<String>>(
    name: &str,
    headers: impl IntoIterator<Item = S>,
) -> HttpFilter {
    let removal = |header: S| HeaderMutation {
        remove: header.into(),
        append: None,
    };
    let request_mutations = headers.into_iter().map(removal).collect();
    let mutations = Some(Mutations { request_mutations });
    http_filter(name, &HeaderMutationFilter { mutations })
}

/// Envoy rejects a list of upstream filters that ends with another one.
pub(super) fn end_with_codec(filters: &mut Vec<HttpFilter>) {
    if !filters
        .last()
        .and_then(config_of)
        .is_some_and(Any::is::<UpstreamCodec>)
    {
        filters.push(http_filter(
            "envoy.filters.http.upstream_codec",
            &UpstreamCodec {},
        ));
    }
}

/// The request headers that these filters are known to set, in lowercase. Each can hold a credential.
pub(super) fn headers_set_by(filters: &[HttpFilter]) -> BTreeSet<String> {
    let mut headers = BTreeSet::new();
    for config in filters.iter().filter_map(config_of) {
        if let Ok(injector) = config.unpack::<CredentialInjector>() {
            headers.insert(injected_header(injector));
        } else if let Ok(filter) = config.unpack::<HeaderMutationFilter>() {
            let mutations = filter.mutations.unwrap_or_default().request_mutations;
            let added = mutations
                .into_iter()
                .filter_map(|mutation| mutation.append?.header);
            headers.extend(added.map(|header| header.key.to_ascii_lowercase()));
        } else if config.type_url.ends_with(AWS_SIGNING) {
            headers.extend(AWS_HEADERS.map(str::to_owned));
        }
    }
    headers
}

/// Only a generic credential can choose its header.
fn injected_header(injector: CredentialInjector) -> String {
    let config = injector
        .credential
        .and_then(|credential| credential.typed_config);
    match config.map(|config| config.unpack::<GenericCredential>()) {
        Some(Ok(generic)) if !generic.header.is_empty() => generic.header.to_ascii_lowercase(),
        _ => AUTHORIZATION.to_owned(),
    }
}

fn config_of(filter: &HttpFilter) -> Option<&Any> {
    match filter.config_type.as_ref()? {
        ConfigType::TypedConfig(config) => Some(config),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_header_has_one_credential_between_the_removal_and_the_codec() {
        let mut filters = Vec::new();
        for (header, secret) in [
            ("authorization", "old"),
            ("x-org", "org"),
            ("Authorization", "new"),
        ] {
            inject(&mut filters, header, secret.to_owned());
        }
        assert_eq!(
            Vec::from_iter(filters.iter().map(|filter| &*filter.name)),
            [
                CLIENT_FILTER,
                "portolan.credential.x-org",
                "portolan.credential.authorization",
                "envoy.filters.http.upstream_codec"
            ]
        );
        assert_eq!(
            Vec::from_iter(headers_set_by(&filters)),
            ["authorization", "x-org"]
        );
    }
}
