//! The fields of Envoy's API whose values are secrets.

use std::collections::HashSet;
use std::sync::LazyLock;

use portolan_types::FILE_DESCRIPTOR_SET;
use prost::Message;

/// Fields with secrets that the schema does not mark.
const UNMARKED: &[&str] = &[
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.access_token",
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.google_refresh_token",
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.GoogleIAMCredentials.authorization_token",
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.ServiceAccountJWTAccessCredentials.json_key",
    "envoy.config.trace.v3.LightstepConfig.access_token",
    "envoy.extensions.filters.http.api_key_auth.v3.Credential.key",
    "envoy.extensions.filters.http.aws_lambda.v3.Credentials.secret_access_key",
    "envoy.extensions.filters.http.aws_lambda.v3.Credentials.session_token",
    "envoy.extensions.filters.http.mcp_router.v3.McpRouter.session_signing_key",
    "envoy.extensions.grpc_service.call_credentials.access_token.v3.AccessTokenCredentials.token",
    "envoy.extensions.grpc_service.call_credentials.google_iam.v3.GoogleIamCredentials.authorization_token",
    "envoy.extensions.grpc_service.call_credentials.google_refresh_token.v3.GoogleRefreshTokenCredentials.token",
    "envoy.extensions.grpc_service.call_credentials.service_account_jwt_access.v3.ServiceAccountJwtAccessCredentials.json_key",
];

/// The full names of the fields with secrets.
static SENSITIVE: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let set = FileSet::decode(FILE_DESCRIPTOR_SET).expect("the committed schema decodes");
    let mut names = HashSet::from_iter(UNMARKED.iter().map(|name| (*name).to_owned()));
    for file in set.files {
        add_marked(&file.package, &file.messages, &mut names);
    }
    names
});

/// Whether the values of the field with this full name are secrets, at any depth.
#[must_use]
pub fn is_sensitive_field(full_name: &str) -> bool {
    SENSITIVE.contains(full_name)
}

fn add_marked(scope: &str, messages: &[MessageType], names: &mut HashSet<String>) {
    for message in messages {
        let name = format!("{scope}.{}", message.name);
        for field in &message.fields {
            if let Some(options) = &field.options
                && options.is_sensitive
            {
                names.insert(format!("{name}.{}", field.name));
            }
        }
        add_marked(&name, &message.nested, names);
    }
}

/// The way from a `FileDescriptorSet` to the mark of a field. The descriptors of `prost-types` drop custom options.
#[derive(Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "4")]
    messages: Vec<MessageType>,
}

#[derive(Message)]
struct MessageType {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    nested: Vec<Self>,
}

#[derive(Message)]
struct Field {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "8")]
    options: Option<FieldOptions>,
}

#[derive(Message)]
struct FieldOptions {
    /// The extension `udpa.annotations.sensitive`.
    #[prost(bool, tag = "76569463")]
    is_sensitive: bool,
}

#[cfg(test)]
mod tests {
    use super::is_sensitive_field;

    #[test]
    fn marked_and_listed_fields_are_sensitive() {
        let certificate = "envoy.extensions.transport_sockets.tls.v3.TlsCertificate";
        assert!(is_sensitive_field(&format!("{certificate}.private_key")));
        assert!(!is_sensitive_field(&format!("{certificate}.ocsp_staple")));
        assert!(is_sensitive_field(
            "envoy.config.trace.v3.LightstepConfig.access_token"
        ));
    }
}
