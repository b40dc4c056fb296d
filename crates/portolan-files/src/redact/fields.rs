//! Recognizes secrets by the field that they are in.

use std::collections::HashSet;
use std::sync::LazyLock;

use prost_reflect::{FieldDescriptor, MessageDescriptor};

use crate::schema::Schema;

/// Fields of a `DataSource` that only locate a secret.
const LOCATIONS: [&str; 3] = ["filename", "environment_variable", "watched_directory"];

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
    "envoy.extensions.grpc_service.call_credentials.access_token.v3.AccessTokenCredentials.token",
    "envoy.extensions.grpc_service.call_credentials.google_iam.v3.GoogleIamCredentials.authorization_token",
    "envoy.extensions.grpc_service.call_credentials.google_refresh_token.v3.GoogleRefreshTokenCredentials.token",
    "envoy.extensions.grpc_service.call_credentials.service_account_jwt_access.v3.ServiceAccountJwtAccessCredentials.json_key",
];

/// The names of the fields with secrets.
static SENSITIVE: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let pool = Schema::pool();
    let mark = pool.get_extension_by_name("udpa.annotations.sensitive");
    let mark = mark.expect("the committed schema marks secrets");
    let is_marked = |field: &FieldDescriptor| {
        let has_options = field.field_descriptor_proto().options.is_some();
        has_options && field.options().get_extension(&mark).as_bool() == Some(true)
    };
    let messages = pool.all_messages();
    let fields = messages.flat_map(|message| message.fields().collect::<Vec<_>>());
    let marked = fields
        .filter(is_marked)
        .map(|field| field.full_name().to_owned());
    marked
        .chain(UNMARKED.iter().map(|name| (*name).to_owned()))
        .collect()
});

/// Whether the values of a field are secrets, at any depth.
pub(crate) fn is_sensitive(field: &FieldDescriptor) -> bool {
    SENSITIVE.contains(field.full_name())
}

/// Whether a message has a sensitive field of its own.
pub(crate) fn has_sensitive_field(message: &MessageDescriptor) -> bool {
    message.fields().any(|field| is_sensitive(&field))
}

/// The class of a value according to the schema.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sensitivity {
    /// It is shown, unless its content is a key.
    Public,
    /// It is in a sensitive field.
    Secret,
    /// It is the path or the variable of a secret on the client. Envoy hides it in its own dump, so the printer does too.
    Location,
}

impl Sensitivity {
    /// The sensitivity of a field in a message that has this one.
    pub(super) fn of(self, field: &FieldDescriptor) -> Self {
        match self {
            Self::Public if is_sensitive(field) => Self::Secret,
            Self::Secret if LOCATIONS.contains(&field.name()) => Self::Location,
            inherited => inherited,
        }
    }
}
